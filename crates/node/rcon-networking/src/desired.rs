//! What this host's network should be: a pure function of its assignments, of its own networks and of the endpoints its containers hold.
//!
//! Nothing here trusts the other side of the wire: a part of the assignments that makes no sense is left out and reported, and the
//! rest stands.

mod cache;
mod mesh;
mod routes;
#[cfg(test)]
mod service_tests;
mod vips;

use std::{collections::BTreeMap, net::SocketAddr};

use ipnet::IpNet;
use rcon_netplan::{
    EncryptedBackend, HostNetwork, LocalEndpoint, NodeSettings, OverlayNetwork, OverlaySubnet, PublishedPort, RemoteEndpoint, RemoteHost,
};
use rcon_proto::{
    convert::{self, Malformed},
    relays,
    services::INGRESS_NETWORK,
    v1,
};
use rcon_types::{ClusterId, ContainerId, EndpointId, Mtu, NetworkId, NodeId, Vni};

pub use self::{cache::DesiredCache, routes::RouteBackends};
use crate::{
    attachments::{Attached, ContainerNetworks, Lease, Table},
    changes::overlay_id,
    local::{Driver, LocalTable},
    ports::MeshRequest,
};

/// The host's network, and what of the assignments could not be understood.
#[derive(Debug, Default)]
pub struct Desired {
    /// What the kernel should be.
    pub network: HostNetwork,
    /// Names of networks or nodes, with what is wrong with them.
    pub malformed: Vec<(String, Malformed)>,
    /// The host's ports that the routing mesh needs. They lead nowhere until [`Desired::grant`].
    pub mesh_requests: Vec<MeshRequest>,
    /// All routes of the cluster, for the proxy. Empty unless this is an ingress node.
    pub routes: Vec<RouteBackends>,
}

impl Desired {
    /// Publishes the ports of the routing mesh that could be reserved.
    pub fn grant(&mut self, granted: &[PublishedPort]) {
        let granted: BTreeMap<_, _> = granted.iter().map(|port| ((port.protocol, port.port), port)).collect();
        for port in self.network.mesh.iter_mut().flat_map(|mesh| &mut mesh.ports) {
            port.host = granted.get(&(port.protocol, port.port)).copied().cloned();
        }
    }
}

/// Computes the host's network.
#[must_use]
pub fn desired(set: &v1::Assignments, attachments: &Table, locals: &LocalTable, backend: EncryptedBackend) -> Desired {
    complete(HostNetwork::default(), attachments, Sources { set, attachments, locals, backend })
}

/// What the host's network is computed from.
#[derive(Clone, Copy)]
struct Sources<'a> {
    set: &'a v1::Assignments,
    attachments: &'a Table,
    locals: &'a LocalTable,
    backend: EncryptedBackend,
}

/// Takes the networks, askers and VIPs of `kept` as they are, and computes the rest. `affected` has all containers on the networks that `kept` lacks.
fn complete(kept: HostNetwork, affected: &Table, Sources { set, attachments, locals, backend }: Sources<'_>) -> Desired {
    let HostNetwork { networks, bridges, macvlans, plugged, askers, vips, .. } = kept;
    let mut out =
        Desired { network: HostNetwork { networks, bridges, macvlans, plugged, askers, vips, ..Default::default() }, ..Default::default() };
    add_cluster(&mut out, set, affected, backend);
    let host = &mut out.network;
    for (id, network) in locals {
        match network.driver {
            Driver::Bridge => _ = host.bridges.entry(*id).or_insert_with(|| network.bridge(affected)),
            Driver::Macvlan => _ = host.macvlans.entry(*id).or_insert_with(|| network.macvlan(affected)),
            Driver::Cni | Driver::Plugin => _ = host.plugged.entry(*id).or_insert_with(|| network.local(affected)),
        }
    }
    for (container, held) in affected {
        add_container(host, *container, held);
    }
    let publishing = attachments.iter().filter(|(_, held)| !held.ports.is_empty());
    host.ports = publishing.map(|(container, held)| (*container, held.ports.clone())).collect();
    vips::add(&mut out, set);
    mesh::add(&mut out, set);
    mark_managed_paths(&mut out.network, set);
    out
}

