//! This node's part of the routing mesh: its address, its peers, and the backends of each published port.

use std::{
    collections::{BTreeMap, HashMap},
    net::{IpAddr, SocketAddr},
};

use rcon_netplan::{HostNetwork, MESH_NETWORK, Mesh, MeshAddress, MeshPort};
use rcon_proto::{
    convert::{self, Malformed},
    v1::{self, TaskState},
};
use rcon_types::{EndpointId, Mtu, NetworkId, NodeId, Protocol};

use super::{Desired, remote_host};
use crate::network::ports::MeshRequest;

/// A task whose container has its default route on an overlay of this node.
struct LocalTask<'a> {
    role: Role,
    addresses: &'a [IpAddr],
    /// The ports of its own template, which differ from the service's during an update.
    ports: &'a [v1::ServicePort],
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

/// Adds the mesh, if any service publishes a port. The host's ports are requested, not yet reserved.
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
    for service in &set.mesh_services {
        let tasks = tasks.get(&service.service_id[..]).map_or(&[][..], Vec::as_slice);
        for wire in &service.ports {
            match request(wire) {
                Ok(request) => {
                    ports.insert((request.protocol, request.port), (request, mesh_port(&request, service, tasks, &peers)));
                }
                Err(error) => out.malformed.push((format!("published port {}", wire.published), error)),
            }
        }
    }
    let (requests, ports) = ports.into_values().unzip();
    let mesh = Mesh { address, ports };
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
    let specs: HashMap<&[u8], &v1::EndpointSpec> =
        set.templates.iter().filter_map(|template| Some((&template.id[..], template.endpoint.as_ref()?))).collect();
    let mut found: HashMap<&[u8], Vec<LocalTask<'_>>> = HashMap::new();
    for assignment in &set.networks {
        let id = assignment.network.as_ref().and_then(|network| NetworkId::from_slice(&network.id).ok());
        let Some(network) = id.and_then(|id| host.networks.get(&id)) else { continue };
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
            let ports = specs.get(&task.template_id[..]).map_or(&[][..], |spec| &spec.ports);
            found.entry(&task.service_id[..]).or_default().push(LocalTask { role, addresses: &local.addresses, ports });
        }
    }
    found
}

fn mesh_port(request: &MeshRequest, service: &v1::MeshService, tasks: &[LocalTask<'_>], peers: &BTreeMap<NodeId, MeshAddress>) -> MeshPort {
    let in_role =
        |role: Role| -> Vec<SocketAddr> { tasks.iter().filter(|task| task.role == role).flat_map(|task| task.targets(request)).collect() };
    let standby = [Role::Withdrawn, Role::Starting, Role::Released].into_iter().map(in_role).find(|targets| !targets.is_empty());
    let node = |backend: &v1::MeshBackend| Some((*peers.get(&NodeId::from_slice(&backend.node_id).ok()?)?, backend.serving));
    MeshPort {
        protocol: request.protocol,
        port: request.port,
        host: None,
        ipv6: service.ipv6,
        serving: in_role(Role::Serving),
        standby: standby.unwrap_or_default(),
        nodes: service.backends.iter().filter_map(node).collect(),
    }
}

impl LocalTask<'_> {
    /// Where the task listens for a published port: at the target in its own template, else at the service's.
    fn targets(&self, published: &MeshRequest) -> impl Iterator<Item = SocketAddr> {
        let mut own = self.ports.iter().filter(|port| port.mode() == v1::PublishMode::Ingress).filter_map(|port| request(port).ok());
        let target = own.find(|own| (own.protocol, own.port) == (published.protocol, published.port)).unwrap_or(*published).target;
        self.addresses.iter().map(move |address| SocketAddr::new(*address, target))
    }
}

fn request(wire: &v1::ServicePort) -> Result<MeshRequest, Malformed> {
    let number = |field, value: u32| {
        u16::try_from(value)
            .ok()
            .filter(|port| *port != 0)
            .ok_or_else(|| Malformed { field, why: "a port must be from 1 to 65535".to_owned() })
    };
    let protocol = if wire.protocol.is_empty() { Ok(Protocol::Tcp) } else { wire.protocol.parse() };
    Ok(MeshRequest {
        protocol: protocol.map_err(|_| Malformed { field: "protocol", why: "it is not tcp, udp or sctp".to_owned() })?,
        address: convert::ip("address", &wire.address)?,
        port: number("published", wire.published)?,
        target: number("target", wire.target)?,
    })
}
