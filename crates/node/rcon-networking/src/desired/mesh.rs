//! This node's part of the routing mesh: its address, its peers, and the backends of each published port.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    net::{IpAddr, SocketAddr},
};

use rcon_ingress::control::Backend;
use rcon_netplan::{HostNetwork, MESH_NETWORK, Mesh, MeshAddress, MeshPort};
use rcon_proto::{
    convert::{self, Malformed},
    v1::{self, TaskState},
};
use rcon_types::{EndpointId, Mtu, NetworkId, NodeId, Protocol};

use super::{Desired, RouteBackends, remote_host, routes};
use crate::ports::MeshRequest;

/// A task whose container has its default route on an overlay of this node.
struct LocalTask<'a> {
    id: &'a [u8],
    /// This tells it from an earlier task with its address.
    assigned_ms: u64,
    role: Role,
    addresses: &'a [IpAddr],
    /// The ports of its own template, which differ from the service's during an update.
    ports: &'a [v1::ServicePort],
    /// Likewise its routes.
    routes: &'a [v1::Route],
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Serving,
    /// It was serving and still runs. A node that has not seen the withdrawal yet may send clients.
    Withdrawn,
    /// A node that sends clients for it has seen it serving before this node has.
    Starting,
    /// It still runs after its withdrawal has ended, and may have closed its port.
    Released,
}

/// Adds the mesh, if any service publishes a port or has a route. The host's ports are requested, not yet reserved.
pub(super) fn add(out: &mut Desired, set: &v1::Assignments) {
    if set.mesh_services.is_empty() {
        return;
    }
    let node = &out.network.node;
    let Some(address) = node.vtep.and_then(|vtep| MeshAddress::of(vtep, node.vtep_pool)) else {
        let why = "it gives this node no address in the routing mesh".to_owned();
        return out.malformed.push(("this node".to_owned(), Malformed { field: "vtep_address", why }));
    };
    let peers = add_peers(out, set, address);
    let tasks = local_tasks(set, &out.network);
    let mut ports = BTreeMap::new();
    let mut route_ports = Vec::new();
    for service in &set.mesh_services {
        let tasks = tasks.get(&service.service_id[..]).map_or(&[][..], Vec::as_slice);
        let firewalled: BTreeSet<_> = service.firewalled_ports.iter().map(|port| (port.published, &port.protocol)).collect();
        for wire in &service.ports {
            match request(wire, firewalled.contains(&(wire.published, &wire.protocol))) {
                Ok(request) => {
                    ports.insert((request.protocol, request.port), (request, mesh_port(&request, service, tasks, &peers)));
                }
                Err(error) => out.malformed.push((format!("published port {}", wire.published), error)),
            }
        }
        for (route, wire) in service.routes.iter().filter_map(|wire| Some((wire.revealed()?, wire))) {
            match port_number("mesh_port", wire.mesh_port) {
                Ok(mesh_port) => {
                    route_ports.push(route_port(&route, mesh_port, tasks));
                    route_ports.extend(task_ports(&route, &wire.task_ports, tasks));
                    if set.ingress.is_some() {
                        let backends = if route.is_redirect() {
                            Vec::new()
                        } else {
                            routes::backends(local_backends(&route, tasks), service, wire, &peers)
                        };
                        out.routes.push(RouteBackends { route, service: service.name.clone(), backends });
                    }
                }
                Err(error) => out.malformed.push((format!("route {}", route.location()), error)),
            }
        }
    }
    let (requests, mut ports): (_, Vec<MeshPort>) = ports.into_values().unzip();
    let numbers = route_ports.iter().map(|port| port.port).collect();
    ports.extend(route_ports);
    let mesh = Mesh { address, ports, route_ports: numbers };
    out.network.networks.insert(MESH_NETWORK, mesh.network(&peers, Mtu(set.mesh_mtu)));
    (out.network.mesh, out.mesh_requests) = (Some(mesh), requests);
}

/// Adds the mesh's peers to the known hosts, and returns the addresses of those that a tunnel can be set up with.
fn add_peers(out: &mut Desired, set: &v1::Assignments, own: MeshAddress) -> BTreeMap<NodeId, MeshAddress> {
    let mut addresses = BTreeMap::new();
    for peer in &set.mesh_peers {
        match remote_host(peer) {
            Ok((id, host)) => {
                let address = host.vtep.and_then(|vtep| MeshAddress::of(vtep, out.network.node.vtep_pool));
                if let Some(address) = address.filter(|address| *address != own && host.wireguard_public_key.is_some()) {
                    addresses.insert(id, address);
                    out.network.hosts.entry(id).or_insert(host);
                }
            }
            Err(error) => out.malformed.push((peer.hostname.clone(), error)),
        }
    }
    addresses
}