/// Marks the hosts, those of the routing mesh too, whose WireGuard endpoints `rcond peer-paths` sets.
fn mark_managed_paths(network: &mut HostNetwork, set: &v1::Assignments) {
    let Some(own) = &set.node else { return };
    for peer in set.peers.iter().chain(&set.mesh_peers).filter(|peer| relays::is_managed(own, peer)) {
        if let Some(host) = NodeId::from_slice(&peer.node_id).ok().and_then(|id| network.hosts.get_mut(&id)) {
            host.managed_path = true;
        }
    }
}

/// The part that the cluster wants.
fn add_cluster(out: &mut Desired, set: &v1::Assignments, attachments: &Table, backend: EncryptedBackend) {
    let Some(node) = &set.node else { return };
    let Ok(own) = convert::id(" node", &node.id) else { return };
    match settings(set, node, backend) {
        Ok(settings) => out.network.node = settings,
        Err(error) => out.malformed.push(("this node".to_owned(), error)),
    }
    let mut hosts = Vec::with_capacity(set.peers.len());
    for peer in &set.peers {
        match remote_host(peer) {
            Ok((id, host)) if id != own => hosts.push((id, host)),
            Ok(_) => {}
            Err(error) => out.malformed.push((peer.hostname.clone(), error)),
        }
    }
    // The assignments are sorted, so collecting a map takes linear time, unlike inserting each entry.
    out.network.hosts = hosts.into_iter().collect();
    let held = held(attachments);
    for assignment in &set.networks {
        if overlay_id(assignment).is_some_and(|id| out.network.networks.contains_key(&id)) {
            continue;
        }
        let name = || assignment.network.as_ref().and_then(|n| n.spec.as_ref()).map(|s| s.name.clone()).unwrap_or_default();
        match network(assignment, own, &held, &out.network.hosts) {
            Ok((id, network)) => {
                out.network.networks.insert(id, network);
            }
            Err(error) => out.malformed.push((name(), error)),
        }
    }
}

/// Who holds which endpoint on this host.
type Held<'a> = BTreeMap<EndpointId, (ContainerId, &'a Attached)>;

fn held(attachments: &Table) -> Held<'_> {
    let each = attachments.iter().flat_map(|(container, networks)| networks.attached.iter().map(|attached| (*container, attached)));
    each.map(|(container, attached)| (attached.endpoint_id, (container, attached))).collect()
}

fn settings(set: &v1::Assignments, node: &v1::Node, backend: EncryptedBackend) -> Result<NodeSettings, Malformed> {
    let defaults = NodeSettings::default();
    let description = node.description.clone().unwrap_or_default();
    let cluster = set.cluster.clone().unwrap_or_default();
    let port = |wire: u32, default: u16| u16::try_from(wire).ok().filter(|port| *port != 0).unwrap_or(default);
    let pool = match &cluster.vtep_pool {
        Some(pool) => match convert::prefix("vtep_pool", pool)? {
            IpNet::V4(pool) => pool,
            IpNet::V6(_) => return Err(Malformed { field: "vtep_pool", why: "it is not an IPv4 address".to_owned() }),
        },
        None => defaults.vtep_pool,
    };
    let closed_relay_port =
        |manager: &v1::ManagerAddress| u16::try_from(cluster.relay_port).ok().filter(|port| *port != 0 && !manager.serves_routes);
    Ok(NodeSettings {
        cluster: ClusterId::from_slice(&cluster.id).ok(),
        epoch: set.epoch,
        data_address: convert::ip("local_address", &description.local_address)?.or(convert::ip("data_address", &description.data_address)?),
        data_port: port(cluster.data_path_port, defaults.data_port),
        encrypted_port: port(cluster.encrypted_port, defaults.encrypted_port),
        control_port: description.control_address.parse::<SocketAddr>().ok().map(|address| address.port()),
        managers: set.managers.iter().flat_map(|manager| control_ports(manager, closed_relay_port(manager))).collect(),
        relay_port: set.managers.iter().find(|manager| manager.node_id == node.id).and_then(closed_relay_port),
        vtep: convert::ipv4("vtep_address", &node.vtep_address)?,
        vtep_pool: pool,
        backend,
    })
}

