//! What one node must know of the routing mesh: its backends and its entries, as [`MeshFilter`] admits them. Pure.

use std::collections::BTreeSet;

use rcon_proto::{convert, v1};
use rcon_state::{MeshBackend, MeshFilter, State};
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
        let named: BTreeSet<NodeId> = services.iter().flat_map(named_nodes).collect();
        let peers = named.into_iter().filter_map(|id| state.node(id)).map(peer).collect();
        Self { services, peers, mtu: mtu(state) }
    }
}

/// 0 without services.
pub fn mtu(state: &State) -> u32 {
    let encrypted = v1::NetworkSpec { encrypted: true, ..v1::NetworkSpec::default() };
    state.mesh_services().next().map_or(0, |_| Underlay::of(state).mtu_of(&encrypted).0)
}

/// The filter of the service of a template, if its tasks may get traffic through the mesh.
pub fn filter_of_template(state: &State, template: &v1::Template) -> Option<MeshFilter> {
    let id = ServiceId::from_slice(&template.service_id).ok()?;
    let has_port = template.endpoint.iter().flat_map(|endpoint| &endpoint.ports).any(|port| port.mode() == v1::PublishMode::Ingress);
    let has_routes = !template.routes.is_empty() || state.service(id).is_some_and(|service| !service.mesh_routes.is_empty());
    (has_port || has_routes).then(|| MeshFilter::of(state, id))
}

/// The backends and entries of a service.
fn named_nodes(service: &v1::MeshService) -> impl Iterator<Item = NodeId> {
    service.backends.iter().map(|backend| &backend.node_id).chain(&service.entries).filter_map(|id| NodeId::from_slice(id).ok())
}

fn mesh_service(state: &State, own: NodeId, id: ServiceId, service: &v1::Service) -> v1::MeshService {
    let selection = Selection::of(state, own, id);
    let candidates = selection.as_backend.map(|_| state.nodes().map(|(entry, _)| entry));
    let entries = candidates.into_iter().flatten().filter(|entry| selection.accepts(*entry));
    let backends = selection.backends(state).into_iter();
    v1::MeshService {
        backends: backends.map(wire_backend).collect(),
        entries: entries.map(convert::id_bytes).collect(),
        ..without_nodes(state, service)
    }
}

/// What all nodes know of a service.
pub fn without_nodes(state: &State, service: &v1::Service) -> v1::MeshService {
    let network = default_network(state, service);
    let gets_requests = |route: &v1::Route| service.handovers.iter().all(|taken| (taken.host.as_str(), taken.path.as_str()) != route.key());
    v1::MeshService {
        service_id: service.id.clone(),
        ports: service.ports.iter().filter(|port| port.mode() == v1::PublishMode::Ingress).cloned().collect(),
        firewalled_ports: service.firewalled_ports.clone(),
        network_id: network.map(|network| network.id.clone()).unwrap_or_default(),
        ipv6: network.and_then(|network| network.spec.as_ref()).is_some_and(|spec| spec.ipv6),
        backends: Vec::new(),
        entries: Vec::new(),
        routes: service.mesh_routes.iter().filter(|wire| wire.route.as_ref().is_some_and(gets_requests)).cloned().collect(),
        name: service.spec.as_ref().filter(|_| !service.mesh_routes.is_empty()).map(|spec| spec.name.clone()).unwrap_or_default(),
    }
}

pub fn wire_backend((node, backend): (NodeId, MeshBackend)) -> v1::MeshBackend {
    let MeshBackend { serving, generation, withdrawing, is_lost, .. } = backend;
    v1::MeshBackend { node_id: convert::id_bytes(node), serving, generation, withdrawing, is_lost }
}

/// How one node selects its backends and entries of one service.
struct Selection {
    own: NodeId,
    service: ServiceId,
    filter: MeshFilter,
    /// This node, if it has an active task of the service.
    as_backend: Option<MeshBackend>,
}

