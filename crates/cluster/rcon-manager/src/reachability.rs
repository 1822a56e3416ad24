//! Which nodes lack a relay, and which nodes to ask about the paths that services need. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use rcon_proto::{convert, reachability::are_behind_different_nats, v1};
use rcon_state::State;
use rcon_types::{Failure, NetworkId, NodeId, ServiceId};

use crate::liveness::core::Heard;

/// The nodes whose own reports one check asks for.
const ASKED_NODES: usize = 64;

/// The state, and where the nodes are.
pub struct Reachability<'a> {
    state: &'a State,
    /// The public addresses of the nodes behind NAT.
    public: BTreeMap<NodeId, IpAddr>,
}

/// Traffic between each of `servers` and each of `clients`.
struct Demand<'a> {
    servers: BTreeSet<NodeId>,
    clients: BTreeSet<NodeId>,
    /// `None` for the routing mesh.
    network: Option<&'a v1::NetworkSpec>,
}

impl<'a> Reachability<'a> {
    pub fn new(state: &'a State, heard: &BTreeMap<NodeId, Heard>) -> Self {
        Self { state, public: heard.values().filter_map(|heard| Some((heard.node, heard.translated?))).collect() }
    }

    /// The names of the nodes with which `node` can have neither a direct nor a relayed path.
    pub fn out_of_reach(&self, node: NodeId) -> Vec<String> {
        let others = self.public.keys().filter(|other| self.lacks_relay(node, **other));
        others.map(|other| self.name(*other).to_owned()).collect()
    }

    /// The nodes that know which paths these services lack; without services, which paths any network or service lacks.
    ///
    /// # Errors
    /// When a service does not exist.
    pub fn predict(&self, services: &[String]) -> Result<v1::PathPrediction, Failure> {
        let ids = self.service_ids(services)?;
        if self.public.is_empty() && !self.state.needs_relays() {
            return Ok(v1::PathPrediction::default());
        }
        let mut demands = self.on_networks(&ids);
        let published = self.state.mesh_services().map(|(id, _)| id).filter(|id| ids.is_empty() || ids.contains(id));
        demands.extend(published.map(|id| self.on_mesh(id)));
        let servers: BTreeSet<NodeId> = demands.iter().flat_map(|demand| demand.servers.iter().copied()).collect();
        let clients: BTreeSet<NodeId> = demands.iter().flat_map(|demand| demand.clients.iter().copied()).collect();
        // A client that needs relays knows best why it has none. Only its paths to the servers count, which `servers` lets callers select.
        let mut asked: Vec<NodeId> = servers.union(&clients).copied().filter(|id| servers.contains(id) || self.needs_relay(*id)).collect();
        asked.sort_by_key(|id| (!self.needs_relay(*id), !servers.contains(id)));
        let networks: BTreeSet<String> = demands.iter().filter_map(|demand| Some(demand.network?.name.clone())).collect();
        Ok(v1::PathPrediction {
            nodes_to_ask: asked.into_iter().take(ASKED_NODES).map(convert::id_bytes).collect(),
            servers: servers.iter().map(|id| self.name(*id).to_owned()).collect(),
            networks: networks.into_iter().collect(),
            mesh: demands.iter().any(|demand| demand.network.is_none()),
        })
    }

    fn service_ids(&self, services: &[String]) -> Result<Vec<ServiceId>, Failure> {
        services.iter().map(|service| Ok(self.state.service_by_reference(service)?.0)).collect()
    }