/// The IP addresses of a manager's control port, each also with `relay_port`. Another port number is a router's or a proxy's, which may
/// serve containers too.
fn control_ports(manager: &v1::ManagerAddress, relay_port: Option<u16>) -> Vec<SocketAddr> {
    let port = manager.address.parse::<rcon_rpc::Address>().ok().map(|preferred| preferred.port());
    let own = manager.addresses().filter_map(|address| address.parse::<SocketAddr>().ok()).filter(|address| Some(address.port()) == port);
    own.flat_map(|address| port.into_iter().chain(relay_port).map(move |port| SocketAddr::new(address.ip(), port))).collect()
}

fn remote_host(peer: &v1::Peer) -> Result<(NodeId, RemoteHost), Malformed> {
    let key = match peer.wireguard_public_key.len() {
        0 => None,
        _ => Some(
            <[u8; 32]>::try_from(&peer.wireguard_public_key[..])
                .map_err(|_| Malformed { field: "wireguard_public_key", why: "a key has 32 bytes".to_owned() })?,
        ),
    };
    let host = RemoteHost {
        name: peer.hostname.clone(),
        data_address: convert::ip("data_address", &peer.data_address)?,
        vtep: convert::ipv4("vtep_address", &peer.vtep_address)?,
        wireguard_public_key: key,
        managed_path: false,
    };
    Ok((convert::id("node_id", &peer.node_id)?, host))
}

fn network(
    assignment: &v1::NetworkAssignment,
    own: NodeId,
    held: &Held<'_>,
    hosts: &BTreeMap<NodeId, RemoteHost>,
) -> Result<(NetworkId, OverlayNetwork), Malformed> {
    let missing = |field| Malformed { field, why: "it is missing".to_owned() };
    let wire = assignment.network.as_ref().ok_or_else(|| missing("network"))?;
    let spec = wire.spec.as_ref().ok_or_else(|| missing("spec"))?;
    let mut network = OverlayNetwork {
        name: spec.name.clone(),
        vni: Vni::new(wire.vni).ok_or(Malformed { field: "vni", why: "it has more than 24 bits".to_owned() })?,
        encrypted: spec.encrypted,
        internal: spec.internal,
        isolated: wire.id[..] == INGRESS_NETWORK.to_bytes(),
        mtu: Mtu(assignment.mtu),
        subnets: wire.subnets.iter().map(|subnet| overlay_subnet(subnet, spec.internal)).collect::<Result<_, _>>()?,
        local: BTreeMap::new(),
        remote: BTreeMap::new(),
    };
    let mut remote = Vec::with_capacity(assignment.endpoints.len());
    for endpoint in &assignment.endpoints {
        let id: EndpointId = convert::id("endpoint", &endpoint.id)?;
        let node: NodeId = convert::id("node_id", &endpoint.node_id)?;
        let addresses = [convert::ip("ipv4", &endpoint.ipv4)?, convert::ip("ipv6", &endpoint.ipv6)?].into_iter().flatten().collect();
        let mac = convert::mac("mac", &endpoint.mac)?;
        if node != own {
            // A host that is not known yet comes with a later set; its frames have nowhere to go until then.
            if hosts.contains_key(&node) {
                remote.push((id, RemoteEndpoint { node, addresses, mac }));
            }
        } else if let Some((container, attached)) = held.get(&id) {
            let interface = attached.interface_name();
            network.local.insert(id, LocalEndpoint { container: *container, interface, addresses, mac, default_route: false });
        }
    }
    network.remote = remote.into_iter().collect();
    Ok((convert::id("network", &wire.id)?, network))
}

