//! What one node must know of the routing mesh. Pure.
//!
//! An entry node sends a service's clients to at most [`MESH_BACKENDS`] other nodes: those with the lowest rendezvous hash of entry, service
//! and backend. A backend needs a tunnel to each entry that chose it, and ranking all backends for every entry would cost it
//! O(entries × backends). So entries choose only among the hashes below a cutoff that depends on the number of backends alone, and a backend
//! accepts every entry whose hash is below it. Both sides then take O(nodes).

use std::collections::BTreeSet;

use rcon_proto::{convert, v1};
use rcon_state::{State, TaskCounts};
use rcon_types::{NetworkId, NodeId, ServiceId, TemplateId};

use crate::{
    assignments::{Underlay, peer},
    limits::MESH_BACKENDS,
};

/// The part of a node's assignments that concerns the mesh, in order of ids.
#[derive(Debug, Default, PartialEq)]
pub struct Mesh {
    /// The published services.
    pub services: Vec<v1::MeshService>,
    /// Their backends and entries.
    pub peers: Vec<v1::Peer>,
    /// 0 without services.
    pub mtu: u32,
}

impl Mesh {
    /// The mesh as `node` sees it.
    #[must_use]
    pub fn of(state: &State, node: NodeId) -> Self {
        let services: Vec<v1::MeshService> = state.mesh_services().map(|(id, service)| mesh_service(state, node, id, service)).collect();
        if services.is_empty() {
            return Self::default();
        }
        let named = services.iter().flat_map(|service| service.backends.iter().map(|backend| &backend.node_id).chain(&service.entries));
        let named: BTreeSet<NodeId> = named.filter_map(|id| NodeId::from_slice(id).ok()).collect();
        let peers = named.into_iter().filter_map(|id| state.node(id)).map(peer).collect();
        Self { services, peers, mtu: Underlay::of(state).mtu_of(&v1::NetworkSpec { encrypted: true, ..v1::NetworkSpec::default() }).0 }
    }
}

fn mesh_service(state: &State, own: NodeId, id: ServiceId, service: &v1::Service) -> v1::MeshService {
    let holders = holders(state, id);
    let cutoff = cutoff(holders.iter().filter(|(_, serving)| *serving > 0).count());
    let mut ranked: Vec<(bool, u64, NodeId, u32)> = holders
        .iter()
        .map(|(node, serving)| (*serving == 0, hash(own, id, *node), *node, *serving))
        .filter(|(_, hash, node, _)| *hash <= cutoff && *node != own)
        .collect();
    ranked.sort_unstable();
    ranked.truncate(MESH_BACKENDS);
    ranked.sort_unstable_by_key(|(_, _, node, _)| *node);
    let candidates = holders.iter().any(|(node, _)| *node == own).then(|| state.nodes().map(|(entry, _)| entry));
    let entries = candidates.into_iter().flatten().filter(|entry| *entry != own && hash(*entry, id, own) <= cutoff);
    let network = default_network(state, service);
    v1::MeshService {
        service_id: service.id.clone(),
        ports: service.ports.iter().filter(|port| port.mode() == v1::PublishMode::Ingress).cloned().collect(),
        network_id: network.map(|network| network.id.clone()).unwrap_or_default(),
        ipv6: network.and_then(|network| network.spec.as_ref()).is_some_and(|spec| spec.ipv6),
        backends: ranked.into_iter().map(|(_, _, node, serving)| v1::MeshBackend { node_id: convert::id_bytes(node), serving }).collect(),
        entries: entries.map(convert::id_bytes).collect(),
    }
}

/// The nodes with active tasks of a service, and how many of these get traffic: none on a node that is down, unless no others are left.
fn holders(state: &State, service: ServiceId) -> Vec<(NodeId, u32)> {
    let is_down = |node: NodeId| state.node(node).is_none_or(|node| node.state() == v1::NodeState::Down);
    let all: Vec<(NodeId, TaskCounts, bool)> =
        state.nodes_of_service(service).map(|(node, counts)| (node, counts, is_down(node))).collect();
    let has_live = all.iter().any(|(_, counts, down)| counts.serving > 0 && !down);
    all.into_iter().map(|(node, counts, down)| (node, if down && has_live { 0 } else { counts.serving })).collect()
}

