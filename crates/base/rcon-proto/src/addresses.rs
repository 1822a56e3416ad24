//! The address set of a node: every `HOST:PORT` at which its control port may be reached.
//!
//! Control connections and Raft dial these; WireGuard and relays use their hosts. An address is only a hint, as each connection checks
//! the node's key.

use crate::v1;

/// The most entries of `NodeDescription.other_addresses`, and of `Node.reached_addresses`.
pub const MAX_OTHER_ADDRESSES: usize = 4;

impl v1::Node {
    /// Its addresses, each once, the preferred one first: the operator's override, the advertised name and IP address, those at which it
    /// has been reached, and the other ones of its host.
    #[must_use]
    pub fn addresses(&self) -> Vec<&str> {
        let described = self.description.as_ref();
        let advertised = described.into_iter().flat_map(|described| [&described.advertised_name, &described.control_address]);
        // A manager may have moved since it joined Raft, so that address counts only if it advertises none.
        let joined = self.manager.as_ref().filter(|_| described.is_none_or(|described| described.control_address.is_empty()));
        let all = std::iter::once(&self.control_address_override)
            .chain(advertised)
            .chain(joined.map(|manager| &manager.address))
            .chain(&self.reached_addresses)
            .chain(described.into_iter().flat_map(|described| &described.other_addresses));
        let mut addresses = Vec::new();
        for address in all.map(String::as_str) {
            if !address.is_empty() && !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        addresses
    }

    /// Its addresses without the preferred one.
    #[must_use]
    pub fn other_addresses(&self) -> Vec<String> {
        self.addresses().into_iter().skip(1).map(str::to_owned).collect()
    }
}

impl v1::ManagerAddress {
    /// As [`v1::Node::addresses`].
    pub fn addresses(&self) -> impl Iterator<Item = &str> {
        std::iter::once(&self.address).chain(&self.other_addresses).map(String::as_str)
    }
}

impl v1::Peer {
    /// As [`v1::Node::addresses`].
    pub fn addresses(&self) -> impl Iterator<Item = &str> {
        std::iter::once(&self.control_address).chain(&self.other_addresses).map(String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_override_comes_first_and_displaces_no_address() {
        let mut node = v1::Node { manager: Some(v1::ManagerStatus { raft_id: 1, address: "joined:1".into() }), ..Default::default() };
        assert_eq!(node.addresses(), ["joined:1"]);
        node.description = Some(v1::NodeDescription {
            advertised_name: "name:1".into(),
            control_address: "10.0.0.1:1".into(),
            other_addresses: vec!["[fd00::1]:1".into()],
            ..Default::default()
        });
        node.reached_addresses = vec!["203.0.113.1:1".into(), "name:1".into()];
        node.control_address_override = "override:1".into();
        assert_eq!(node.addresses(), ["override:1", "name:1", "10.0.0.1:1", "203.0.113.1:1", "[fd00::1]:1"]);
    }
}
