//! A subnet of a network, and who may have which of its addresses.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use ipnet::IpNet;
use rcon_types::net::following;
use serde::{Deserialize, Serialize};

use super::error::{BY_CONTAINER, BY_GATEWAY, IpamError};

/// A subnet of a network, with what containers do not get.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pool {
    /// The subnet.
    pub prefix: IpNet,
    /// The host's address in it.
    pub gateway: IpAddr,
    /// The part that containers get addresses from without asking for one; absent: all of it.
    pub range: Option<IpNet>,
    /// Addresses of other machines, by name: nobody gets them.
    pub reserved: BTreeMap<String, IpAddr>,
}

impl Pool {
    /// A subnet whose first address is the gateway's.
    ///
    /// # Errors
    /// When it is too small.
    pub fn new(prefix: IpNet) -> Result<Self, IpamError> {
        let prefix = prefix.trunc();
        if prefix.prefix_len() + 2 > prefix.max_prefix_len() {
            return Err(IpamError::TooSmall(prefix));
        }
        let gateway = following(prefix.network()).ok_or(IpamError::TooSmall(prefix))?;
        Ok(Self { prefix, gateway, range: None, reserved: BTreeMap::new() })
    }

    /// Whether gateway, range and reserved addresses make sense together.
    ///
    /// # Errors
    /// With the first that does not.
    pub fn check(&self) -> Result<(), IpamError> {
        let outside = |what, address| IpamError::Outside { what, address, prefix: self.prefix };
        if !self.is_for_hosts(self.gateway) {
            return Err(outside("gateway", self.gateway));
        }
        if let Some(range) = self.range.filter(|range| !self.prefix.contains(range)) {
            return Err(outside("range", range.network()));
        }
        let mut seen = BTreeSet::from([self.gateway]);
        for address in self.reserved.values() {
            if !self.is_for_hosts(*address) {
                return Err(outside("reserved address", *address));
            }
            if !seen.insert(*address) {
                return Err(IpamError::ReservedTwice(*address));
            }
        }
        Ok(())
    }

    /// Neither the network's own address nor that of broadcasts.
    fn is_for_hosts(&self, address: IpAddr) -> bool {
        let broadcast = address.is_ipv4() && address == self.prefix.broadcast();
        self.prefix.contains(&address) && address != self.prefix.network() && !broadcast
    }

    /// Why a container cannot have this address, whoever has which.
    fn refuses(&self, address: IpAddr) -> Option<&'static str> {
        match () {
            () if !self.is_for_hosts(address) => Some("the network or broadcast address"),
            () if address == self.gateway => Some(BY_GATEWAY),
            () if self.reserved.values().any(|reserved| *reserved == address) => Some("reserved"),
            () => None,
        }
    }

    fn first_free(&self, in_use: &BTreeSet<IpAddr>) -> Option<IpAddr> {
        let range = self.range.unwrap_or(self.prefix);
        let all = std::iter::successors(Some(range.network()), |address| following(*address));
        all.take_while(|address| range.contains(address)).find(|address| !in_use.contains(address) && self.refuses(*address).is_none())
    }
}

