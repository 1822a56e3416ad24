//! The manager's side: the idle stream of each node behind NAT.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use rcon_proto::v1::ConnectionData;
use rcon_rpc::tonic::Streaming;
use rcon_types::{MutexExt, NodeId};
use tokio::{
    io::DuplexStream,
    sync::{Notify, mpsc},
    time::timeout,
};
use tokio_stream::wrappers::ReceiverStream;
use tracing::debug;

use super::pipe::{CHUNK_BYTES, QUEUE, pipe};

/// How long a caller waits for a node's next offer. It is part of the time that a connection may take.
const WAIT: Duration = Duration::from_secs(1);

/// At most one idle stream for each node. Clones share them.
#[derive(Clone, Default)]
pub struct Offers(Arc<Shared>);

#[derive(Default)]
struct Shared {
    /// `None` between the use of one offer and the arrival of the next.
    idle: Mutex<BTreeMap<NodeId, Option<Offer>>>,
    arrived: Notify,
}

struct Offer {
    stream: DuplexStream,
    /// Tells this offer from a later one of the same node.
    tag: Arc<()>,
}

impl Offers {
    /// Keeps the stream of `node` in place of its previous idle one, and returns what is to be sent to the node.
    pub fn accept(&self, node: NodeId, incoming: Streaming<ConnectionData>) -> ReceiverStream<ConnectionData> {
        let (stream, far_end) = tokio::io::duplex(CHUNK_BYTES);
        let (outgoing, replies) = mpsc::channel(QUEUE);
        let (offers, tag) = (self.clone(), Arc::new(()));
        self.0.idle.locked().insert(node, Some(Offer { stream, tag: tag.clone() }));
        self.0.arrived.notify_waiters();
        rcon_spawn::task(async move {
            if let Err(error) = pipe(far_end, incoming, outgoing).await {
                debug!(%node, %error, "a reverse connection was lost");
            }
            let mut idle = offers.0.idle.locked();
            if idle.get(&node).and_then(Option::as_ref).is_some_and(|offer| Arc::ptr_eq(&offer.tag, &tag)) {
                idle.remove(&node);
            }
        });
        ReceiverStream::new(replies)
    }

    /// Takes the idle stream of `node`. Without one, waits a moment for the next if the node is known to be behind NAT, or has offered before.
    pub async fn take(self, node: NodeId, is_behind_nat: bool) -> Option<DuplexStream> {
        if !is_behind_nat && !self.0.idle.locked().contains_key(&node) {
            return None;
        }
        let next = async {
            loop {
                let arrived = self.0.arrived.notified();
                let offer = self.0.idle.locked().get_mut(&node).and_then(Option::take);
                match offer {
                    Some(offer) => return offer.stream,
                    None => arrived.await,
                }
            }
        };
        let stream = timeout(WAIT, next).await.ok();
        if stream.is_none() {
            self.0.idle.locked().retain(|known, offer| *known != node || offer.is_some());
        }
        stream
    }
}
