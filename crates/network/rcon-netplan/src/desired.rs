//! What the cluster and this host's users want of its network: the value that the agent makes out of its assignments, its own networks
//! and its containers.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::Arc,
};

use ipnet::{IpNet, Ipv4Net};
use rcon_types::{ClusterId, ContainerId, EndpointId, MacAddr, Mtu, NetworkId, NodeId, Vni};

use crate::{
    balancer::{Pools, keep_positions},
    bridge::BridgeNetwork,
    constants::{DEFAULT_DATA_PORT, DEFAULT_ENCRYPTED_PORT},
    macvlan::MacvlanNetwork,
    mesh::Mesh,
    policy::Policies,
    published::PublishedPort,
};

/// Everything this host should have of networks.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct HostNetwork {
    /// What holds for the host as a whole.
    pub node: NodeSettings,
    /// Networks on which this host has an endpoint.
    pub networks: BTreeMap<NetworkId, OverlayNetwork>,
    /// Every other node that a remote endpoint names.
    pub hosts: BTreeMap<NodeId, RemoteHost>,
    /// Networks that live here alone; they stay while nobody is on them.
    pub bridges: BTreeMap<NetworkId, BridgeNetwork>,
    /// Networks on the wire of an interface of the host.
    pub macvlans: BTreeMap<NetworkId, MacvlanNetwork>,
    /// Networks that somebody else's plugins make, and who is on them: the host and the containers' interfaces there are not ours to touch.
    pub plugged: BTreeMap<NetworkId, BTreeMap<EndpointId, LocalEndpoint>>,
    /// Containers that ask our name server though no overlay has them.
    pub askers: BTreeSet<ContainerId>,
    /// Ports of this host that lead to containers.
    pub ports: BTreeMap<ContainerId, Vec<PublishedPort>>,
    /// Whether it takes encrypted packets though it has no encrypted network: one is about to come, or has just gone.
    pub listens: bool,
    /// The VIPs of each overlay, for all containers on it.
    pub vips: BTreeMap<NetworkId, Arc<Pools>>,
    /// The routing mesh, while a service publishes a port. Its overlay is in `networks`, under [`MESH_NETWORK`](crate::MESH_NETWORK).
    pub mesh: Option<Mesh>,
    /// The allow lists of containers on overlays.
    pub policies: Policies,
}

/// What holds for the host as a whole.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeSettings {
    /// The cluster that it is part of.
    pub cluster: Option<ClusterId>,
    /// That cluster's life.
    pub epoch: u64,
    /// Where other nodes send overlay packets; an address of this host. Without it plain networks reach no other host.
    pub data_address: Option<IpAddr>,
    /// UDP port of plain overlays.
    pub data_port: u16,
    /// UDP port of encrypted overlays.
    pub encrypted_port: u16,
    /// TCP port where this node serves the cluster; containers are kept from it, on all addresses of the host.
    pub control_port: Option<u16>,
    /// Where the managers do so; containers are kept from these, too.
    pub managers: BTreeSet<SocketAddr>,
    /// The relay port, if it leads to this node's control port and to no route; containers are kept from it as well.
    pub relay_port: Option<u16>,
    /// This node's address inside the tunnels. Without it encrypted networks reach no other host.
    pub vtep: Option<Ipv4Addr>,
    /// The pool that all tunnel addresses come from.
    pub vtep_pool: Ipv4Net,
    /// Who encrypts.
    pub backend: EncryptedBackend,
}

/// Who encrypts on this host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum EncryptedBackend {
    /// The kernel's WireGuard device with a VXLAN device on it.
    Kernel,
    /// `rcond tunnel`, which serves a TAP for each network.
    #[default]
    Userspace,
}

/// One overlay network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OverlayNetwork {
    /// Its name, for messages only.
    pub name: String,
    /// Its number on the wire.
    pub vni: Vni,
    /// Whether its frames may only travel sealed.
    pub encrypted: bool,
    /// Whether it has no gateway and no way out.
    pub internal: bool,
    /// Whether its containers reach only the gateway, and not each other, as on the ingress network.
    pub isolated: bool,
    /// Of containers, ports and bridge.
    pub mtu: Mtu,
    /// At most one of each family.
    pub subnets: Vec<OverlaySubnet>,
    /// Endpoints on this host.
    pub local: BTreeMap<EndpointId, LocalEndpoint>,
    /// Endpoints on other hosts.
    pub remote: BTreeMap<EndpointId, RemoteEndpoint>,
}

