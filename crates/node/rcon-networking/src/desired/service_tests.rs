//! VIPs and the routing mesh as a function of the assignments.

use std::net::Ipv4Addr;

use rcon_netplan::{MESH_NETWORK, MeshPort, mesh::SUBNET_V4};
use rcon_proto::{Bytes, services::MESH_SUBNET, v1::TaskState};
use rcon_types::MacAddr;

use super::*;
use crate::attachments::Requested;

const OWN: u8 = 1;
const NETWORK: u8 = 90;
const SERVICE: u8 = 91;

fn id(number: u8) -> Bytes {
    vec![number; 16].into()
}

fn port(published: u32, target: u32) -> v1::ServicePort {
    v1::ServicePort { protocol: "tcp".into(), published, target, ..Default::default() }
}

/// Node 1's view of one service with the VIP 10.0.0.100 and the published port 8080. Task N has the address 10.0.0.N.
struct Cluster {
    set: v1::Assignments,
    table: Table,
}

impl Cluster {
    fn new() -> Self {
        let prefix = convert::prefix_to_wire("10.0.0.0/24".parse().unwrap());
        let subnets = vec![v1::Subnet { prefix: Some(prefix), gateway: vec![10, 0, 0, 1].into(), ..Default::default() }];
        let network = v1::Network { id: id(NETWORK), spec: Some(v1::NetworkSpec::default()), vni: 4096, subnets, ..Default::default() };
        let peers = [OWN, 2, 3].map(|number| v1::Peer {
            node_id: id(number),
            vtep_address: vec![100, 96, 0, number].into(),
            wireguard_public_key: vec![number; 32].into(),
            ..Default::default()
        });
        let vip =
            v1::ServiceAddress { service_id: id(SERVICE), network_id: id(NETWORK), ipv4: vec![10, 0, 0, 100].into(), ..Default::default() };
        let set = v1::Assignments {
            node: Some(v1::Node { id: id(OWN), vtep_address: vec![100, 96, 0, OWN].into(), ..Default::default() }),
            networks: vec![v1::NetworkAssignment { network: Some(network), endpoints: Vec::new(), mtu: 1450 }],
            service_addresses: vec![vip],
            mesh_services: vec![v1::MeshService { service_id: id(SERVICE), ports: vec![port(8080, 80)], ..Default::default() }],
            mesh_peers: peers[1..].to_vec(),
            peers: peers.to_vec(),
            mesh_mtu: 1370,
            ..Default::default()
        };
        Self { set, table: Table::new() }
    }

    /// Adds a task, and its container if it is on this node.
    fn task(mut self, number: u8, node: u8, state: TaskState, desired: TaskState) -> Self {
        let status = Some(v1::TaskStatus { state: state.into(), ..Default::default() });
        let task = v1::Task {
            id: id(number),
            service_id: id(SERVICE),
            template_id: id(number),
            desired_state: desired.into(),
            status,
            ..Default::default()
        };
        let address = Ipv4Addr::new(10, 0, 0, number);
        self.set.networks[0].endpoints.push(v1::Endpoint {
            id: id(number),
            node_id: id(node),
            ipv4: address.octets().to_vec().into(),
            mac: MacAddr::for_ipv4(address).0.to_vec().into(),
            task_id: id(number),
            service_id: id(SERVICE),
            serving: task.is_serving(),
            ..Default::default()
        });
        if node == OWN {
            self.set.tasks.push(task);
            self.table.insert(ContainerId::from_bytes([number; 32]), container(number).into());
        }
        self
    }

    fn serving(self, number: u8, node: u8) -> Self {
        self.task(number, node, TaskState::Running, TaskState::Running)
    }

    fn down(mut self, node: u8) -> Self {
        self.set.peers.iter_mut().filter(|peer| peer.node_id == id(node)).for_each(|peer| peer.set_state(v1::NodeState::Down));
        self
    }

    fn desired(&self) -> Desired {
        desired(&self.set, &self.table, &LocalTable::new(), EncryptedBackend::Userspace)
    }

    fn vip_backends(&self) -> Vec<String> {
        let vips = self.desired().network.vips;
        vips.values().flat_map(|pools| pools.values().flatten()).map(|backend| backend.address.to_string()).collect()
    }

    fn mesh_port(&self) -> MeshPort {
        self.desired().network.mesh.unwrap().ports.remove(0)
    }
}

fn container(number: u8) -> ContainerNetworks {
    let attached = Attached {
        network_id: NetworkId::from_bytes([NETWORK; 16]),
        network_name: "app".into(),
        endpoint_id: EndpointId::from_bytes([number; 16]),
        interface: 0,
        interface_prefix: None,
        request: Requested::default(),
        lease: None,
    };
    let name = "web".parse().unwrap();
    ContainerNetworks {
        name,
        attached: vec![attached],
        names: Default::default(),
        asks: true,
        ports: Vec::new(),
        shared: false,
        policy: None,
    }
}

