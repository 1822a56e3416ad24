//! The serving side of `NodeProxy`: a manager passes a connection from one node to another that the first cannot reach.
//!
//! The two nodes run their own mutual TLS inside, so the manager sees ciphertext and lends the caller none of its rights. It never
//! copies bytes to an address: they go into a stream that the destination has offered, or into a call that its certificate has answered.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use rcon_proto::v1::ConnectionData;
use rcon_rpc::{ByteStream, tonic::Streaming};
use rcon_types::{Failure, FailureKind, MutexExt, NodeId};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tracing::debug;

use super::{
    client::Peers,
    dial,
    reverse::{self, QUEUE, pipe},
};

/// The connections that a manager passes on at a time.
const CONNECTIONS: usize = 2048;
/// Those from or to one node. Half of what a node behind NAT offers, which leaves room for the manager's own calls.
const CONNECTIONS_PER_NODE: usize = 128;

/// The connections that this node passes on. Clones share their limits.
#[derive(Clone)]
pub struct Proxy {
    peers: Peers,
    usage: Usage,
}

impl Proxy {
    /// A proxy without connections.
    pub fn new(peers: Peers) -> Self {
        Self { peers, usage: Usage::default() }
    }

    /// Connects the member `caller` to the control port of `node`, and returns what is to be sent to the caller.
    pub async fn accept(
        &self,
        caller: NodeId,
        node: NodeId,
        incoming: Streaming<ConnectionData>,
    ) -> Result<ReceiverStream<ConnectionData>, Failure> {
        let slot = self.usage.take([caller, node]).ok_or_else(|| {
            Failure::new(FailureKind::ResourceExhausted, "this node passes on too many connections between nodes").hint("try again later")
        })?;
        let stream = self.stream_to(node).await?;
        let (outgoing, replies) = mpsc::channel(QUEUE);
        rcon_spawn::task(async move {
            if let Err(error) = pipe(stream, incoming, outgoing).await {
                debug!(%caller, %node, %error, "a connection between two nodes was lost");
            }
            drop(slot);
        });
        Ok(ReceiverStream::new(replies))
    }

    async fn stream_to(&self, node: NodeId) -> Result<Box<dyn ByteStream>, Failure> {
        let members = self.peers.members();
        if let Some(view) = members.view().filter(|view| view.identity.node_id() == node) {
            let listen = view.settings.borrow().listen;
            let stream = reverse::connect_to_self(listen).await;
            return Ok(Box::new(stream.map_err(|error| Failure::from_error(FailureKind::Unavailable, &error))?));
        }
        const PRIVILEGE: &str = "pass on the connections";
        let (own, mut all) = members.for_manager(PRIVILEGE).await?;
        if all.iter().all(|member| member.id != node) {
            all = members.refreshed_for_manager(PRIVILEGE).await?;
        }
        let member = all.iter().find(|member| member.id == node);
        let member = member.ok_or_else(|| Failure::new(FailureKind::NotFound, format!("there is no node {node}")))?;
        Ok(Box::new(dial::stream(member, self.peers.offers(), &own)?.await?))
    }
}

/// The number of open connections from or to each node.
#[derive(Clone, Default)]
struct Usage(Arc<Mutex<BTreeMap<NodeId, usize>>>);

/// One connection, counted until it is dropped.
struct Slot(Usage, [NodeId; 2]);

impl Usage {
    fn take(&self, ends: [NodeId; 2]) -> Option<Slot> {
        let mut counts = self.0.locked();
        let is_full = |node: &NodeId| counts.get(node).is_some_and(|count| *count >= CONNECTIONS_PER_NODE);
        if ends.iter().any(is_full) || counts.values().sum::<usize>() >= 2 * CONNECTIONS {
            return None;
        }
        for node in ends {
            *counts.entry(node).or_default() += 1;
        }
        Some(Slot(self.clone(), ends))
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut counts = self.0.0.locked();
        for node in self.1 {
            counts.entry(node).and_modify(|count| *count -= 1);
        }
        counts.retain(|_, count| *count > 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_node_cannot_use_up_the_connections_that_a_manager_passes_on() {
        let (usage, node) = (Usage::default(), |number| NodeId::from_bytes([number; 16]));
        let slots: Vec<Slot> = std::iter::from_fn(|| usage.take([node(1), node(2)])).collect();
        assert_eq!(slots.len(), CONNECTIONS_PER_NODE);
        assert!(usage.take([node(1), node(3)]).is_none() && usage.take([node(3), node(4)]).is_some());
        drop(slots);
        assert!(usage.0.locked().is_empty());
    }
}
