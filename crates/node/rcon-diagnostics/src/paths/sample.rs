//! The idle peers that a check of paths tries. Without a handshake, a blocked port looks like a lack of traffic. Pure.

use std::collections::BTreeSet;

use rcon_proto::{Bytes, v1};
use rcon_types::NodeId;

const PEERS_PER_NETWORK: usize = 4;

/// A few ready peers of each encrypted overlay and of the routing mesh. Repeated checks choose the same ones, so the others stay idle.
pub(super) fn sample(set: &v1::Assignments) -> BTreeSet<NodeId> {
    let is_candidate =
        |peer: &&v1::Peer| peer.state() == v1::NodeState::Ready && set.node.as_ref().is_some_and(|own| own.id != peer.node_id);
    let candidates: BTreeSet<&Bytes> = set.peers.iter().filter(is_candidate).map(|peer| &peer.node_id).collect();
    let mut chosen: Vec<&Bytes> = set.mesh_peers.iter().filter(is_candidate).map(|peer| &peer.node_id).take(PEERS_PER_NETWORK).collect();
    for assignment in &set.networks {
        if assignment.network.as_ref().and_then(|network| network.spec.as_ref()).is_some_and(|spec| spec.encrypted) {
            let nodes = assignment.endpoints.iter().map(|endpoint| &endpoint.node_id);
            chosen.extend(nodes.filter(|node| candidates.contains(node)).take(PEERS_PER_NETWORK));
        }
    }
    chosen.into_iter().filter_map(|id| NodeId::from_slice(id).ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_encrypted_overlay_has_a_few_other_ready_nodes_in_the_sample() {
        let id = |number: u8| Bytes::from(vec![number; 16]);
        let state = |number| if number == 2 { v1::NodeState::Down } else { v1::NodeState::Ready };
        let peer = |number| v1::Peer { node_id: id(number), state: state(number).into(), ..Default::default() };
        let overlay = |encrypted, nodes: std::ops::Range<u8>| v1::NetworkAssignment {
            network: Some(v1::Network { spec: Some(v1::NetworkSpec { encrypted, ..Default::default() }), ..Default::default() }),
            endpoints: nodes.map(|node| v1::Endpoint { node_id: id(node), ..Default::default() }).collect(),
            mtu: 0,
        };
        let set = v1::Assignments {
            node: Some(v1::Node { id: id(1), ..Default::default() }),
            peers: (1..30).map(peer).collect(),
            mesh_peers: vec![peer(40)],
            networks: vec![overlay(true, 1..30), overlay(false, 10..12), overlay(true, 20..21)],
            ..Default::default()
        };
        assert_eq!(Vec::from_iter(sample(&set).iter().map(|node| node.to_bytes()[0])), [3, 4, 5, 6, 20, 40]);
    }
}
