//! Opens a `NodeProxy` stream, which leads to the control port of a node.

use rcon_proto::v1::ConnectionData;
use rcon_rpc::{Channel, status_to_failure, v1::node_proxy_client::NodeProxyClient};
use rcon_types::{Failure, FailureKind, NodeId};
use tokio::{io::DuplexStream, sync::mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tracing::debug;

use super::pipe::{CHUNK_BYTES, QUEUE, pipe};
use crate::session::link::ManagerLink;

/// The managers that are tried for one connection.
const MANAGERS: usize = 3;

/// A stream to the control port of `node` through a manager: that of this node's session, or else another.
pub async fn through_manager(link: &ManagerLink, node: NodeId) -> Result<DuplexStream, Failure> {
    let (mut managers, current) = (link.in_order(link.first_turn()), link.current());
    managers.retain(|manager| manager.node != Some(node));
    managers.sort_by_key(|manager| Some(manager) != current.as_ref());
    let mut last = Failure::new(FailureKind::Unavailable, "no other manager is known");
    for manager in managers.iter().take(MANAGERS) {
        // A connection of its own: an image must not delay the heartbeats.
        match open(link.open(manager)?, node).await {
            Ok(stream) => {
                debug!(%node, manager = manager.address, "connecting to a node through a manager");
                return Ok(stream);
            }
            Err(failure) => last = failure,
        }
    }
    debug!(%node, failure = last.message, "could not connect to a node through a manager");
    Err(last)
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
