//! Networks that the last container of this host has left stay in the kernel for a while, without anybody on them.
//!
//! Containers often come back at once. Taking a network down and making it anew costs a tenth of a second each, for which the next
//! container would wait.

use std::{collections::BTreeMap, time::Duration};

use rcon_netplan::{HostNetwork, MESH_NETWORK, OverlayNetwork};
use rcon_types::NetworkId;
use tokio::time::Instant;

use crate::limits;

/// What this host had of networks at the latest pass.
#[derive(Debug, Default)]
pub struct Lingering {
    networks: BTreeMap<NetworkId, Empty>,
}

#[derive(Debug)]
struct Empty {
    network: OverlayNetwork,
    /// Since when nobody here is on it.
    left: Option<Instant>,
}

impl Lingering {
    /// Adds to `wanted` the networks that were left a moment ago and are in nobody's way; how long the first of them has still to stay.
    pub fn add_to(&mut self, wanted: &mut HostNetwork, now: Instant) -> Option<Duration> {
        for (id, network) in wanted.networks.iter().filter(|(id, _)| **id != MESH_NETWORK) {
            if self.networks.get(id).is_some_and(|known| known.left.is_none() && known.network.has_settings_of(network)) {
                continue;
            }
            let network = OverlayNetwork { local: BTreeMap::new(), remote: BTreeMap::new(), ..network.clone() };
            self.networks.insert(*id, Empty { network, left: None });
        }
        let mut first = None;
        self.networks.retain(|id, empty| {
            if wanted.networks.contains_key(id) {
                return true;
            }
            let stayed = now.saturating_duration_since(*empty.left.get_or_insert(now));
            let left = limits::NETWORK_IDLE.saturating_sub(stayed);
            let stays = !left.is_zero() && !wanted.networks.values().any(|other| collide(other, &empty.network));
            if stays {
                first = Some(first.map_or(left, |first: Duration| first.min(left)));
            }
            stays
        });
        let lingering = self.networks.iter().filter(|(_, empty)| empty.left.is_some());
        wanted.networks.extend(lingering.map(|(id, empty)| (*id, empty.network.clone())));
        first
    }
}

/// Whether two networks cannot be on one host: a number or an address that was given back is soon somebody else's.
fn collide(one: &OverlayNetwork, other: &OverlayNetwork) -> bool {
    let overlap = |prefix: ipnet::IpNet| {
        one.subnets.iter().any(|subnet| subnet.prefix.contains(&prefix.network()) || prefix.contains(&subnet.prefix.network()))
    };
    one.vni == other.vni || other.subnets.iter().any(|subnet| overlap(subnet.prefix))
}

#[cfg(test)]
mod tests {
    use rcon_netplan::OverlaySubnet;
    use rcon_types::{Mtu, Vni};

    use super::*;

    fn network(vni: u32, prefix: &str) -> OverlayNetwork {
        OverlayNetwork {
            name: "backend".to_owned(),
            vni: Vni::new(vni).unwrap(),
            encrypted: true,
            internal: false,
            isolated: false,
            mtu: Mtu(1370),
            subnets: vec![OverlaySubnet { prefix: prefix.parse().unwrap(), gateway: None }],
            local: BTreeMap::new(),
            remote: BTreeMap::new(),
        }
    }

    fn host(networks: &[(u8, OverlayNetwork)]) -> HostNetwork {
        let networks = networks.iter().map(|(id, network)| (NetworkId::from_bytes([*id; 16]), network.clone())).collect();
        HostNetwork { networks, ..HostNetwork::default() }
    }

    fn ids(host: &HostNetwork) -> Vec<u8> {
        host.networks.keys().map(|id| id.to_bytes()[0]).collect()
    }

    #[test]
    fn a_network_that_was_left_stays_for_a_while_and_then_goes() {
        let (mut lingering, begin) = (Lingering::default(), Instant::now());
        assert_eq!(lingering.add_to(&mut host(&[(1, network(4096, "10.0.0.0/24"))]), begin), None);
        let at = |after: Duration, lingering: &mut Lingering| {
            let mut wanted = HostNetwork::default();
            let first = lingering.add_to(&mut wanted, begin + after);
            (ids(&wanted), first)
        };
        let hour = Duration::from_secs(3600);
        assert_eq!(at(hour, &mut lingering), (vec![1], Some(limits::NETWORK_IDLE)), "it counts from when it was left");
        let second = Duration::from_secs(1);
        assert_eq!(at(hour + second, &mut lingering), (vec![1], Some(limits::NETWORK_IDLE - second)));
        assert_eq!(at(hour + limits::NETWORK_IDLE, &mut lingering), (vec![], None));
    }

    #[test]
    fn a_network_that_comes_back_is_as_it_is_wanted() {
        let (mut lingering, now) = (Lingering::default(), Instant::now());
        lingering.add_to(&mut host(&[(1, network(4096, "10.0.0.0/24"))]), now);
        lingering.add_to(&mut HostNetwork::default(), now);
        let mut again = host(&[(1, OverlayNetwork { mtu: Mtu(1200), ..network(4096, "10.0.0.0/24") })]);
        assert_eq!(lingering.add_to(&mut again, now), None);
        assert_eq!(again.networks.values().next().unwrap().mtu, Mtu(1200));
    }

    #[test]
    fn what_was_given_to_another_network_is_let_go_at_once() {
        for newer in [network(4096, "10.9.0.0/24"), network(4097, "10.0.0.0/16"), network(4097, "10.0.0.128/25")] {
            let (mut lingering, now) = (Lingering::default(), Instant::now());
            lingering.add_to(&mut host(&[(1, network(4096, "10.0.0.0/24"))]), now);
            let mut wanted = host(&[(2, newer)]);
            lingering.add_to(&mut wanted, now);
            assert_eq!(ids(&wanted), [2]);
        }
    }
}