fn texts(addresses: &[SocketAddr]) -> Vec<String> {
    addresses.iter().map(ToString::to_string).collect()
}

#[test]
fn a_vip_leads_to_serving_tasks_whose_node_is_not_down() {
    let cluster = Cluster::new().serving(11, OWN).serving(12, 2).serving(13, 3).task(14, 2, TaskState::Running, TaskState::Shutdown);
    assert_eq!(cluster.vip_backends(), ["10.0.0.11", "10.0.0.12", "10.0.0.13"]);
    assert_eq!(cluster.down(3).down(OWN).vip_backends(), ["10.0.0.11", "10.0.0.12"]);
}

#[test]
fn a_task_that_awaits_a_port_is_behind_the_vip_only_while_none_serves() {
    let mut cluster = Cluster::new().task(11, OWN, TaskState::Starting, TaskState::Running);
    cluster.set.networks[0].endpoints.last_mut().unwrap().awaits_port = true;
    assert_eq!(cluster.vip_backends(), ["10.0.0.11"]);
    assert_eq!(cluster.serving(12, 2).vip_backends(), ["10.0.0.12"]);
}

#[test]
fn the_last_backends_stay_although_their_node_is_down() {
    let cluster = Cluster::new().task(11, OWN, TaskState::Assigned, TaskState::Running).serving(12, 2).down(2);
    assert_eq!(cluster.vip_backends(), ["10.0.0.12"]);
}

#[test]
fn a_local_task_is_no_backend_without_its_container() {
    let mut cluster = Cluster::new().serving(11, OWN).serving(12, OWN);
    cluster.table.remove(&ContainerId::from_bytes([11; 32]));
    assert_eq!(cluster.vip_backends(), ["10.0.0.12"]);
    assert_eq!(texts(&cluster.mesh_port().serving), ["10.0.0.12:80"]);
}

#[test]
fn the_mesh_exists_only_while_a_service_publishes_a_port() {
    assert_eq!(SUBNET_V4, MESH_SUBNET);
    let mut cluster = Cluster::new();
    let network = &cluster.desired().network.networks[&MESH_NETWORK];
    assert!(network.encrypted && network.mtu == Mtu(1370) && network.remote.len() == 2, "{network:?}");
    cluster.set.mesh_services.clear();
    let host = cluster.desired().network;
    assert!(host.mesh.is_none() && !host.has_encrypted());
}

#[test]
fn a_node_without_a_key_gets_no_clients() {
    let mut cluster = Cluster::new();
    cluster.set.mesh_services[0].backends =
        [2, 3, 4].map(|node| v1::MeshBackend { node_id: id(node), serving: 5, ..Default::default() }).to_vec();
    cluster.set.mesh_peers[1].wireguard_public_key = Bytes::new();
    let nodes: Vec<(String, u32)> = cluster.mesh_port().nodes.iter().map(|(node, weight)| (node.v4().to_string(), *weight)).collect();
    assert_eq!(nodes, [("100.112.0.2".to_owned(), 5)]);
}

#[test]
fn a_withdrawn_task_stands_by_before_one_that_is_starting() {
    let starting =
        Cluster::new().task(11, OWN, TaskState::Assigned, TaskState::Running).task(12, OWN, TaskState::Assigned, TaskState::Remove);
    assert_eq!(texts(&starting.mesh_port().standby), ["10.0.0.11:80"]);
    let mut cluster = starting.task(13, OWN, TaskState::Running, TaskState::Shutdown);
    cluster.set.tasks.last_mut().unwrap().withdrawn_revision = 5;
    let port = cluster.mesh_port();
    assert_eq!((port.serving.len(), texts(&port.standby)), (0, vec!["10.0.0.13:80".to_owned()]));
}

/// No node sends clients for a released task, so those that arrive are meant for the new one.
#[test]
fn a_starting_task_stands_by_before_one_that_was_released() {
    let released = Cluster::new().task(13, OWN, TaskState::Running, TaskState::Shutdown);
    assert_eq!(texts(&released.mesh_port().standby), ["10.0.0.13:80"]);
    let starting = released.task(11, OWN, TaskState::Assigned, TaskState::Running);
    assert_eq!(texts(&starting.mesh_port().standby), ["10.0.0.11:80"]);
}

