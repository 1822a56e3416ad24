//! What a node must know, as a pure function of the replicated state and the node's id.
//!
//! State in, a set in canonical order out (`crate::fanout` has what changes between two states). Of the cluster's secrets none
//! is ever in it: no CA key, no token.

use std::collections::BTreeSet;

use rcon_proto::{assignments::sort, convert, format, services::STACK_LABEL, v1};
use rcon_state::State;
use rcon_types::{Mtu, NetworkId, NodeId, ServiceId, TemplateId};

use crate::{limits::UNDERLAY_MTU_DEFAULT, mesh::Mesh};

/// What the hosts' own networks allow the overlays; the same for every network and node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Underlay {
    /// The smallest MTU of any node's underlay.
    pub smallest_mtu: Mtu,
    /// Whether any node sends its overlay packets over IPv6, whose header is longer.
    pub any_ipv6: bool,
}

impl Underlay {
    /// The underlay of all nodes of the state.
    #[must_use]
    pub fn of(state: &State) -> Self {
        Self { smallest_mtu: Mtu(state.smallest_underlay_mtu().unwrap_or(UNDERLAY_MTU_DEFAULT)), any_ipv6: state.has_ipv6_underlay() }
    }

    /// The MTU of a network's containers, bridges and tunnel ports: what people asked for, or what the underlay leaves.
    #[must_use]
    pub fn mtu_of(self, spec: &v1::NetworkSpec) -> Mtu {
        let mtu = if spec.mtu > 0 { Mtu(spec.mtu) } else { self.room(spec) };
        // One node that describes itself strangely must not spoil the networks of all others.
        mtu.of_network()
    }

    /// What the underlay leaves to a packet that travels whole.
    #[must_use]
    pub const fn room(self, spec: &v1::NetworkSpec) -> Mtu {
        self.smallest_mtu.inside_overlay(spec.encrypted, self.any_ipv6)
    }
}

/// The set of a node, or `None` where the state has no such node.
#[must_use]
pub fn assignments(state: &State, id: NodeId) -> Option<v1::Assignments> {
    let node = state.node(id)?;
    let mesh = Mesh::of(state, id);
    let mut set = v1::Assignments {
        epoch: state.epoch(),
        revision: state.revision().0,
        node: Some(node.clone()),
        cluster: state.cluster().map(cluster_view),
        networks: networks(state, id),
        peers: peers(state, state.neighbours(id)),
        managers: managers(state),
        tasks: tasks(state, id).cloned().collect(),
        templates: templates(state, id).cloned().collect(),
        service_addresses: addresses_on(state, state.networks_of_node(id), |_, _| true),
        mesh_services: mesh.services,
        mesh_peers: mesh.peers,
        mesh_mtu: mesh.mtu,
        feature_level: format::CURRENT,
        relays: state.relays_known_to(id),
        ingress: crate::ingress::assignment(state, id),
    };
    sort(&mut set);
    Some(set)
}

/// The managers with the addresses at which they are reached, in order of their ids.
#[must_use]
pub fn managers(state: &State) -> Vec<v1::ManagerAddress> {
    let all = state.managers();
    let all = all.map(|(id, node)| v1::ManagerAddress {
        node_id: convert::id_bytes(id),
        address: control_address(node).to_owned(),
        other_addresses: node.other_addresses(),
        serves_routes: crate::relays::is_shared_with_routes(state) && rcon_planner::is_ingress_node(state, node),
    });
    let mut reached: Vec<v1::ManagerAddress> = all.filter(|manager| !manager.address.is_empty()).collect();
    reached.sort_by(|a, b| a.node_id.cmp(&b.node_id));
    reached
}

/// The preferred one of a node's [addresses](v1::Node::addresses).
#[must_use]
pub fn control_address(node: &v1::Node) -> &str {
    node.addresses().first().copied().unwrap_or("")
}

/// What nodes know of the cluster object.
pub fn cluster_view(cluster: &v1::Cluster) -> v1::ClusterView {
    v1::ClusterView {
        id: cluster.id.clone(),
        data_path_port: cluster.data_path_port,
        encrypted_port: cluster.encrypted_port,
        vtep_pool: cluster.vtep_pool.clone(),
        root_certificates_pem: cluster.root_certificates_pem.clone(),
        certificate_life_s: cluster.certificate_life_s,
        key_generation: cluster.key_generation,
        feature_level: cluster.feature_level,
        relay_port: rcon_proto::relays::managers_port(cluster),
        floating: cluster.floating.clone(),
    }
}