/// A prefix of a network.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OverlaySubnet {
    /// The prefix.
    pub prefix: IpNet,
    /// The address that is on every host's bridge; absent on internal networks.
    pub gateway: Option<IpAddr>,
}

/// An attachment of a container of this host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocalEndpoint {
    /// Whose; its namespace is the file of this name below `<run-dir>/netns/`.
    pub container: ContainerId,
    /// The name inside the container, e.g. `eth0`.
    pub interface: String,
    /// Its addresses; each lies in a subnet of the network.
    pub addresses: Vec<IpAddr>,
    /// Its Ethernet address.
    pub mac: MacAddr,
    /// Whether the container's default route leads here.
    pub default_route: bool,
}

/// An attachment of a container of another host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoteEndpoint {
    /// The host it lives on; a key of [`HostNetwork::hosts`].
    pub node: NodeId,
    /// Its addresses.
    pub addresses: Vec<IpAddr>,
    /// Its Ethernet address.
    pub mac: MacAddr,
}

/// Another node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoteHost {
    /// Its name, for messages only.
    pub name: String,
    /// Where it takes overlay packets; absent while unknown.
    pub data_address: Option<IpAddr>,
    /// Its address inside the tunnels; absent while unknown.
    pub vtep: Option<Ipv4Addr>,
    /// Its X25519 public key; absent while unknown.
    pub wireguard_public_key: Option<[u8; 32]>,
    /// Whether `rcond peer-paths` sets its WireGuard endpoint, because the path to it may need a relay.
    pub managed_path: bool,
}

impl Default for NodeSettings {
    fn default() -> Self {
        Self {
            cluster: None,
            epoch: 0,
            data_address: None,
            data_port: DEFAULT_DATA_PORT,
            encrypted_port: DEFAULT_ENCRYPTED_PORT,
            control_port: None,
            relay_port: None,
            managers: BTreeSet::new(),
            vtep: None,
            vtep_pool: Ipv4Net::new_assert(Ipv4Addr::new(100, 96, 0, 0), 12),
            backend: EncryptedBackend::default(),
        }
    }
}

impl HostNetwork {
    /// The containers of this host that have an endpoint.
    #[must_use]
    pub fn containers(&self) -> BTreeSet<ContainerId> {
        self.endpoints().map(|(_, _, endpoint)| endpoint.container).collect()
    }

    /// All networks, of whichever kind.
    pub fn ids(&self) -> impl Iterator<Item = NetworkId> {
        self.networks.keys().chain(self.bridges.keys()).chain(self.macvlans.keys()).chain(self.plugged.keys()).copied()
    }

    /// All endpoints of this host, with their networks.
    pub fn endpoints(&self) -> impl Iterator<Item = (NetworkId, EndpointId, &LocalEndpoint)> {
        let overlays = self.networks.iter().map(|(id, network)| (id, &network.local));
        let bridges = self.bridges.iter().map(|(id, bridge)| (id, &bridge.local));
        let macvlans = self.macvlans.iter().map(|(id, macvlan)| (id, &macvlan.local));
        let all = overlays.chain(bridges).chain(macvlans).chain(&self.plugged);
        all.flat_map(|(network, local)| local.iter().map(move |(id, endpoint)| (*network, *id, endpoint)))
    }

    /// One endpoint of this host.
    pub fn endpoint_on_mut(&mut self, network: NetworkId, id: EndpointId) -> Option<&mut LocalEndpoint> {
        let overlay = self.networks.get_mut(&network).map(|overlay| &mut overlay.local);
        let bridge = self.bridges.get_mut(&network).map(|bridge| &mut bridge.local);
        let macvlan = self.macvlans.get_mut(&network).map(|macvlan| &mut macvlan.local);
        overlay.or(bridge).or(macvlan).or(self.plugged.get_mut(&network))?.get_mut(&id)
    }

