//! Policy routing in `rcon-overlay` that lets containers reach all of 100.64.0.0/10.
//!
//! The routing mesh, the ingress network and the tunnel addresses have subnets in that range (RFC 6598), where Tailscale, NetBird and
//! carriers also put machines. What containers send there is routed by a table that has only the link to the host. That table is
//! consulted before the `local` one, so it also applies to the node's own addresses. Rules select by input interface, so the reverse path
//! filter agrees with them and stays strict. With the rule for the mesh's replies, `ip rule` shows:
//!
//! ```text
//! 100:   not from all fwmark 0 lookup 100
//! 110:   from all iif lo goto 130              (and the other exceptions)
//! 120:   from all to 100.64.0.0/10 lookup 101
//! 130:   from all lookup local
//! 32766: from all lookup main
//! ```

use std::{
    collections::BTreeSet,
    fmt,
    net::{IpAddr, Ipv4Addr},
};

use ipnet::{IpNet, Ipv4Net};

use crate::{
    desired::HostNetwork,
    link_address::LinkAddresses,
    mesh::{MESH_VNI, SUBNET_V4},
    names::{self, OVERLAY_LINK, WIREGUARD},
};

/// The routing table whose only route leads to the host.
pub const TABLE: u8 = 101;
/// The priority of [`EgressPolicy::Exception`].
pub const EXCEPTION_PRIORITY: u32 = 110;
/// The priority of [`EgressPolicy::Destination`].
pub const DESTINATION_PRIORITY: u32 = 120;
/// The priority of [`EgressPolicy::LocalLast`].
pub const LOCAL_PRIORITY: u32 = 130;
/// The shared address space of RFC 6598.
const SHARED_SPACE: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(100, 64, 0, 0), 10);

/// A rule or route. They are added in ascending order and deleted in descending order, so an exception outlasts what it is excepted from.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum EgressPolicy {
    /// The rule for the `local` table has [`LOCAL_PRIORITY`] in place of 0.
    LocalLast,
    /// The default route of [`TABLE`], through this address on the link.
    Route(Ipv4Addr),
    /// Packets that are routed as if there were no [`TABLE`].
    Exception {
        /// Their input interface; `lo` for those of the namespace itself.
        input: String,
        /// Their destination.
        destination: Ipv4Net,
    },
    /// Other packets to this prefix are routed by [`TABLE`].
    Destination(Ipv4Net),
}

/// The policy for a host that has the link; empty while none of rcon's own subnets is routed in the namespace.
pub(crate) fn policy(desired: &HostNetwork, link: &LinkAddresses, has_wireguard: bool) -> BTreeSet<EgressPolicy> {
    let has_mesh = desired.mesh.is_some();
    if !has_mesh && !has_wireguard && !desired.networks.values().any(|network| network.isolated) {
        return BTreeSet::new();
    }
    let pool = Some(desired.node.vtep_pool.trunc()).filter(|pool| has_wireguard && !SHARED_SPACE.contains(pool));
    let destinations: Vec<Ipv4Net> = pool.into_iter().chain([SHARED_SPACE]).collect();
    let mut policy = BTreeSet::from([EgressPolicy::LocalLast, EgressPolicy::Route(link.host_v4.addr())]);
    policy.extend(destinations.iter().copied().map(EgressPolicy::Destination));

    let exception = |input: &str, destination| EgressPolicy::Exception { input: input.to_owned(), destination };
    policy.insert(exception("lo", Ipv4Net::default()));
    policy.extend(has_wireguard.then(|| exception(WIREGUARD, Ipv4Net::default())));
    let mut inside: Vec<Ipv4Net> = has_mesh.then_some(SUBNET_V4).into_iter().collect();
    for network in desired.networks.values().filter(|network| network.has_egress()) {
        for subnet in &network.subnets {
            let (IpNet::V4(prefix), Some(IpAddr::V4(gateway))) = (subnet.prefix.trunc(), subnet.gateway) else { continue };
            if destinations.iter().any(|destination| destination.contains(&prefix) || prefix.contains(destination)) {
                // ARP answers only for an address that is routed as local.
                policy.insert(exception(&names::bridge(network.vni), gateway.into()));
                inside.push(prefix);
            }
        }
    }
    for input in [OVERLAY_LINK.to_owned()].into_iter().chain(has_mesh.then(|| names::bridge(MESH_VNI))) {
        policy.extend(inside.iter().map(|prefix| exception(&input, *prefix)));
    }
    policy
}

impl fmt::Display for EgressPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LocalLast => write!(f, "rule {LOCAL_PRIORITY} lookup local"),
            Self::Route(gateway) => write!(f, "route default via {gateway} dev {OVERLAY_LINK} table {TABLE}"),
            Self::Exception { input, destination } => {
                write!(f, "rule {EXCEPTION_PRIORITY} to {destination} iif {input} goto {LOCAL_PRIORITY}")
            }
            Self::Destination(prefix) => write!(f, "rule {DESTINATION_PRIORITY} to {prefix} lookup {TABLE}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kernel_wireguard_keeps_its_pool_to_itself_wherever_that_is() {
        let mut desired = HostNetwork::default();
        assert!(policy(&desired, &LinkAddresses::candidate(0), false).is_empty());
        desired.node.vtep_pool = "172.30.0.0/16".parse().unwrap();
        let lines: Vec<String> = policy(&desired, &LinkAddresses::candidate(0), true).iter().map(ToString::to_string).collect();
        assert_eq!(
            lines,
            [
                "rule 130 lookup local",
                "route default via 169.254.213.1 dev rcl0 table 101",
                "rule 110 to 0.0.0.0/0 iif lo goto 130",
                "rule 110 to 0.0.0.0/0 iif rcw0 goto 130",
                "rule 120 to 100.64.0.0/10 lookup 101",
                "rule 120 to 172.30.0.0/16 lookup 101",
            ]
        );
    }
}