fn networks(state: &State, node: NodeId) -> Vec<v1::NetworkAssignment> {
    let underlay = Underlay::of(state);
    state
        .networks_of_node(node)
        .filter_map(|id| state.network(id).map(|network| (id, network)))
        .map(|(id, network)| v1::NetworkAssignment {
            mtu: network.spec.as_ref().map_or(0, |spec| underlay.mtu_of(spec).0),
            network: Some(network.clone()),
            endpoints: state.endpoints_known_to(node, id).map(|(_, endpoint)| endpoint.clone()).collect(),
        })
        .collect()
}

pub(crate) fn tasks(state: &State, node: NodeId) -> impl Iterator<Item = &v1::Task> {
    state.tasks_of_node(node).map(|(_, task)| task)
}

/// The templates of a node's tasks, each once.
pub(crate) fn templates(state: &State, node: NodeId) -> impl Iterator<Item = &v1::Template> {
    let ids: BTreeSet<TemplateId> = tasks(state, node).filter_map(|task| TemplateId::from_slice(&task.template_id).ok()).collect();
    ids.into_iter().filter_map(|id| state.template(id))
}

/// The addresses of the selected services on some networks, each with its service's stack.
pub(crate) fn addresses_on(
    state: &State,
    networks: impl Iterator<Item = NetworkId>,
    select: impl Fn(NetworkId, ServiceId) -> bool,
) -> Vec<v1::ServiceAddress> {
    let mut addresses = Vec::new();
    for network in networks {
        for (_, service) in state.services_of_network(network).filter(|(id, _)| select(network, *id)) {
            let stack = service.spec.as_ref().and_then(|spec| spec.labels.get(STACK_LABEL));
            let here = service.addresses.iter().filter(|address| address.network_id[..] == network.to_bytes());
            addresses.extend(here.map(|address| v1::ServiceAddress { stack: stack.cloned().unwrap_or_default(), ..address.clone() }));
        }
    }
    addresses
}

/// Everybody, as nodes know each other.
#[must_use]
pub fn members(state: &State) -> Vec<v1::Peer> {
    state.nodes().map(|(_, node)| member(node)).collect()
}

pub(crate) fn member(node: &v1::Node) -> v1::Peer {
    v1::Peer { public_key_digest: node.public_key_digest.clone(), ..peer(node) }
}

fn peers(state: &State, ids: BTreeSet<NodeId>) -> Vec<v1::Peer> {
    ids.into_iter().filter_map(|id| state.node(id)).map(peer).collect()
}

