//! The manager's side: the idle stream of each node that offers one.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use rcon_membership::members::Member;
use rcon_proto::v1::ConnectionData;
use rcon_rpc::tonic::Streaming;
use rcon_types::{Failure, FailureKind, MutexExt, NodeId};
use tokio::{
    io::DuplexStream,
    sync::{Notify, mpsc},
    time::timeout,
};
use tokio_stream::wrappers::ReceiverStream;
use tracing::debug;

use super::{
    pipe::{CHUNK_BYTES, QUEUE, pipe},
    requests::Requests,
};

/// How long a caller waits for a node's next offer. It is part of the time that a connection may take.
const WAIT: Duration = Duration::from_secs(1);
/// The same after a request, upon which the node must first connect.
const WAIT_AFTER_REQUEST: Duration = Duration::from_secs(4);

/// At most one idle stream for each node. Clones share them.
#[derive(Clone, Default)]
pub struct Offers(Arc<Shared>);

#[derive(Default)]
struct Shared {
    /// `None` between the use of one offer and the arrival of the next.
    idle: Mutex<BTreeMap<NodeId, Option<Offer>>>,
    arrived: Notify,
    requests: Requests,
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
            if idle.get(&node).and_then(Option::as_ref).is_none_or(|offer| Arc::ptr_eq(&offer.tag, &tag)) {
                idle.remove(&node);
            }
        });
        ReceiverStream::new(replies)
    }

    /// The nodes that this manager can ask for offers.
    pub fn requests(&self) -> &Requests {
        &self.0.requests
    }

    /// Whether `node` has an idle stream here, or is about to replace one.
    pub(crate) fn is_offering(&self, node: NodeId) -> bool {
        self.0.idle.locked().contains_key(&node)
    }

    /// Takes the idle stream of `member`. Without one, waits a moment if the node can be asked for one, is behind NAT, or has offered before.
    pub async fn take(self, member: Member) -> Result<DuplexStream, Failure> {
        let node = member.id;
        let none = || Failure::new(FailureKind::Unavailable, format!("node `{}` offers no connection to this manager", member.hostname));
        // Offers in use are not prolonged, so that the node's address is tried again in the end.
        let has_idle = self.0.idle.locked().get(&node).is_some_and(Option::is_some);
        let is_asked = !has_idle && member.key_digest.is_some_and(|key| self.0.requests.send((node, key)));
        if !is_asked && member.translated.is_none() && !self.is_offering(node) {
            return Err(none());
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
        let stream = timeout(if is_asked { WAIT_AFTER_REQUEST } else { WAIT }, next).await.ok();
        if stream.is_none() {
            self.0.idle.locked().retain(|known, offer| *known != node || offer.is_some());
        }
        stream.ok_or_else(none)
    }
}
