//! Opens a `NodeProxy` stream, which leads to the control port of a node.

use std::sync::Arc;

use futures::future::BoxFuture;
use rcon_proto::v1::ConnectionData;
use rcon_rpc::{Channel, status_to_failure, v1::node_proxy_client::NodeProxyClient};
use rcon_session::link::{Candidate, ManagerLink};
use rcon_types::{Failure, NodeId};
use tokio::{io::DuplexStream, sync::mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tracing::debug;

use super::pipe::{CHUNK_BYTES, QUEUE, pipe};

/// For each other manager, an attempt to get a stream to the control port of `node` through it. `node` comes first if it is a manager
/// itself, because `link` may know more of its ports; then the manager of this node's session.
pub fn through_managers(link: &Arc<ManagerLink>, node: NodeId) -> Vec<BoxFuture<'static, Result<DuplexStream, Failure>>> {
    let (mut managers, own) = (link.in_order(link.first_turn()), link.own());
    let current = link.current().and_then(|manager| manager.node);
    managers.retain(|manager| Some(manager) != own.as_ref());
    managers.sort_by_key(|manager| (manager.node != Some(node), manager.node != current));
    managers.into_iter().map(|manager| rcon_spawn::boxed(through(Arc::clone(link), manager, node))).collect()
}

async fn through(link: Arc<ManagerLink>, manager: Candidate, node: NodeId) -> Result<DuplexStream, Failure> {
    // A connection of its own: an image must not delay the heartbeats.
    let stream = open(link.open(&manager)?, node).await?;
    debug!(%node, manager = manager.address, "connecting to a node through a manager");
    Ok(stream)
}

/// Asks the node at the other end of `channel` for a stream to the control port of `node`.
pub async fn open(channel: Channel, node: NodeId) -> Result<DuplexStream, Failure> {
    let channel = channel.forwarded_to(&node.to_string()).expect("an id has only letters and digits");
    let (outgoing, requests) = mpsc::channel::<ConnectionData>(QUEUE);
    let opened = Box::pin(NodeProxyClient::new(channel).open(ReceiverStream::new(requests))).await;
    let incoming = opened.map_err(status_to_failure)?.into_inner();
    let (stream, far_end) = tokio::io::duplex(CHUNK_BYTES);
    rcon_spawn::task(async move {
        if let Err(error) = pipe(far_end, incoming, outgoing).await {
            debug!(%node, %error, "a connection through a manager was lost");
        }
    });
    Ok(stream)
}
