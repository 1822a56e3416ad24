//! The routing mesh: every node accepts connections to a service's published ports and forwards them to one of its tasks.
//!
//! The mesh is an encrypted overlay whose only members are nodes. The host redirects a published port to the link to `rcon-overlay`. There
//! the first stage picks a local task or a node that has one; on that node the second stage picks a local task. Neither stage rewrites the
//! source address, so replies are routed back to the entry node by a conntrack mark ([`rules`]).

mod pools;
pub(crate) mod rules;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
};

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use rcon_types::{EndpointId, MacAddr, Mtu, NetworkId, NodeId, Protocol, Vni};

use crate::{
    desired::{OverlayNetwork, OverlaySubnet, RemoteEndpoint},
    published::PublishedPort,
};

/// The key of the mesh's overlay in [`HostNetwork::networks`](crate::HostNetwork::networks).
pub const MESH_NETWORK: NetworkId = NetworkId::from_bytes(*b"rcon-routingmesh");
/// Its VNI, below those that the cluster allocates.
pub const MESH_VNI: Vni = Vni::MESH;
/// The IPv4 addresses of nodes.
pub const SUBNET_V4: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(100, 112, 0, 0), 13);
/// Their IPv6 addresses, which end in the IPv4 address.
pub const SUBNET_V6: Ipv6Net = Ipv6Net::new_assert(Ipv6Addr::new(0xfd72, 0x636f, 0x6e00, 0x100, 0, 0, 0, 0), 64);
/// The routing table, and the priority of the policy rule, for packets with a mark.
pub const MARKED_TABLE: u8 = 100;
/// The next hop of all replies: the last host address of [`SUBNET_V4`]. The bridge replaces its MAC address with the entry node's.
pub(crate) const ANY_NODE: MeshAddress = MeshAddress(Ipv4Addr::new(100, 119, 255, 254));

/// This node's part of the routing mesh.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mesh {
    /// This node.
    pub address: MeshAddress,
    /// The published ports of all services, and the mesh ports of their routes.
    pub ports: Vec<MeshPort>,
    /// The TCP ports among them that belong to routes. They have no host port, and take only connections that a node itself has opened.
    pub route_ports: BTreeSet<u16>,
}

/// One published port of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MeshPort {
    /// The transport protocol.
    pub protocol: Protocol,
    /// The published port. It is unique in the cluster for its protocol, so nodes also use it between each other.
    pub port: u16,
    /// The host's port, once it is reserved. Without it this node only serves clients that entered at other nodes.
    pub host: Option<PublishedPort>,
    /// Whether the tasks have IPv6 addresses. If not, `rcond relay` takes IPv6 clients.
    pub ipv6: bool,
    /// Addresses of the local tasks that are serving.
    pub serving: Vec<SocketAddr>,
    /// Addresses of local tasks for clients that another node sends here while none is serving. That node's view may be older or newer.
    pub standby: Vec<SocketAddr>,
    /// The other nodes, each with its number of serving tasks.
    pub nodes: Vec<(MeshAddress, u32)>,
}

/// A node's address in the mesh.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MeshAddress(Ipv4Addr);

impl MeshAddress {
    /// The address with the same offset in [`SUBNET_V4`] as `vtep` has in `pool`; `None` if there is no such host address.
    #[must_use]
    pub fn of(vtep: Ipv4Addr, pool: Ipv4Net) -> Option<Self> {
        let offset = u32::from(vtep).checked_sub(pool.network().into()).filter(|offset| *offset > 0 && pool.contains(&vtep))?;
        let address = Self(u32::from(SUBNET_V4.network()).checked_add(offset)?.into());
        (address < ANY_NODE).then_some(address)
    }

    /// The IPv4 address.
    #[must_use]
    pub fn v4(self) -> IpAddr {
        self.0.into()
    }

    /// The IPv6 address.
    #[must_use]
    pub fn v6(self) -> IpAddr {
        Ipv6Addr::from(u128::from(SUBNET_V6.network()) | u128::from(self.mark())).into()
    }

    /// The MAC address of the node's bridge.
    #[must_use]
    pub const fn mac(self) -> MacAddr {
        MacAddr::for_ipv4(self.0)
    }

    /// The conntrack mark of connections that entered at this node. Never 0.
    #[must_use]
    pub const fn mark(self) -> u32 {
        self.0.to_bits()
    }

    /// The node that has `address`, if that is an IPv4 address of the mesh.
    #[must_use]
    pub fn from_v4(address: IpAddr) -> Option<Self> {
        match address {
            IpAddr::V4(address) if SUBNET_V4.contains(&address) => Some(Self(address)),
            _ => None,
        }
    }
}

impl Mesh {
    /// Whether the mesh carries IPv6. It does so only when needed, since the host must then forward IPv6.
    #[must_use]
    pub fn has_ipv6(&self) -> bool {
        self.ports.iter().any(|port| port.ipv6)
    }

    /// The overlay that connects this node to `peers`.
    #[must_use]
    pub fn network(&self, peers: &BTreeMap<NodeId, MeshAddress>, mtu: Mtu) -> OverlayNetwork {
        let has_ipv6 = self.has_ipv6();
        let endpoint = |(node, address): (&NodeId, &MeshAddress)| {
            let addresses = [address.v4()].into_iter().chain(has_ipv6.then(|| address.v6())).collect();
            (EndpointId::from_bytes(node.to_bytes()), RemoteEndpoint { node: *node, addresses, mac: address.mac() })
        };
        OverlayNetwork {
            name: "routing mesh".to_owned(),
            vni: MESH_VNI,
            encrypted: true,
            internal: true,
            isolated: false,
            mtu,
            subnets: self.prefixes().map(|prefix| OverlaySubnet { prefix, gateway: None }).collect(),
            local: BTreeMap::new(),
            remote: peers.iter().map(endpoint).collect(),
        }
    }

    /// The subnets that are in use.
    pub(crate) fn prefixes(&self) -> impl Iterator<Item = IpNet> + use<> {
        [IpNet::V4(SUBNET_V4)].into_iter().chain(self.has_ipv6().then_some(IpNet::V6(SUBNET_V6)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_has_the_offset_of_its_vtep_address() {
        let of = |vtep: &str| MeshAddress::of(vtep.parse().unwrap(), "100.96.0.0/12".parse().unwrap());
        let address = of("100.97.2.3").unwrap();
        assert_eq!(address.v4().to_string(), "100.113.2.3");
        assert_eq!(address.v6().to_string(), "fd72:636f:6e00:100::6471:203");
        assert_eq!(address.mac().to_string(), "02:42:64:71:02:03");
        assert!(of("100.103.255.253").is_some());
        for outside in ["100.96.0.0", "100.103.255.254", "100.104.0.1", "100.95.0.1", "200.0.0.1"] {
            assert_eq!(of(outside), None, "{outside}");
        }
    }
}
