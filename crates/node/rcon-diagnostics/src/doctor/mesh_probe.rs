//! Probes from this node, as the entry of the routing mesh, to each backend of a service's published ports and routes.

use std::net::{IpAddr, SocketAddr};

use futures::future::join_all;
use rcon_net::{HostNet, NetError, Origin};
use rcon_netplan::{HostNetwork, MESH_NETWORK, MeshAddress, MeshPort};
use rcon_proto::{convert, routes::INGRESS_PORTS, v1};
use rcon_types::{EndpointId, Protocol};

/// How many ports of a service are probed, and how many routes.
const MAX_PORTS: usize = 4;
/// How many tasks of this node are probed for each port.
const MAX_LOCAL_TASKS: usize = 8;

/// Probes each backend by itself: through the published port, a broken one would hide among those that work.
pub async fn probe_ports(net: &HostNet, desired: &HostNetwork, set: &v1::Assignments, service: &v1::MeshService) -> Vec<v1::MeshPortFacts> {
    let is_of_service = |port: &&MeshPort| {
        let protocol = |wire: &v1::ServicePort| wire.protocol.parse().unwrap_or(Protocol::Tcp);
        service.ports.iter().any(|wire| wire.published == u32::from(port.port) && protocol(wire) == port.protocol)
    };
    let ports = desired.mesh.iter().flat_map(|mesh| &mesh.ports).filter(is_of_service).take(MAX_PORTS);
    let probes: Vec<_> = ports.map(|port| probe_port(net, desired, port)).collect();
    let routes = service.routes.iter().take(if set.ingress.is_some() { MAX_PORTS } else { 0 });
    let route_probes: Vec<_> = routes.map(|route| probe_route(net, desired, route, route_nodes(desired, service))).collect();
    let (mut facts, routes) = tokio::join!(join_all(probes), join_all(route_probes));
    facts.extend(routes.into_iter().flatten());
    facts
}

/// Dials the backends of a route as the proxy does.
async fn probe_route(
    net: &HostNet,
    desired: &HostNetwork,
    route: &v1::MeshRoute,
    nodes: Vec<(MeshAddress, u32)>,
) -> Option<v1::MeshPortFacts> {
    let location = route.revealed().filter(|route| !route.is_redirect())?.location();
    let is_of_route = |port: &&MeshPort| port.protocol == Protocol::Tcp && u32::from(port.port) == route.mesh_port;
    let port = MeshPort { nodes, ..desired.mesh.as_ref()?.ports.iter().find(is_of_route)?.clone() };
    let facts = probe_port(net, desired, &port).await;
    Some(v1::MeshPortFacts { port: INGRESS_PORTS[0].into(), published: true, route: location, ..facts })
}

/// The other nodes that the proxy may send the requests of a service to, with their serving tasks.
fn route_nodes(desired: &HostNetwork, service: &v1::MeshService) -> Vec<(MeshAddress, u32)> {
    let node = |backend: &v1::MeshBackend| {
        let peer = desired.networks.get(&MESH_NETWORK)?.remote.get(&EndpointId::from_slice(&backend.node_id).ok()?)?;
        Some((peer.addresses.iter().copied().find_map(MeshAddress::from_v4)?, backend.serving))
    };
    service.backends.iter().filter_map(node).collect()
}

/// The innermost cause of a probe's failure.
pub fn reason(error: &NetError) -> String {
    error.failure().causes.pop().unwrap_or_else(|| error.to_string())
}

async fn probe_port(net: &HostNet, desired: &HostNetwork, port: &MeshPort) -> v1::MeshPortFacts {
    let tasks = port.serving.iter().filter(|task| task.is_ipv4()).take(MAX_LOCAL_TASKS).map(|task| (String::new(), *task));
    let nodes = port.nodes.iter().filter(|(_, serving)| *serving > 0);
    let nodes = nodes.map(|(node, _)| (node_name(desired, *node), SocketAddr::new(node.v4(), port.port)));
    let probes: Vec<_> = tasks.chain(nodes).map(|(node, target)| probe_backend(net, port.protocol, node, target)).collect();
    v1::MeshPortFacts {
        protocol: port.protocol.to_string(),
        port: port.port.into(),
        published: port.host.is_some(),
        address: port.host.as_ref().and_then(|host| host.address).map(convert::ip_bytes).unwrap_or_default(),
        backends: join_all(probes).await,
        route: String::new(),
    }
}

async fn probe_backend(net: &HostNet, protocol: Protocol, node: String, target: SocketAddr) -> v1::MeshBackendFacts {
    let mut facts = v1::MeshBackendFacts { node, address: target.to_string(), ..Default::default() };
    if let Err(error) = net.reach_from(Origin::Overlay, target.ip(), None).await {
        facts.ping_error = reason(&error);
    }
    if protocol == Protocol::Tcp {
        let connected = net.reach_from(Origin::Overlay, target.ip(), Some(target.port())).await;
        facts.connect_error = Some(connected.err().map(|error| reason(&error)).unwrap_or_default());
    }
    facts
}

fn node_name(desired: &HostNetwork, node: MeshAddress) -> String {
    let address: IpAddr = node.v4();
    let mut peers = desired.networks.get(&MESH_NETWORK).into_iter().flat_map(|network| network.remote.values());
    let host = peers.find(|peer| peer.addresses.contains(&address)).and_then(|peer| desired.hosts.get(&peer.node));
    host.map_or_else(|| address.to_string(), |host| host.name.clone())
}
