//! Who may speak for whom: sets of the firewall whose elements come and go with each endpoint.
//!
//! A frame's Ethernet address is vouched for by the port it comes from, which is locked to its stations. What is left to check is that an IP
//! address is used by whoever has it, and that a host sends for its own containers alone. An address that nobody has is free to all: it may
//! move between containers, as a virtual one does, or lie behind one that routes.
//!
//! As for published ports, a change is a few elements, without an `nft` process.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::IpAddr,
};

use rcon_types::MacAddr;

use crate::{
    address::octets,
    constants::{GATEWAY_MAC, REPLICATION_MAC},
    firewall::{SENDERS_V4, SENDERS_V6},
    kernel::{LinkKind, NamespaceState},
    mesh::MeshAddress,
};

/// An element of one of the sets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Member {
    /// Somebody has this address: an endpoint, or the gateway.
    Taken(IpAddr),
    /// The endpoint with this Ethernet address has this IP address.
    Speaker(MacAddr, IpAddr),
    /// The host at this address has the endpoint with this Ethernet address.
    Resident(IpAddr, MacAddr),
    /// The host at this address shares a plain overlay with this one.
    Sender(IpAddr),
    /// Connections from this node of the routing mesh get its mark.
    NodeMark(MeshAddress),
    /// Replies with this node's mark are sent to its MAC address.
    NodeMac(MeshAddress),
}

/// The map from the MAC addresses of the routing mesh's nodes to their marks.
pub(crate) const NODE_MARKS: &str = "node_marks";
/// The inverse map.
pub(crate) const NODE_MACS: &str = "node_macs";

/// Elements of all sets of a table.
pub type Members = BTreeSet<Member>;

/// The names of the sets, which no other set's name begins with.
const SETS: [&str; 8] = ["taken_v4", "taken_v6", "speakers_v4", "speakers_v6", "residents_v4", "residents_v6", SENDERS_V4, SENDERS_V6];

/// Sets and chains of the table `bridge rcon`, entered by `speakers`. IPv6 addresses are compared as bytes: the target of an advertisement has no other name in older
/// versions of nft, and is looked up in the same sets. Tagged frames are nobody's: Linux takes a tag without a number for none at all, and
/// these rules could be passed by with it. No container is a router for others by its own word (RFC 4861 §4.2, §4.5).
pub const SPEAKERS: &str = "\tset taken_v4 {
\t\ttype ipv4_addr;
\t}
\tset taken_v6 {
\t\ttypeof @nh,64,128;
\t}
\tset speakers_v4 {
\t\ttype ether_addr . ipv4_addr;
\t}
\tset speakers_v6 {
\t\ttypeof ether saddr . @nh,64,128;
\t}
\tcounter impostors {
\t}
\tchain impostor {
\t\tcounter name impostors drop
\t}
\tchain speaker_v4 {
\t\tether saddr . ip saddr @speakers_v4 accept
\t\tip saddr @taken_v4 goto impostor
\t}
\tchain speaker_arp {
\t\tether saddr . arp saddr ip @speakers_v4 accept
\t\tarp saddr ip @taken_v4 goto impostor
\t}
\tchain speaker_v6 {
\t\ticmpv6 type { nd-router-advert, nd-redirect } goto impostor
\t\ticmpv6 type nd-neighbor-advert ether saddr . @th,64,128 != @speakers_v6 @th,64,128 @taken_v6 goto impostor
\t\tether saddr . @nh,64,128 @speakers_v6 accept
\t\t@nh,64,128 @taken_v6 goto impostor
\t}
\tchain speakers {
\t\tether type ip goto speaker_v4
\t\tether type { 8021q, 8021ad } goto impostor
\t\tmeta protocol { 8021q, 8021ad } goto impostor
\t\tmeta protocol vmap { arp : goto speaker_arp, ip6 : goto speaker_v6 }
\t}
";

/// Sets and a chain for a table `inet rcon` where VXLAN comes in: `residents` accepts what a host says for its own endpoints, and returns with
/// all else. The Ethernet source is behind the headers of UDP and VXLAN (RFC 7348 §5). Whether that endpoint is on the network in question, the
/// locked port of the VXLAN device checks.
pub const RESIDENTS: &str = "\tset residents_v4 {
\t\ttypeof ip saddr . @th,176,48;
\t}
\tset residents_v6 {
\t\ttypeof ip6 saddr . @th,176,48;
\t}
\tcounter impostors {
\t}
\tchain residents {
\t\tip saddr . @th,176,48 @residents_v4 accept
\t\tip6 saddr . @th,176,48 @residents_v6 accept
\t}
";