fn overlay_subnet(wire: &v1::Subnet, internal: bool) -> Result<OverlaySubnet, Malformed> {
    let prefix = wire.prefix.as_ref().ok_or(Malformed { field: "prefix", why: "it is missing".to_owned() })?;
    let gateway = if internal { None } else { convert::ip("gateway", &wire.gateway)? };
    Ok(OverlaySubnet { prefix: convert::prefix("prefix", prefix)?, gateway })
}

/// Notes whether a container asks our name server, and gives it its default route. That leads into the first of its networks, in the order of
/// joining, that has a way out.
fn add_container(host: &mut HostNetwork, container: ContainerId, held: &ContainerNetworks) {
    let default = held.attached.iter().find_map(|attached| way_out(host, attached));
    host.askers.remove(&container);
    for attached in &held.attached {
        let Some(endpoint) = host.endpoint_on_mut(attached.network_id, attached.endpoint_id) else { continue };
        endpoint.default_route = default == Some(attached.endpoint_id);
        host.askers.extend(held.asks.then_some(container));
    }
}

/// The endpoint, where its network has a way out.
fn way_out(host: &HostNetwork, attached: &Attached) -> Option<EndpointId> {
    let overlay = host.networks.get(&attached.network_id).filter(|network| network.has_egress()).map(|network| &network.local);
    let bridge = host.bridges.get(&attached.network_id).filter(|bridge| bridge.has_egress()).map(|bridge| &bridge.local);
    let macvlan = host.macvlans.get(&attached.network_id).filter(|macvlan| macvlan.has_egress()).map(|macvlan| &macvlan.local);
    let leads_out = |lease: &Lease| lease.plugged.iter().any(|plugged| plugged.gateway.is_some());
    let plugged = host.plugged.get(&attached.network_id).filter(|_| attached.lease.as_ref().is_some_and(leads_out));
    overlay.or(bridge).or(macvlan).or(plugged)?.contains_key(&attached.endpoint_id).then_some(attached.endpoint_id)
}

/// A lease without a container that holds it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Unheld {
    /// The lease.
    pub endpoint: EndpointId,
    /// Whose it was.
    pub container: ContainerId,
}