/// The first network with a gateway of the service's current tasks.
fn default_network<'a>(state: &'a State, service: &v1::Service) -> Option<&'a v1::Network> {
    let template = state.template(TemplateId::from_slice(&service.template_id).ok()?)?;
    let mut networks = template.network_ids.iter().filter_map(|id| state.network(NetworkId::from_slice(id).ok()?));
    networks.find(|network| network.spec.as_ref().is_some_and(|spec| !spec.internal))
}

/// Admits all of up to 64 backends, and 48 to 96 of more on average. It moves only when their number doubles or halves.
fn cutoff(backends: usize) -> u64 {
    (u64::MAX / backends.next_power_of_two() as u64).saturating_mul(3 * MESH_BACKENDS as u64)
}

/// The same on every manager and in every version. Each round is the finaliser of SplitMix64.
fn hash(entry: NodeId, service: ServiceId, backend: NodeId) -> u64 {
    let ids = [entry.to_bytes(), service.to_bytes(), backend.to_bytes()];
    ids.as_flattened().as_chunks::<8>().0.iter().fold(0, |hash, word| {
        let mixed = (hash ^ u64::from_be_bytes(*word)).wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use rcon_types::Role;

    use super::*;
    use crate::fixture::Fixture;

    fn backends(state: &State, node: NodeId) -> Vec<(NodeId, u32)> {
        let mesh = Mesh::of(state, node);
        mesh.services[0].backends.iter().map(|backend| (NodeId::from_slice(&backend.node_id).unwrap(), backend.serving)).collect()
    }

    #[test]
    fn an_entry_knows_32_backends_of_many_and_each_of_them_knows_it() {
        let mut fixture = Fixture::new();
        let nodes: Vec<NodeId> = (2..=250).map(|number| fixture.add_node(number, Role::Worker)).collect();
        let service = fixture.add_service("web", &[], Some(8080));
        for (slot, node) in (1..).zip(&nodes) {
            fixture.run_task(service, slot, *node);
        }
        let meshes: BTreeMap<NodeId, Mesh> = nodes.iter().map(|node| (*node, Mesh::of(&fixture.state, *node))).collect();
        let mut chosen: BTreeMap<NodeId, usize> = BTreeMap::new();
        for (entry, mesh) in &meshes {
            assert_eq!(mesh.services[0].backends.len(), MESH_BACKENDS);
            assert!(mesh.peers.len() < nodes.len() * 2 / 3, "{} peers", mesh.peers.len());
            for (backend, _) in backends(&fixture.state, *entry) {
                assert!(meshes[&backend].peers.iter().any(|peer| peer.node_id[..] == entry.to_bytes()));
                *chosen.entry(backend).or_default() += 1;
            }
        }
        assert_eq!(chosen.len(), nodes.len(), "every backend gets traffic");
    }

    #[test]
    fn nodes_without_tasks_do_not_know_each_other() {
        let mut fixture = Fixture::new();
        let [holder, entry, _] = [2, 3, 4].map(|number| fixture.add_node(number, Role::Worker));
        let service = fixture.add_service("web", &[], Some(8080));
        fixture.run_task(service, 1, holder);
        let hostnames = |node| Mesh::of(&fixture.state, node).peers.into_iter().map(|peer| peer.hostname).collect::<BTreeSet<_>>();
        assert_eq!(hostnames(entry), ["h2".to_owned()].into());
        assert_eq!(hostnames(holder), ["h1", "h3", "h4"].map(str::to_owned).into());
    }

    #[test]
    fn a_node_that_is_down_gets_no_traffic_unless_it_is_the_last_backend() {
        let mut fixture = Fixture::new();
        let [first, second, entry] = [2, 3, 4].map(|number| fixture.add_node(number, Role::Worker));
        let service = fixture.add_service("web", &[], Some(8080));
        fixture.run_task(service, 1, first);
        fixture.run_task(service, 2, second);
        fixture.set_state(first, v1::NodeState::Down);
        assert_eq!(backends(&fixture.state, entry), [(first, 0), (second, 1)]);
        fixture.set_state(second, v1::NodeState::Down);
        assert_eq!(backends(&fixture.state, entry), [(first, 1), (second, 1)]);
    }
}
