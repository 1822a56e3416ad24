//! Decides when the assignments must be stored before a node confirms the encryption of a network. Pure.

use std::collections::BTreeSet;

use rcon_proto::{Bytes, v1::Assignments};

/// The pending encryptions that are on disk, by network and revision. One stays pending until a command collects the confirmations,
/// which may be never.
#[derive(Debug, Default)]
pub struct StoredEncryptions(BTreeSet<(Bytes, u64)>);

impl StoredEncryptions {
    /// What is on disk once these assignments are.
    #[must_use]
    pub fn of(set: &Assignments) -> Self {
        let awaited = set.networks.iter().filter_map(|assignment| {
            let network = assignment.network.as_ref()?;
            let pending = network.pending_encryption.as_ref()?;
            pending.node_ids.contains(&set.node.as_ref()?.id).then(|| (network.id.clone(), pending.revision))
        });
        Self(awaited.collect())
    }

    /// Whether an encryption that waits for this node is not on disk yet.
    #[must_use]
    pub(crate) fn is_behind(&self, set: &Assignments) -> bool {
        !Self::of(set).0.is_subset(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use rcon_proto::v1;

    use super::*;

    /// Those of node 1, with a network for each revision and the node that it waits for.
    fn assignments(pending: &[(u64, u8)]) -> Assignments {
        let networks = pending.iter().map(|&(revision, node)| {
            let pending_encryption = Some(v1::PendingEncryption { revision, node_ids: vec![vec![node].into()] });
            v1::NetworkAssignment { network: Some(v1::Network { pending_encryption, ..Default::default() }), ..Default::default() }
        });
        Assignments {
            node: Some(v1::Node { id: vec![1].into(), ..Default::default() }),
            networks: networks.collect(),
            ..Default::default()
        }
    }

    #[test]
    fn an_encryption_that_stays_pending_is_stored_once() {
        let first = assignments(&[(10, 1)]);
        assert!(StoredEncryptions::default().is_behind(&first));
        let stored = StoredEncryptions::of(&first);
        assert!(!stored.is_behind(&Assignments { revision: 11, ..first }));
        assert!(!stored.is_behind(&assignments(&[(12, 2)])));
        assert!(stored.is_behind(&assignments(&[(10, 1), (12, 1)])));
    }
}
