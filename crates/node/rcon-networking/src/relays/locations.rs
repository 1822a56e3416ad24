//! From address sets to the IP addresses of relays and peers. Pure.

use std::{collections::BTreeMap, net::IpAddr};

use rcon_proto::{convert, v1};
use rcon_rpc::Address;
use rcon_types::NodeId;

/// What this node has found out about the addresses of others.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Locations {
    /// What each DNS name last resolved to.
    pub names: BTreeMap<String, Vec<IpAddr>>,
    /// Where each manager's control port was last reached.
    pub managers: BTreeMap<NodeId, Address>,
    /// Where each relay last answered.
    pub relays: BTreeMap<NodeId, IpAddr>,
}

impl Locations {
    /// The IP addresses of a relay. The first is the one to use.
    #[must_use]
    pub fn of_relay(&self, node: NodeId, relay: &v1::Relay) -> Vec<IpAddr> {
        let mut ips = self.ips(node, relay.control_addresses.iter().map(String::as_str));
        ips.extend(convert::ip("address", &relay.address).ok().flatten().filter(|ip| !ips.contains(ip)));
        let answered = ips.iter().position(|ip| self.relays.get(&node) == Some(ip));
        // A rotation, so that the addresses take turns while none works.
        ips.rotate_left(answered.unwrap_or(0));
        ips
    }

    /// The IP addresses of a peer, without its data address. One behind NAT has none: an early probe to its router would spoil hole
    /// punching.
    #[must_use]
    pub(crate) fn of_peer(&self, node: NodeId, peer: &v1::Peer) -> Vec<IpAddr> {
        let mut ips = self.ips(node, peer.addresses());
        ips.retain(|ip| !peer.behind_nat && convert::ip_bytes(*ip) != peer.data_address);
        ips
    }

    /// Whether a host with the addresses `own` knows that the peer's data address does not lead to it: the host lacks that family, or
    /// has reached the peer only at other addresses of that family.
    #[must_use]
    pub fn is_elsewhere(&self, node: NodeId, peer: &v1::Peer, own: &[IpAddr]) -> bool {
        let Ok(Some(data)) = convert::ip("data_address", &peer.data_address) else { return false };
        let has_family = |ips: &[IpAddr]| ips.iter().any(|ip| ip.is_ipv4() == data.is_ipv4());
        let reached = self.ips(node, std::iter::empty());
        !has_family(own) || (self.is_at_fallback(node, peer) && has_family(&reached) && !reached.contains(&data))
    }

    /// Whether the peer is a manager that was last reached at another address than its preferred one.
    #[must_use]
    pub fn is_at_fallback(&self, node: NodeId, peer: &v1::Peer) -> bool {
        self.managers.get(&node).is_some_and(|worked| peer.other_addresses.contains(&worked.to_string()))
    }

    fn ips<'a>(&self, node: NodeId, addresses: impl Iterator<Item = &'a str>) -> Vec<IpAddr> {
        let mut ips = Vec::new();
        for address in self.managers.get(&node).cloned().into_iter().chain(addresses.filter_map(|address| address.parse().ok())) {
            for ip in address.ip().iter().chain(self.names.get(address.host()).into_iter().flatten()) {
                if !ip.is_loopback() && !ips.contains(ip) {
                    ips.push(*ip);
                }
            }
        }
        ips
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId::from_bytes([1; 16]);

    fn ips(list: &str) -> Vec<IpAddr> {
        list.split(' ').map(|ip| ip.parse().unwrap()).collect()
    }

    #[test]
    fn a_relay_is_used_where_it_answered_for_as_long_as_its_set_has_that_address() {
        let relay = v1::Relay { address: vec![10, 0, 0, 1].into(), control_addresses: vec!["name:1".into()], ..Default::default() };
        let mut known = Locations::default();
        assert_eq!(known.of_relay(NODE, &relay), ips("10.0.0.1"));
        known.names.insert("name".into(), ips("203.0.113.1 fd00::1"));
        known.relays.insert(NODE, ips("fd00::1")[0]);
        assert_eq!(known.of_relay(NODE, &relay), ips("fd00::1 10.0.0.1 203.0.113.1"));
        known.names.insert("name".into(), ips("203.0.113.2"));
        assert_eq!(known.of_relay(NODE, &relay), ips("203.0.113.2 10.0.0.1"));
    }

    #[test]
    fn a_peer_is_elsewhere_in_a_missing_family_or_where_only_another_address_has_worked() {
        let other_addresses = vec!["203.0.113.1:1".into(), "[fd00::1]:1".into()];
        let peer = v1::Peer { data_address: vec![10, 0, 0, 1].into(), other_addresses, ..Default::default() };
        for (own, worked, expected) in [
            ("10.0.0.2", "10.0.0.1:1", false),
            ("10.0.0.2", "10.0.0.99:1", false),
            ("10.0.0.2 fd00::2", "[fd00::1]:1", false),
            ("fd00::2", "[fd00::1]:1", true),
            ("10.0.0.2", "203.0.113.1:1", true),
        ] {
            let known = Locations { managers: [(NODE, worked.parse().unwrap())].into(), ..Locations::default() };
            assert_eq!(known.is_elsewhere(NODE, &peer, &ips(own)), expected, "{own}, {worked}");
        }
    }
}
