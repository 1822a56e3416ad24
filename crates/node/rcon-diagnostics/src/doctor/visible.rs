//! Whom a node tells of its containers. Pure.

use rcon_identity::PeerIdentity;
use rcon_proto::v1::Assignments;
use rcon_types::{NodeId, Role};

/// Who asks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Asker {
    /// Somebody who may administer the cluster, or this host.
    Administrator,
    /// Another node.
    Worker(NodeId),
}

impl Asker {
    /// A node is a manager where its certificate and the cluster say so.
    #[must_use]
    pub fn of(peer: &PeerIdentity, set: &Assignments) -> Self {
        let is_listed = set.managers.iter().any(|manager| manager.node_id[..] == peer.node_id.to_bytes()[..]);
        if peer.role == Role::Manager && is_listed { Self::Administrator } else { Self::Worker(peer.node_id) }
    }

    /// Whether it may know of this node's containers on a network: workers only of networks that they take part in themselves.
    #[must_use]
    pub fn sees(self, network: &[u8], set: &Assignments) -> bool {
        let Self::Worker(node) = self else { return true };
        let assignment = set.networks.iter().find(|assignment| assignment.network.as_ref().is_some_and(|found| found.id[..] == *network));
        assignment.is_some_and(|assignment| assignment.endpoints.iter().any(|endpoint| endpoint.node_id[..] == node.to_bytes()[..]))
    }
}

#[cfg(test)]
mod tests {
    use rcon_proto::v1::{Endpoint, ManagerAddress, Network, NetworkAssignment};
    use rcon_types::ClusterId;

    use super::*;

    fn node(number: u8, role: Role) -> PeerIdentity {
        PeerIdentity {
            cluster_id: ClusterId::from_bytes([9; 16]),
            node_id: NodeId::from_bytes([number; 16]),
            role,
            public_key_digest: [0; 32],
            expired: false,
        }
    }

    #[test]
    fn a_worker_learns_only_of_networks_that_it_is_on() {
        let endpoint = Endpoint { node_id: vec![2; 16].into(), ..Default::default() };
        let network = Network { id: vec![7; 16].into(), ..Default::default() };
        let set = Assignments {
            managers: vec![ManagerAddress { node_id: vec![1; 16].into(), ..Default::default() }],
            networks: vec![NetworkAssignment { network: Some(network), endpoints: vec![endpoint], mtu: 0 }],
            ..Default::default()
        };
        let sees = |peer: PeerIdentity, network: u8| Asker::of(&peer, &set).sees(&[network; 16], &set);
        assert!(sees(node(1, Role::Manager), 7) && sees(node(1, Role::Manager), 8));
        assert!(sees(node(2, Role::Worker), 7) && !sees(node(2, Role::Worker), 8));
        assert!(!sees(node(3, Role::Worker), 7));
        assert!(!sees(node(3, Role::Manager), 7), "a manager that was demoted");
        assert!(!sees(node(1, Role::Worker), 7), "one that is not promoted yet");
    }
}