/// A node as others know it.
pub fn peer(node: &v1::Node) -> v1::Peer {
    let absent = v1::NodeDescription::default();
    let description = node.description.as_ref().unwrap_or(&absent);
    v1::Peer {
        node_id: node.id.clone(),
        control_address: control_address(node).to_owned(),
        other_addresses: node.other_addresses(),
        hostname: description.hostname.clone(),
        data_address: description.data_address.clone(),
        wireguard_public_key: description.wireguard_public_key.clone(),
        vtep_address: node.vtep_address.clone(),
        state: node.state,
        translated_address: Default::default(),
        public_key_digest: Default::default(),
        behind_nat: description.behind_nat,
        needs_relay: description.needs_relay,
        // Nodes of the previous format read these three.
        supports_relay: true,
        supports_routes: true,
        supports_task_ports: true,
        applied_revision: 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::Fixture;
    use rcon_proto::Message;
    use rcon_types::Role;

    fn of(fixture: &Fixture, node: NodeId) -> v1::Assignments {
        assignments(&fixture.state, node).unwrap()
    }

    #[test]
    fn a_node_knows_its_networks_with_all_their_endpoints_and_nodes_and_no_others() {
        let mut fixture = Fixture::new();
        let [two, three, four] = [2, 3, 4].map(|n| fixture.add_node(n, Role::Worker));
        let (backend, other) = (fixture.add_network("backend", true), fixture.add_network("other", false));
        fixture.add_endpoint(two, backend, "web");
        fixture.add_endpoint(three, backend, "db");
        fixture.add_endpoint(four, other, "lonely");

        let set = of(&fixture, two);
        let names: Vec<&str> = set.networks.iter().flat_map(|n| &n.endpoints).map(|e| e.name.as_str()).collect();
        assert_eq!((set.networks.len(), names.len()), (1, 2), "{names:?}");
        assert_eq!(set.networks[0].mtu, 1370);
        let peers: Vec<&str> = set.peers.iter().map(|p| p.hostname.as_str()).collect();
        assert_eq!(peers, ["h2", "h3"]);
        assert_eq!(set.peers[0].wireguard_public_key.len(), 32);
        assert!(!set.peers[0].vtep_address.is_empty());
        assert_eq!(set.managers.len(), 1);

        let alone = of(&fixture, fixture.founded.node_id);
        assert!(alone.networks.is_empty());
        assert_eq!(alone.peers.iter().map(|p| p.hostname.as_str()).collect::<Vec<_>>(), ["h1"]);
        assert!(assignments(&fixture.state, NodeId::from_bytes([77; 16])).is_none());
    }

    #[test]
    fn the_address_of_a_service_names_its_stack() {
        let mut fixture = Fixture::new();
        let (node, network) = (fixture.add_node(2, Role::Worker), fixture.add_network("backend", false));
        let labels = [(STACK_LABEL.to_owned(), "shop".to_owned())].into();
        fixture.create_service(v1::ServiceSpec { labels, ..crate::fixture::service_spec("shop_web", &[network], None) });
        fixture.add_endpoint(node, network, "client");
        assert_eq!(of(&fixture, node).service_addresses[0].stack, "shop");
    }

    #[test]
    fn the_smallest_underlay_decides_the_mtu_unless_people_do() {
        let mut fixture = Fixture::new();
        let plain = v1::NetworkSpec::default();
        let encrypted = v1::NetworkSpec { encrypted: true, ..plain.clone() };
        assert_eq!(Underlay::of(&fixture.state).mtu_of(&plain), Mtu(1450));
        assert_eq!(Underlay::of(&fixture.state).mtu_of(&encrypted), Mtu(1370));
        let small = v1::NodeDescription { underlay_mtu: 1400, data_address: vec![0xfd; 16].into(), ..crate::fixture::description(2) };
        let node = fixture.add_node(2, Role::Worker);
        let describe = v1::DescribeNode { node_id: convert::id_bytes(node), description: Some(small) };
        fixture.apply(vec![v1::op::Op::DescribeNode(describe)]);
        assert_eq!(Underlay::of(&fixture.state).mtu_of(&plain), Mtu(1330));
        // Interfaces have no less; packets of that size travel in parts.
        assert_eq!(Underlay::of(&fixture.state).room(&encrypted), Mtu(1270));
        assert_eq!(Underlay::of(&fixture.state).mtu_of(&encrypted), Mtu::SMALLEST);
        assert_eq!(Underlay::of(&fixture.state).mtu_of(&v1::NetworkSpec { mtu: 9000, ..plain }), Mtu(9000));
    }

    #[test]
    fn no_secret_of_the_cluster_is_in_a_set() {
        let fixture = Fixture::new();
        let bytes = of(&fixture, fixture.founded.node_id).encode_to_vec();
        let cluster = fixture.state.cluster().unwrap();
        let secrets =
            fixture.state.tokens().flat_map(|(_, t)| [t.secret.clone(), t.secret_sha256.clone()]).chain([cluster.ca_key_pkcs8.clone()]);
        for secret in secrets {
            assert!(secret.len() >= 16 && !bytes.windows(secret.len()).any(|window| window == secret));
        }
    }

    #[test]
    fn an_operators_address_wins() {
        let mut node = v1::Node { description: Some(crate::fixture::description(1)), ..Default::default() };
        assert_eq!(control_address(&node), "192.168.0.1:2377");
        node.manager = Some(v1::ManagerStatus { raft_id: 1, address: "10.0.0.1:2377".to_owned() });
        assert_eq!(control_address(&node), "192.168.0.1:2377", "a manager may have moved since it became one");
        node.control_address_override = "203.0.113.1:2377".to_owned();
        assert_eq!(control_address(&node), "203.0.113.1:2377");
    }
}