impl Member {
    /// The set that it belongs in.
    #[must_use]
    pub const fn set(&self) -> &'static str {
        match self {
            Self::Taken(IpAddr::V4(_)) => SETS[0],
            Self::Taken(IpAddr::V6(_)) => SETS[1],
            Self::Speaker(_, IpAddr::V4(_)) => SETS[2],
            Self::Speaker(_, IpAddr::V6(_)) => SETS[3],
            Self::Resident(IpAddr::V4(_), _) => SETS[4],
            Self::Resident(IpAddr::V6(_), _) => SETS[5],
            Self::Sender(IpAddr::V4(_)) => SETS[6],
            Self::Sender(IpAddr::V6(_)) => SETS[7],
            Self::NodeMark(_) => NODE_MARKS,
            Self::NodeMac(_) => NODE_MACS,
        }
    }

    /// In nft's language.
    #[must_use]
    pub fn element(&self) -> String {
        let plain = |address: &IpAddr| match address {
            IpAddr::V4(v4) => v4.to_string(),
            IpAddr::V6(v6) => format!("{:#x}", u128::from(*v6)),
        };
        match self {
            Self::Taken(address) => plain(address),
            Self::Sender(host) => host.to_string(),
            Self::NodeMark(node) => format!("{} : {:#010x}", node.mac(), node.mark()),
            Self::NodeMac(node) => format!("{:#010x} : {}", node.mark(), node.mac()),
            Self::Speaker(mac, address) => format!("{mac} . {}", plain(address)),
            Self::Resident(host, mac) => {
                let number = mac.0.iter().fold(0_u64, |number, byte| number << 8 | u64::from(*byte));
                format!("{host} . {number:#x}")
            }
        }
    }

    /// In the kernel's: the parts of a concatenation begin at multiples of 4 bytes.
    #[must_use]
    pub fn key(&self) -> Vec<u8> {
        let padded = |mac: &MacAddr| [&mac.0[..], &[0, 0]].concat();
        match self {
            Self::Taken(address) | Self::Sender(address) => octets(*address),
            Self::Speaker(mac, address) => [padded(mac), octets(*address)].concat(),
            Self::Resident(host, mac) => [octets(*host), padded(mac)].concat(),
            Self::NodeMark(node) => node.mac().0.to_vec(),
            Self::NodeMac(node) => node.mark().to_ne_bytes().to_vec(),
        }
    }

    /// The value that the key is mapped to, for an element of a map.
    #[must_use]
    pub fn data(&self) -> Option<Vec<u8>> {
        match self {
            Self::NodeMark(node) => Some(Self::NodeMac(*node).key()),
            Self::NodeMac(node) => Some(Self::NodeMark(*node).key()),
            _ => None,
        }
    }

    /// Whether a set has such elements.
    #[must_use]
    pub fn has_set(name: &str) -> bool {
        SETS.contains(&name) || [NODE_MARKS, NODE_MACS].contains(&name)
    }
}

/// Who has which address on the bridges of a namespace.
#[must_use]
pub fn speakers(state: &NamespaceState) -> Members {
    let known = state.links.values().flat_map(|link| &link.neighbours);
    let endpoints = known.flat_map(|(address, mac)| [Member::Taken(*address), Member::Speaker(*mac, *address)]);
    let bridges = state.links.values().filter(|link| link.mac == Some(GATEWAY_MAC));
    endpoints.chain(bridges.flat_map(|link| link.addresses.iter().map(|net| Member::Taken(net.addr())))).collect()
}

/// Which host has which endpoint of the VXLAN devices of a namespace, of those whose packets come in by the host or by WireGuard.
#[must_use]
pub fn residents(state: &NamespaceState, in_host: bool) -> Members {
    let of_kind = |kind: &LinkKind| matches!(kind, LinkKind::Vxlan { socket_in_host, .. } if *socket_in_host == in_host);
    let stations = state.links.values().filter(|link| of_kind(&link.kind)).flat_map(|link| &link.tunnel_stations);
    stations.filter(|(mac, _)| *mac != REPLICATION_MAC).map(|(mac, host)| Member::Resident(*host, *mac)).collect()
}

/// Elements by set, for whole tables.
#[must_use]
pub fn by_set(members: &Members) -> BTreeMap<&'static str, Vec<String>> {
    let mut sets: BTreeMap<&'static str, Vec<String>> = BTreeMap::new();
    members.iter().for_each(|member| sets.entry(member.set()).or_default().push(member.element()));
    sets
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Taken(address) | Self::Sender(address) => write!(f, "{address}"),
            Self::Speaker(mac, address) => write!(f, "{address}@{mac}"),
            Self::Resident(host, mac) => write!(f, "{mac}@{host}"),
            Self::NodeMark(node) | Self::NodeMac(node) => write!(f, "node {}", node.v4()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_element_is_the_same_in_both_languages() {
        let (mac, v4, v6) = ("02:42:0a:00:00:02".parse().unwrap(), "10.0.0.2".parse().unwrap(), "fd00::2".parse().unwrap());
        // As `nft --debug=netlink` shows them.
        for (member, set, element, key) in [
            (Member::Taken(v4), "taken_v4", "10.0.0.2", &[10, 0, 0, 2][..]),
            (Member::Taken(v6), "taken_v6", "0xfd000000000000000000000000000002", &[0xfd, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 2]),
            (Member::Speaker(mac, v4), "speakers_v4", "02:42:0a:00:00:02 . 10.0.0.2", &[2, 0x42, 10, 0, 0, 2, 0, 0, 10, 0, 0, 2]),
            (Member::Resident(v4, mac), "residents_v4", "10.0.0.2 . 0x2420a000002", &[10, 0, 0, 2, 2, 0x42, 10, 0, 0, 2, 0, 0]),
        ] {
            assert_eq!((member.set(), member.element().as_str(), member.key().as_slice()), (set, element, key));
        }
    }
}