impl Selection {
    fn of(state: &State, own: NodeId, service: ServiceId) -> Self {
        let filter = MeshFilter::of(state, service);
        Self { own, service, filter, as_backend: filter.backend(state, own) }
    }

    /// Whether a node is one of this node's entries.
    fn accepts(&self, entry: NodeId) -> bool {
        self.as_backend.is_some_and(|own| own.rank(entry).is_some())
    }

    /// The rank and the tasks of a node that this node may choose.
    fn candidate(&self, state: &State, node: NodeId) -> Option<(u64, MeshBackend)> {
        // The hash alone rules out most nodes, and costs less than the lookups.
        let backend = self.filter.may_choose(self.own, node).then(|| self.filter.backend(state, node))??;
        Some((backend.rank(self.own)?, backend))
    }

    /// The chosen backends with their tasks, in order of their ids.
    fn backends(&self, state: &State) -> Vec<(NodeId, MeshBackend)> {
        let candidates = state.nodes_of_service(self.service).filter_map(|(node, _)| Some((node, self.candidate(state, node)?)));
        let mut ranked: Vec<(NodeId, (u64, MeshBackend))> = candidates.collect();
        ranked.sort_unstable_by_key(|(node, (rank, backend))| (backend.serving == 0, *rank, *node));
        let mut chosen: Vec<_> = ranked.into_iter().take(MESH_BACKENDS).map(|(node, (_, backend))| (node, backend)).collect();
        chosen.sort_unstable_by_key(|(node, _)| *node);
        chosen
    }
}

/// The first network with a gateway of the service's current tasks.
fn default_network<'a>(state: &'a State, service: &v1::Service) -> Option<&'a v1::Network> {
    let template = state.template(TemplateId::from_slice(&service.template_id).ok()?)?;
    let mut networks = template.network_ids.iter().filter_map(|id| state.network(NetworkId::from_slice(id).ok()?));
    networks.find(|network| network.spec.as_ref().is_some_and(|spec| !spec.internal))
}

#[cfg(test)]
mod handover_tests;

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
    fn while_a_large_service_starts_only_its_running_nodes_know_all_entries() {
        let mut fixture = Fixture::new();
        let nodes: Vec<NodeId> = (2..=250).map(|number| fixture.add_node(number, Role::Worker)).collect();
        let service = fixture.add_service("web", &[], Some(8080));
        let first = fixture.run_task(service, 1, nodes[0]);
        for (slot, node) in (2..).zip(&nodes[1..]) {
            fixture.assign_task(service, slot, *node);
        }
        let entries = |node: NodeId| Mesh::of(&fixture.state, node).services[0].entries.len();
        assert_eq!(entries(nodes[0]), nodes.len());
        for node in &nodes[1..] {
            assert!(backends(&fixture.state, *node).contains(&(nodes[0], 1)));
            assert!(entries(*node) < nodes.len() * 2 / 3, "{} entries", entries(*node));
        }
        fixture.stop_task(first);
        assert_eq!(Mesh::of(&fixture.state, nodes[0]).services[0].entries.len(), nodes.len(), "it keeps them while it drains");
    }

    #[test]
    fn a_backend_is_lost_when_it_is_down_and_its_task_is_meant_to_stop() {
        let mut fixture = Fixture::new();
        let [backend, entry] = [2, 3].map(|number| fixture.add_node(number, Role::Worker));
        let service = fixture.add_service("web", &[], Some(8080));
        let task = fixture.run_task(service, 1, backend);
        let is_lost = |fixture: &Fixture| Mesh::of(&fixture.state, entry).services[0].backends[0].is_lost;
        fixture.set_state(backend, v1::NodeState::Down);
        assert!(!is_lost(&fixture));
        fixture.stop_task(task);
        assert!(is_lost(&fixture));
        fixture.set_state(backend, v1::NodeState::Ready);
        assert!(!is_lost(&fixture), "it drains");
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
