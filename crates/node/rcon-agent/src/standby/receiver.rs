//! The standby's side of the stream.

use std::sync::Arc;

use rcon_engine::{Engine, IncomingSnapshot, ReplicaInfo};
use rcon_operations::{Upload, with_queue};
use rcon_proto::v1::{self, ReplicaAction};
use rcon_session::{ledger::Ledger, replica_orders::Progress};
use rcon_types::{Failure, FailureKind, NodeId};

use super::wire;

/// Stores the snapshots of the images whose standby this node is.
pub(crate) struct Receiver {
    pub(crate) engine: Engine,
    pub(crate) ledger: Arc<Ledger>,
}

impl Receiver {
    pub(crate) fn snapshots(&self, id: u64, caller: NodeId) -> Result<Vec<v1::ReplicaSnapshot>, Failure> {
        self.admit(id, caller)?;
        Ok(wire::offered_snapshots(&self.engine.replica(id).unwrap_or_default()))
    }

    pub(crate) async fn receive(&self, head: v1::StandbyHead, caller: NodeId, upload: Upload) -> Result<(), Failure> {
        let v1::StandbyHead { id, snapshot, size_bytes, labels, history } = head;
        let (Progress { order, superseded, .. }, snapshot) = (self.admit(id, caller)?, snapshot.unwrap_or_default());
        if let Some(entry) = history.as_ref().map(wire::parse_entry).transpose()? {
            return with_queue(upload, |stream| self.engine.receive_history(id, wire::parse_term(snapshot.term), entry, stream)).await;
        }
        let labels = labels.into_iter().map(|(name, own)| (name, own.labels)).collect();
        let incoming = IncomingSnapshot { snapshot: wire::parse_snapshot(&snapshot)?, size_bytes, labels };
        let accepts: Box<dyn Fn(&ReplicaInfo) -> bool + Send + Sync> =
            Box::new(move |info| !superseded.is_cancelled() && order.accepts_stream(&wire::status(id, info), caller, &snapshot));
        with_queue(upload, |stream| self.engine.receive_snapshot(id, incoming, stream, accepts)).await?;
        self.ledger.replica_orders().report();
        Ok(())
    }

    pub(crate) async fn mirror(&self, request: v1::MirrorHistoryRequest, caller: NodeId) -> Result<v1::MirrorHistoryResponse, Failure> {
        let v1::MirrorHistoryRequest { id, term, snapshots, deployed } = request;
        self.admit(id, caller)?;
        let history = snapshots.iter().map(wire::parse_entry).collect::<Result<_, _>>()?;
        let accepts_more = self.engine.mirror_history(id, wire::parse_term(term), history, deployed).await?;
        let snapshot_ids = self.engine.replica(id).unwrap_or_default().history.iter().map(|entry| entry.id).collect();
        Ok(v1::MirrorHistoryResponse { snapshot_ids, accepts_more })
    }

    /// The order by which this node is the caller's standby, once it has been carried out. A stream replaces a broken image.
    fn admit(&self, id: u64, caller: NodeId) -> Result<Progress, Failure> {
        let is_for_caller = |entry: &Progress| {
            let primary = entry.order.replication.as_ref().and_then(v1::Replication::primary);
            entry.order.action() == ReplicaAction::Receive && primary == Some(caller)
        };
        match self.ledger.replica_orders().get(id).filter(is_for_caller) {
            None => Err(Failure::new(FailureKind::PermissionDenied, "the node has no order to receive this node's snapshots")),
            Some(entry) if entry.done || self.engine.replica(id).is_some_and(|info| info.is_broken) => Ok(entry),
            Some(entry) => Err(entry.failure.unwrap_or_else(|| Failure::new(FailureKind::Unavailable, "its image is not ready yet"))),
        }
    }
}