/// Leases of this node that no container holds.
#[must_use]
pub fn unheld(set: &v1::Assignments, attachments: &Table) -> Vec<Unheld> {
    let Some(node) = &set.node else { return Vec::new() };
    let held = held(attachments);
    let own = set.networks.iter().flat_map(|network| &network.endpoints).filter(|endpoint| endpoint.node_id == node.id);
    let leases = own.filter_map(|lease| {
        let endpoint = EndpointId::from_slice(&lease.id).ok().filter(|endpoint| !held.contains_key(endpoint))?;
        Some(Unheld { endpoint, container: lease.container_id.parse().ok()? })
    });
    leases.collect()
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use rcon_proto::Bytes;
    use rcon_types::MacAddr;

    use super::*;
    use crate::attachments::Requested;

    const OWN: [u8; 16] = [1; 16];
    const OTHER: [u8; 16] = [2; 16];

    fn endpoint(id: u8, node: [u8; 16], last: u8) -> v1::Endpoint {
        let ip = Ipv4Addr::new(10, 0, 0, last);
        v1::Endpoint {
            id: Bytes::copy_from_slice(&[id; 16]),
            node_id: Bytes::copy_from_slice(&node),
            ipv4: Bytes::copy_from_slice(&ip.octets()),
            mac: Bytes::copy_from_slice(&MacAddr::for_ipv4(ip).0),
            container_id: ContainerId::from_bytes([5; 32]).to_string(),
            ..Default::default()
        }
    }

    fn set(internal: bool) -> v1::Assignments {
        let prefix: IpNet = "10.0.0.0/24".parse().unwrap();
        let subnet = v1::Subnet { prefix: Some(convert::prefix_to_wire(prefix)), gateway: vec![10, 0, 0, 1].into(), ..Default::default() };
        let spec = v1::NetworkSpec { name: "backend".into(), encrypted: true, internal, ..Default::default() };
        let network = v1::Network { id: vec![9; 16].into(), spec: Some(spec), vni: 4096, subnets: vec![subnet], ..Default::default() };
        v1::Assignments {
            node: Some(v1::Node { id: OWN.to_vec().into(), vtep_address: vec![100, 96, 0, 1].into(), ..Default::default() }),
            peers: vec![
                v1::Peer { node_id: OWN.to_vec().into(), ..Default::default() },
                v1::Peer {
                    node_id: OTHER.to_vec().into(),
                    hostname: "h2".into(),
                    data_address: vec![192, 0, 2, 2].into(),
                    ..Default::default()
                },
            ],
            networks: vec![v1::NetworkAssignment {
                network: Some(network),
                endpoints: vec![endpoint(1, OWN, 2), endpoint(2, OTHER, 3), endpoint(3, [7; 16], 4)],
                mtu: 1370,
            }],
            ..Default::default()
        }
    }

    fn table() -> Table {
        let request = Requested { network: "backend".into(), ..Requested::default() };
        let attached = Attached {
            network_id: NetworkId::from_bytes([9; 16]),
            network_name: "backend".into(),
            endpoint_id: EndpointId::from_bytes([1; 16]),
            interface: 0,
            interface_prefix: None,
            request,
            lease: None,
        };
        let networks = ContainerNetworks {
            name: "web".parse().unwrap(),
            attached: vec![attached],
            names: Default::default(),
            asks: true,
            ports: Vec::new(),
            shared: false,
            policy: None,
        };
        Table::from([(ContainerId::from_bytes([5; 32]), networks.into())])
    }

    #[test]
    fn endpoints_are_local_remote_or_not_known_yet() {
        let desired = desired(&set(false), &table(), &LocalTable::new(), EncryptedBackend::Userspace);
        assert!(desired.malformed.is_empty(), "{:?}", desired.malformed);
        let network = &desired.network.networks[&NetworkId::from_bytes([9; 16])];
        assert_eq!(network.local.len(), 1);
        assert!(network.local[&EndpointId::from_bytes([1; 16])].default_route);
        assert_eq!(network.remote.keys().copied().collect::<Vec<_>>(), [EndpointId::from_bytes([2; 16])]);
        assert_eq!(desired.network.hosts.len(), 1);
    }

    #[test]
    fn an_internal_network_has_no_gateway_and_gives_no_default_route() {
        let desired = desired(&set(true), &table(), &LocalTable::new(), EncryptedBackend::Userspace);
        let network = &desired.network.networks[&NetworkId::from_bytes([9; 16])];
        assert!(network.subnets[0].gateway.is_none());
        assert!(!network.local[&EndpointId::from_bytes([1; 16])].default_route);
    }

    #[test]
    fn a_lease_without_a_container_is_unheld() {
        assert!(unheld(&set(false), &table()).is_empty());
        let lease = Unheld { endpoint: EndpointId::from_bytes([1; 16]), container: ContainerId::from_bytes([5; 32]) };
        assert_eq!(unheld(&set(false), &Table::new()), [lease]);
    }

    #[test]
    fn one_network_that_makes_no_sense_does_not_spoil_the_rest() {
        let mut set = set(false);
        let mut bad = set.networks[0].clone();
        bad.network.as_mut().unwrap().vni = 1 << 24;
        bad.network.as_mut().unwrap().id = vec![8; 16].into();
        set.networks.push(bad);
        let desired = desired(&set, &table(), &LocalTable::new(), EncryptedBackend::Userspace);
        assert_eq!(desired.malformed.len(), 1);
        assert_eq!(desired.network.networks.len(), 1);
    }
}