    fn locals_mut(&mut self) -> impl Iterator<Item = &mut BTreeMap<EndpointId, LocalEndpoint>> {
        let overlays = self.networks.values_mut().map(|network| &mut network.local);
        let bridges = self.bridges.values_mut().map(|bridge| &mut bridge.local);
        let macvlans = self.macvlans.values_mut().map(|macvlan| &mut macvlan.local);
        overlays.chain(bridges).chain(macvlans).chain(self.plugged.values_mut())
    }

    /// Without the endpoints of containers that `keep` refuses.
    #[must_use]
    pub fn only_containers(mut self, keep: impl Fn(ContainerId) -> bool) -> Self {
        for local in self.locals_mut() {
            local.retain(|_, endpoint| keep(endpoint.container));
        }
        self.askers.retain(|container| keep(*container));
        self
    }

    /// Reorders the backends of each VIP to match `previous` where possible, which keeps the update of each container small.
    pub fn keep_backend_positions(&mut self, previous: &Self) {
        for (network, pools) in &mut self.vips {
            let Some(old_pools) = previous.vips.get(network).filter(|old| !Arc::ptr_eq(old, pools)) else { continue };
            for (vip, backends) in Arc::make_mut(pools) {
                if let Some(old) = old_pools.get(vip).filter(|old| *old != backends) {
                    *backends = keep_positions(old, backends);
                }
            }
            if pools == old_pools {
                // Comparing it for each container is then a comparison of pointers.
                *pools = Arc::clone(old_pools);
            }
        }
    }

    /// The ports of this host that lead to containers or into the routing mesh.
    pub fn published(&self) -> impl Iterator<Item = &PublishedPort> {
        let of_mesh = self.mesh.iter().flat_map(|mesh| &mesh.ports).filter_map(|port| port.host.as_ref());
        self.ports.values().flatten().chain(of_mesh).filter(|port| port.has_host_port())
    }

    /// Whether packets pass between the host and `rcon-overlay`.
    #[must_use]
    pub fn needs_link(&self) -> bool {
        self.mesh.is_some() || self.networks.values().any(OverlayNetwork::has_egress)
    }

    /// Whether any network of this host is encrypted.
    #[must_use]
    pub fn has_encrypted(&self) -> bool {
        self.networks.values().any(|network| network.encrypted)
    }

    /// The addresses of nodes that share a plain network with this one: the only ones whose plain VXLAN is taken.
    #[must_use]
    pub fn plain_senders(&self) -> BTreeSet<IpAddr> {
        let plain = self.networks.values().filter(|network| !network.encrypted);
        plain.flat_map(OverlayNetwork::remote_nodes).filter_map(|node| self.hosts.get(&node)?.data_address).collect()
    }
}

impl OverlayNetwork {
    /// Whether both differ in nothing but their endpoints.
    #[must_use]
    pub fn has_settings_of(&self, other: &Self) -> bool {
        let Self { name, vni, encrypted, internal, isolated, mtu, subnets, local: _, remote: _ } = self;
        (name, vni, encrypted, internal) == (&other.name, &other.vni, &other.encrypted, &other.internal)
            && (isolated, mtu, subnets) == (&other.isolated, &other.mtu, &other.subnets)
    }

    /// The other nodes that have an endpoint here.
    #[must_use]
    pub fn remote_nodes(&self) -> BTreeSet<NodeId> {
        self.remote.values().map(|endpoint| endpoint.node).collect()
    }

    /// The length of the prefix that `address` lies in.
    #[must_use]
    pub fn prefix_length(&self, address: IpAddr) -> Option<u8> {
        self.subnets.iter().find(|subnet| subnet.prefix.contains(&address)).map(|subnet| subnet.prefix.prefix_len())
    }

    /// Whether containers can leave the network here.
    #[must_use]
    pub fn has_egress(&self) -> bool {
        !self.internal && self.subnets.iter().any(|subnet| subnet.gateway.is_some())
    }

    /// Whether there is an IPv6 prefix.
    #[must_use]
    pub fn has_ipv6(&self) -> bool {
        self.subnets.iter().any(|subnet| subnet.prefix.addr().is_ipv6())
    }
}