#[test]
fn a_task_is_reached_at_the_target_port_of_its_own_template() {
    let mut cluster = Cluster::new().serving(11, OWN).serving(12, OWN);
    for (task, port) in [(11, port(8080, 81)), (12, port(8081, 82))] {
        let endpoint = Some(v1::EndpointSpec { ports: vec![port], ..Default::default() });
        cluster.set.templates.push(v1::Template { id: id(task), endpoint, ..Default::default() });
    }
    assert_eq!(texts(&cluster.mesh_port().serving), ["10.0.0.11:81", "10.0.0.12:80"]);
}

#[test]
fn a_malformed_port_is_reported_and_the_others_are_published() {
    let mut cluster = Cluster::new();
    cluster.set.mesh_services[0].ports.extend([port(70_000, 80), v1::ServicePort { protocol: "icmp".into(), ..port(81, 80) }]);
    let desired = cluster.desired();
    assert_eq!((desired.malformed.len(), desired.mesh_requests.len()), (2, 1));
}

fn route(port: u32) -> v1::Route {
    v1::Route { host: "shop.example.org".into(), path: "/".into(), port, ..Default::default() }
}

impl Cluster {
    /// Gives the service a route to port 9000 in place of its published port, and makes all nodes ingress nodes.
    fn routed(mut self) -> Self {
        self.set.mesh_services[0].ports.clear();
        self.set.mesh_services[0].routes = vec![v1::MeshRoute { route: Some(route(9000)), mesh_port: 61_000, ..Default::default() }];
        self.set.ingress = Some(v1::IngressAssignment::default());
        self
    }

    fn route_backends(&self) -> Vec<String> {
        self.desired().routes[0].backends.iter().map(|backend| format!("{} x{}", backend.address, backend.weight)).collect()
    }
}

#[test]
fn a_route_has_a_second_stage_and_no_port_on_the_host() {
    let mut cluster = Cluster::new().serving(11, OWN).routed();
    let desired = cluster.desired();
    assert_eq!((desired.mesh_requests.len(), desired.network.mesh.unwrap().route_ports), (0, [61_000].into()));
    cluster.set.ingress = None;
    assert_eq!(cluster.desired().routes, []);
    let port = cluster.mesh_port();
    assert_eq!((port.port, port.host, texts(&port.serving)), (61_000, None, vec!["10.0.0.11:9000".to_owned()]));
}

#[test]
fn an_old_task_keeps_the_port_that_its_route_had() {
    let mut cluster = Cluster::new().serving(11, OWN).serving(12, OWN).routed();
    cluster.set.templates.push(v1::Template { id: id(11), routes: vec![route(80)], ..Default::default() });
    assert_eq!(texts(&cluster.mesh_port().serving), ["10.0.0.11:80", "10.0.0.12:9000"]);
    assert_eq!(cluster.route_backends(), ["10.0.0.11:80 x1", "10.0.0.12:9000 x1"]);
}

#[test]
fn the_proxy_drains_a_withdrawing_node() {
    let mut cluster = Cluster::new().routed();
    cluster.set.mesh_services[0].backends =
        [2, 3].map(|node| v1::MeshBackend { node_id: id(node), serving: node.into(), ..Default::default() }).to_vec();
    assert_eq!(cluster.route_backends(), ["100.112.0.2:61000 x2", "100.112.0.3:61000 x3"]);
    cluster.set.mesh_services[0].backends[0].withdrawing = true;
    assert_eq!(cluster.desired().routes[0].backends.iter().map(|backend| backend.draining).collect::<Vec<_>>(), [true, false]);
}

#[test]
fn a_sticky_route_has_a_backend_for_each_task() {
    let mut cluster = Cluster::new().serving(11, OWN).serving(12, OWN).routed();
    let port = |(task, node, mesh_port)| v1::TaskPort { task_id: id(task), node_id: id(node), mesh_port, serving: true };
    let service = &mut cluster.set.mesh_services[0];
    service.backends = vec![v1::MeshBackend { node_id: id(2), serving: 2, ..Default::default() }];
    service.routes[0].task_ports = [(11, OWN, 61_001), (12, OWN, 61_002), (13, 2, 61_001), (14, 2, 61_002)].map(port).into();
    service.routes[0].route = Some(v1::Route { sticky: true, host: "CONCEALED 61000".into(), ..route(9000) });
    service.routes[0].concealed_host = "shop.example.org".into();
    assert_eq!(cluster.route_backends()[2..], ["100.112.0.2:61001 x1", "100.112.0.2:61002 x1"]);
    let desired = cluster.desired();
    assert_eq!(desired.routes[0].route.host, "shop.example.org");
    let targets: Vec<_> = desired.network.mesh.unwrap().ports[1..].iter().map(|port| texts(&port.serving)).collect();
    assert_eq!(targets, [["10.0.0.11:9000"], ["10.0.0.12:9000"]]);
}
