//! The records of volumes with a standby.

use std::sync::Arc;

use rcon_proto::v1::{self, ReplicationPhase};
use rcon_types::NodeId;

use crate::State;

impl State {
    /// All replications, by id.
    pub fn replications(&self) -> impl Iterator<Item = &v1::Replication> {
        self.workloads.volumes.replications.values().map(Arc::as_ref)
    }

    /// The replication of an image.
    #[must_use]
    pub fn replication(&self, id: u64) -> Option<&v1::Replication> {
        self.workloads.volumes.replications.get(&id).map(Arc::as_ref)
    }

    /// The replication of a volume that has this node as its primary.
    #[must_use]
    pub fn replication_of(&self, name: &str, node: NodeId) -> Option<&v1::Replication> {
        self.replications().find(|record| record.primary() == Some(node) && record.volumes.iter().any(|volume| volume == name))
    }

    /// Whether the record is from before a restore or a recovery, and has not been compared with the nodes' images since.
    #[must_use]
    pub fn is_replication_unconfirmed(&self, record: &v1::Replication) -> bool {
        record.primary().is_some() && record.phase() != ReplicationPhase::InDoubt && record.step.unwrap_or_default().epoch < self.epoch()
    }

    /// Whether the managers need to know which images a node has.
    #[must_use]
    pub fn awaits_replica_report(&self, node: NodeId) -> bool {
        self.replications().any(|record| self.is_replication_unconfirmed(record) || record.nodes().any(|other| other == node))
    }
}