/// This node's tasks by service.
fn local_tasks<'a>(set: &'a v1::Assignments, host: &'a HostNetwork) -> HashMap<&'a [u8], Vec<LocalTask<'a>>> {
    let tasks: HashMap<&[u8], &v1::Task> = set.tasks.iter().map(|task| (&task.id[..], task)).collect();
    let templates: HashMap<&[u8], &v1::Template> = set.templates.iter().map(|template| (&template.id[..], template)).collect();
    let mut found: HashMap<&[u8], Vec<LocalTask<'_>>> = HashMap::new();
    for assignment in &set.networks {
        let id = assignment.network.as_ref().and_then(|network| NetworkId::from_slice(&network.id).ok());
        let Some(network) = id.and_then(|id| host.networks.get(&id)) else { continue };
        if tasks.is_empty() || !network.local.values().any(|local| local.default_route) {
            continue;
        }
        for endpoint in &assignment.endpoints {
            let local = EndpointId::from_slice(&endpoint.id).ok().and_then(|id| network.local.get(&id));
            let Some((local, task)) = local.filter(|local| local.default_route).zip(tasks.get(&endpoint.task_id[..])) else { continue };
            let role = match (endpoint.serving, task.is_meant_to_stop()) {
                (true, _) => Role::Serving,
                (false, _) if task.state() == TaskState::Running && task.withdrawn_revision != 0 => Role::Withdrawn,
                (false, _) if task.state() == TaskState::Running => Role::Released,
                (false, true) => continue,
                (false, false) => Role::Starting,
            };
            let template = templates.get(&task.template_id[..]).copied();
            let ports = template.and_then(|template| template.endpoint.as_ref()).map_or(&[][..], |spec| &spec.ports);
            let routes = template.map_or(&[][..], |template| &template.routes);
            let local = LocalTask { id: &task.id, assigned_ms: task.assigned_ms, role, addresses: &local.addresses, ports, routes };
            found.entry(&task.service_id[..]).or_default().push(local);
        }
    }
    found
}

fn mesh_port(request: &MeshRequest, service: &v1::MeshService, tasks: &[LocalTask<'_>], peers: &BTreeMap<NodeId, MeshAddress>) -> MeshPort {
    let in_role =
        |role: Role| -> Vec<SocketAddr> { tasks.iter().filter(|task| task.role == role).flat_map(|task| task.targets(request)).collect() };
    let node = |backend: &v1::MeshBackend| Some((*peers.get(&NodeId::from_slice(&backend.node_id).ok()?)?, backend.serving));
    MeshPort {
        protocol: request.protocol,
        port: request.port,
        host: None,
        ipv6: service.ipv6,
        serving: in_role(Role::Serving),
        standby: standby(in_role),
        nodes: service.backends.iter().filter_map(node).collect(),
    }
}

/// The second stage alone: proxies choose the node themselves.
fn route_port(route: &v1::Route, port: u16, tasks: &[LocalTask<'_>]) -> MeshPort {
    let in_role = |role: Role| -> Vec<SocketAddr> {
        tasks.iter().filter(|task| task.role == role).filter_map(|task| task.route_target(route)).collect()
    };
    let (serving, standby) = (in_role(Role::Serving), standby(in_role));
    MeshPort { protocol: Protocol::Tcp, port, host: None, ipv6: false, serving, standby, nodes: Vec::new() }
}

/// The ports of a sticky route, each for one task.
fn task_ports(route: &v1::Route, ports: &[v1::TaskPort], tasks: &[LocalTask<'_>]) -> Vec<MeshPort> {
    let own =
        ports.iter().filter_map(|port| Some((u16::try_from(port.mesh_port).ok()?, tasks.iter().find(|task| port.task_id == task.id)?)));
    own.map(|(port, task)| route_port(route, port, std::slice::from_ref(task))).collect()
}

fn local_backends(route: &v1::Route, tasks: &[LocalTask<'_>]) -> Vec<Backend> {
    let backend = |local: &LocalTask<'_>| {
        let task = if route.sticky { routes::task_key(local.id) } else { 0 };
        Some(Backend { address: local.route_target(route)?, weight: 1, generation: local.assigned_ms, draining: false, task })
    };
    tasks.iter().filter(|task| task.role == Role::Serving).filter_map(backend).collect()
}

/// The tasks of the first role that has any, among those that do not serve.
fn standby(in_role: impl Fn(Role) -> Vec<SocketAddr>) -> Vec<SocketAddr> {
    [Role::Withdrawn, Role::Starting, Role::Released].into_iter().map(in_role).find(|targets| !targets.is_empty()).unwrap_or_default()
}

impl LocalTask<'_> {
    /// Where the task listens for a route: at the port in its own template, else at the service's.
    fn route_target(&self, route: &v1::Route) -> Option<SocketAddr> {
        let port = self.routes.iter().find(|own| own.key() == route.key()).unwrap_or(route).port;
        Some(SocketAddr::new(*self.addresses.iter().find(|address| address.is_ipv4())?, port_number("port", port).ok()?))
    }

    /// Where the task listens for a published port: at the target in its own template, else at the service's.
    fn targets(&self, published: &MeshRequest) -> impl Iterator<Item = SocketAddr> {
        let mut own = self.ports.iter().filter(|port| port.mode() == v1::PublishMode::Ingress).filter_map(|port| request(port, true).ok());
        let target = own.find(|own| (own.protocol, own.port) == (published.protocol, published.port)).unwrap_or(*published).target;
        self.addresses.iter().map(move |address| SocketAddr::new(*address, target))
    }
}

fn port_number(field: &'static str, value: u32) -> Result<u16, Malformed> {
    u16::try_from(value).ok().filter(|port| *port != 0).ok_or_else(|| Malformed { field, why: "a port must be from 1 to 65535".to_owned() })
}

fn request(wire: &v1::ServicePort, firewalled: bool) -> Result<MeshRequest, Malformed> {
    let protocol = if wire.protocol.is_empty() { Ok(Protocol::Tcp) } else { wire.protocol.parse() };
    Ok(MeshRequest {
        protocol: protocol.map_err(|_| Malformed { field: "protocol", why: "it is not tcp, udp or sctp".to_owned() })?,
        address: convert::ip("address", &wire.address)?,
        port: port_number("published", wire.published)?,
        target: port_number("target", wire.target)?,
        firewalled,
    })
}
