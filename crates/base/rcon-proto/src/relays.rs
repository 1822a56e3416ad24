//! The rules for relays that managers, nodes and clients share: the port, who can be a relay, and which pairs of nodes use them.

use crate::v1;

/// The UDP and TCP port of relays, unless the cluster sets another.
pub const DEFAULT_RELAY_PORT: u16 = 51821;
/// The most relays of a cluster: a node keeps a connection to each.
pub const MAX_RELAYS: usize = 8;

/// The port of a cluster's relays. Where an overlay already has the default, it is the next one that none has.
#[must_use]
pub fn port(cluster: &v1::Cluster) -> u32 {
    let is_free = |port: &u32| ![cluster.data_path_port, cluster.encrypted_port].contains(port);
    match cluster.relay_port {
        0 => (u32::from(DEFAULT_RELAY_PORT)..=u32::from(u16::MAX)).find(is_free).unwrap_or_default(),
        port => port,
    }
}

/// The relay port if every manager keeps it open, so that a host can join there before any node needs relays; else 0.
#[must_use]
pub const fn managers_port(cluster: &v1::Cluster) -> u32 {
    if cluster.shares_relay_port { cluster.relay_port } else { 0 }
}

/// The port on which the node that has these assignments runs `rcond peer-relay`: as a relay, or as a manager ([`managers_port`]).
#[must_use]
pub fn open_port(set: &v1::Assignments) -> Option<u16> {
    served_port(set).or_else(|| control_port(set))
}

/// The relay port, if the node that has these assignments accepts control connections there.
#[must_use]
pub fn control_port(set: &v1::Assignments) -> Option<u16> {
    let (node, cluster) = set.node.as_ref().zip(set.cluster.as_ref())?;
    u16::try_from(cluster.relay_port).ok().filter(|port| *port != 0 && node.role() == v1::Role::Manager)
}

/// The port on which the node that has these assignments is a relay now.
#[must_use]
pub fn served_port(set: &v1::Assignments) -> Option<u16> {
    let (node, relays) = set.node.as_ref().zip(set.relays.as_ref())?;
    u16::try_from(relays.port).ok().filter(|_| relays.nodes.iter().any(|relay| relay.node_id == node.id))
}

/// Whether the direct path between a node and its peer cannot be relied on, so that `rcond peer-paths` chooses their path. Both ends come
/// to the same result.
#[must_use]
pub fn is_managed(own: &v1::Node, peer: &v1::Peer) -> bool {
    own.id != peer.node_id && (own.needs_relay() || peer.needs_relay)
}

impl v1::Node {
    /// Whether it has reported that it is behind NAT.
    #[must_use]
    pub fn is_behind_nat(&self) -> bool {
        self.description.as_ref().is_some_and(|described| described.behind_nat)
    }

    /// Whether it has reported that it needs relays.
    #[must_use]
    pub fn needs_relay(&self) -> bool {
        self.description.as_ref().is_some_and(|described| described.needs_relay)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn managers_keep_a_port_open_that_the_operator_has_set() {
        let open = |role: v1::Role, shares_relay_port, relay_port| {
            let relay_port = managers_port(&v1::Cluster { shares_relay_port, relay_port, ..Default::default() });
            let node = Some(v1::Node { role: role.into(), ..Default::default() });
            open_port(&v1::Assignments { node, cluster: Some(v1::ClusterView { relay_port, ..Default::default() }), ..Default::default() })
        };
        assert_eq!(open(v1::Role::Manager, true, 443), Some(443));
        assert_eq!([open(v1::Role::Worker, true, 443), open(v1::Role::Manager, false, 443), open(v1::Role::Manager, true, 0)], [None; 3]);
    }

    #[test]
    fn the_default_port_gives_way_to_the_ports_of_overlays() {
        let of = |data_path_port, encrypted_port, relay_port| {
            port(&v1::Cluster { data_path_port, encrypted_port, relay_port, ..Default::default() })
        };
        assert_eq!([of(4789, 51820, 0), of(4789, 51821, 0), of(51822, 51821, 0), of(4789, 51821, 443)], [51821, 51822, 51823, 443]);
    }

    #[test]
    fn a_pair_is_managed_if_one_of_them_needs_relays() {
        let managed = |own_needs, needs_relay| {
            let description = Some(v1::NodeDescription { needs_relay: own_needs, ..Default::default() });
            let own = v1::Node { id: vec![1; 16].into(), description, ..Default::default() };
            is_managed(&own, &v1::Peer { node_id: vec![2; 16].into(), needs_relay, ..Default::default() })
        };
        assert!(managed(true, false) && managed(false, true));
        assert!(!managed(false, false));
    }
}