    /// The demands of these services on their overlays; without services, those of all overlays.
    fn on_networks(&self, services: &[ServiceId]) -> Vec<Demand<'a>> {
        if services.is_empty() {
            return self.state.networks().filter_map(|(id, _)| self.on_network(id, self.ready(self.state.nodes_of_network(id)))).collect();
        }
        let of_service = |id: ServiceId| {
            let addresses = self.state.service(id).into_iter().flat_map(|service| &service.addresses);
            let networks = addresses.filter_map(|address| NetworkId::from_slice(&address.network_id).ok());
            networks.filter_map(move |network| self.on_network(network, self.task_nodes(id)))
        };
        services.iter().copied().flat_map(of_service).collect()
    }

    fn on_network(&self, network: NetworkId, servers: BTreeSet<NodeId>) -> Option<Demand<'a>> {
        let spec = self.state.network(network)?.spec.as_ref()?;
        Some(Demand { servers, clients: self.ready(self.state.nodes_of_network(network)), network: Some(spec) })
    }

    fn on_mesh(&self, service: ServiceId) -> Demand<'a> {
        Demand { servers: self.task_nodes(service), clients: self.ready(self.state.nodes().map(|(id, _)| id)), network: None }
    }

    fn lacks_relay(&self, a: NodeId, b: NodeId) -> bool {
        are_behind_different_nats(self.public.get(&a).copied(), self.public.get(&b).copied())
            && self.state.relay_nodes().all(|(_, relay)| relay.state() != v1::NodeState::Ready)
    }

    fn needs_relay(&self, id: NodeId) -> bool {
        self.public.contains_key(&id) || self.state.node(id).is_some_and(v1::Node::needs_relay)
    }

    fn task_nodes(&self, service: ServiceId) -> BTreeSet<NodeId> {
        self.ready(self.state.nodes_of_service(service).map(|(id, _)| id))
    }

    fn ready(&self, nodes: impl Iterator<Item = NodeId>) -> BTreeSet<NodeId> {
        nodes.filter(|id| self.state.node(*id).is_some_and(|node| node.state() == v1::NodeState::Ready)).collect()
    }

    fn name(&self, id: NodeId) -> &'a str {
        self.state.node(id).and_then(|node| node.description.as_ref()).map_or("", |description| &description.hostname)
    }
}

#[cfg(test)]
mod tests {
    use rcon_types::Role;

    use super::*;
    use crate::fixture::{Fixture, description};

    /// h2 and h3 behind one NAT, h4 behind another, and the public h5. h1 and h6 are managers.
    fn cluster() -> (Fixture, [NodeId; 4]) {
        let mut fixture = Fixture::new();
        let nodes = [2, 3, 4, 5].map(|number| fixture.add_node(number, Role::Worker));
        fixture.add_manager(6);
        describe(&mut fixture, nodes[0], v1::NodeDescription { behind_nat: true, needs_relay: true, ..description(2) });
        (fixture, nodes)
    }

    fn describe(fixture: &mut Fixture, node: NodeId, description: v1::NodeDescription) {
        fixture
            .apply(vec![v1::op::Op::DescribeNode(v1::DescribeNode { node_id: convert::id_bytes(node), description: Some(description) })]);
    }

    fn seen<'a>(fixture: &'a Fixture, [h2, h3, h4, _]: [NodeId; 4]) -> Reachability<'a> {
        let public = [(h2, 1), (h3, 1), (h4, 2)].map(|(node, site)| (node, IpAddr::from([203, 0, 113, site])));
        Reachability { state: &fixture.state, public: public.into() }
    }

    #[test]
    fn nodes_behind_different_nats_are_out_of_reach_only_without_a_relay() {
        let (mut fixture, nodes) = cluster();
        let service = fixture.add_service("web", &[], Some(8080));
        fixture.run_task(service, 1, nodes[0]);
        assert!(seen(&fixture, nodes).out_of_reach(nodes[0]).is_empty());
        let prediction = seen(&fixture, nodes).predict(&["web".to_owned()]).unwrap();
        assert!(prediction.mesh);
        assert_eq!(prediction.nodes_to_ask, [nodes[0], nodes[1], nodes[2]].map(convert::id_bytes));

        let relays: Vec<NodeId> = fixture.state.relay_nodes().map(|(id, _)| id).collect();
        relays.into_iter().for_each(|relay| fixture.set_state(relay, v1::NodeState::Down));
        assert_eq!(seen(&fixture, nodes).out_of_reach(nodes[2]), ["h2", "h3"]);
    }

    #[test]
    fn no_node_is_asked_in_a_cluster_without_nat() {
        let mut fixture = Fixture::new();
        let (node, service) = (fixture.add_node(2, Role::Worker), fixture.add_service("web", &[], Some(8080)));
        fixture.run_task(service, 1, node);
        assert_eq!(Reachability::new(&fixture.state, &BTreeMap::new()).predict(&["web".to_owned()]), Ok(v1::PathPrediction::default()));
    }
}