/// An address of one family for a container: the one it asks for, or the lowest that is free, in the order of the subnets.
/// `None` where the network has no subnet of that family.
///
/// # Errors
/// When that one is not to be had, or none is left.
pub fn lease(pools: &[Pool], ipv6: bool, asked: Option<IpAddr>, in_use: &BTreeSet<IpAddr>) -> Result<Option<IpAddr>, IpamError> {
    let mut of_family = pools.iter().filter(|pool| pool.prefix.addr().is_ipv6() == ipv6).peekable();
    if let Some(address) = asked {
        let pool = of_family.find(|pool| pool.prefix.contains(&address)).ok_or(IpamError::InNoSubnet(address))?;
        let by = pool.refuses(address).or_else(|| in_use.contains(&address).then_some(BY_CONTAINER));
        return by.map_or(Ok(Some(address)), |by| Err(IpamError::InUse { address, by }));
    }
    if of_family.peek().is_none() {
        return Ok(None);
    }
    of_family.find_map(|pool| pool.first_free(in_use)).map(Some).ok_or(IpamError::Exhausted)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn pool(prefix: &str) -> Pool {
        Pool::new(prefix.parse().unwrap()).unwrap()
    }

    fn ip(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    #[test]
    fn the_lowest_free_address_is_given_and_nobody_gets_what_is_reserved() {
        let mut pool = pool("172.17.0.0/29");
        pool.reserved.insert("printer".into(), ip("172.17.0.3"));
        let mut in_use = BTreeSet::new();
        for expected in ["172.17.0.2", "172.17.0.4", "172.17.0.5", "172.17.0.6"] {
            let given = lease(std::slice::from_ref(&pool), false, None, &in_use).unwrap().unwrap();
            assert_eq!(given, ip(expected));
            in_use.insert(given);
        }
        assert_eq!(lease(std::slice::from_ref(&pool), false, None, &in_use), Err(IpamError::Exhausted));
        in_use.remove(&ip("172.17.0.4"));
        assert_eq!(lease(&[pool], false, None, &in_use), Ok(Some(ip("172.17.0.4"))));
    }

    #[test]
    fn an_address_that_is_asked_for_need_not_be_in_the_range_but_must_be_free() {
        let pool = Pool { range: Some("10.1.0.128/25".parse().unwrap()), ..pool("10.1.0.0/24") };
        let ask = |address: &str, in_use: &[&str]| {
            lease(std::slice::from_ref(&pool), false, Some(ip(address)), &in_use.iter().map(|a| ip(a)).collect())
        };
        assert_eq!(ask("10.1.0.9", &[]), Ok(Some(ip("10.1.0.9"))));
        assert_eq!(ask("10.1.0.9", &["10.1.0.9"]).unwrap_err().to_string(), "address 10.1.0.9 is in use by another container");
        assert_eq!(ask("10.1.0.1", &[]).unwrap_err().to_string(), "address 10.1.0.1 is in use by the gateway");
        assert_eq!(ask("10.1.0.255", &[]).unwrap_err().to_string(), "address 10.1.0.255 is the network or broadcast address");
        assert_eq!(ask("10.2.0.1", &[]), Err(IpamError::InNoSubnet(ip("10.2.0.1"))));
        assert_eq!(lease(std::slice::from_ref(&pool), false, None, &BTreeSet::new()), Ok(Some(ip("10.1.0.128"))));
        assert_eq!(lease(&[pool], true, None, &BTreeSet::new()), Ok(None), "a network without IPv6 gives none");
    }

    #[test]
    fn the_next_subnet_serves_when_the_first_is_full() {
        let pools = [pool("10.1.0.0/30"), pool("10.2.0.0/30")];
        let one = lease(&pools, false, None, &BTreeSet::new()).unwrap().unwrap();
        assert_eq!(lease(&pools, false, None, &BTreeSet::from([one])), Ok(Some(ip("10.2.0.2"))));
    }

    #[test]
    fn what_makes_no_sense_in_a_subnet_is_refused() {
        assert!(matches!(Pool::new("10.0.0.0/31".parse().unwrap()), Err(IpamError::TooSmall(_))));
        assert!(pool("10.0.0.0/30").check().is_ok());
        let bad = [
            Pool { gateway: ip("10.0.1.1"), ..pool("10.0.0.0/24") },
            Pool { gateway: ip("10.0.0.255"), ..pool("10.0.0.0/24") },
            Pool { range: Some("10.0.1.0/25".parse().unwrap()), ..pool("10.0.0.0/24") },
            Pool { reserved: [("a".into(), ip("10.0.0.1"))].into(), ..pool("10.0.0.0/24") },
        ];
        for pool in bad {
            assert!(pool.check().is_err(), "{pool:?}");
        }
    }

    proptest! {
        #[test]
        fn what_is_given_is_free_inside_and_nobody_elses(
            length in 24_u8..=30, range in prop::option::of(0_u8..=255), in_use in prop::collection::btree_set(0_u8..=255, 0..200),
        ) {
            let prefix: IpNet = IpNet::new_assert(ip("10.0.0.0"), length);
            let range = range.map(|last| IpNet::new_assert([10, 0, 0, last].into(), 30).trunc()).filter(|range| prefix.contains(range));
            let pool = Pool { range, ..Pool::new(prefix).unwrap() };
            let in_use: BTreeSet<IpAddr> = in_use.into_iter().map(|last| [10, 0, 0, last].into()).collect();
            let free = (0..=255_u8).map(|last| IpAddr::from([10, 0, 0, last])).find(|address| {
                range.unwrap_or(prefix).contains(address) && prefix.hosts().any(|host| host == *address)
                    && *address != pool.gateway && !in_use.contains(address)
            });
            prop_assert_eq!(lease(&[pool], false, None, &in_use), free.map(Some).ok_or(IpamError::Exhausted));
        }
    }
}
