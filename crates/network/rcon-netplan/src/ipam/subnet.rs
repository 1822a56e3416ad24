//! Which subnet a new network gets, and whether it may have the one it asks for.

use std::net::Ipv4Addr;

use ipnet::{IpNet, Ipv4Net};

use super::{IpamError, Pool};

/// Addresses that somebody has on this host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Taken {
    /// Which.
    pub prefix: IpNet,
    /// Whose, in words that follow on "which is", e.g. ``the network `backend` ``.
    pub by: String,
}

/// Docker's pools for networks of one host: 172.17 to 172.31 as /16, then 192.168 in /20.
fn pools() -> impl Iterator<Item = IpNet> {
    let large = (17..=31).map(|second| Ipv4Net::new_assert(Ipv4Addr::new(172, second, 0, 0), 16));
    let small = (0..16).map(|part| Ipv4Net::new_assert(Ipv4Addr::new(192, 168, part * 16, 0), 20));
    large.chain(small).map(IpNet::V4)
}

/// Whether two prefixes share an address.
#[must_use]
pub fn overlap(one: &IpNet, other: &IpNet) -> bool {
    one.contains(&other.network()) || other.contains(&one.network())
}

/// The first of the pools that nobody has any part of.
///
/// # Errors
/// When there is none.
pub fn choose(taken: &[Taken]) -> Result<Pool, IpamError> {
    let free = pools().find(|pool| !taken.iter().any(|taken| overlap(pool, &taken.prefix)));
    Pool::new(free.ok_or(IpamError::NoSubnet)?)
}

/// Whether a network may have these subnets.
///
/// # Errors
/// When one of them makes no sense, or overlaps with another or with what is taken.
pub fn check(pools: &[Pool], taken: &[Taken]) -> Result<(), IpamError> {
    for (position, pool) in pools.iter().enumerate() {
        pool.check()?;
        let address = pool.prefix.addr();
        let link_local = matches!(pool.prefix, IpNet::V6(v6) if v6.addr().is_unicast_link_local());
        if address.is_loopback() || address.is_multicast() || address.is_unspecified() || link_local {
            return Err(IpamError::NotForHosts(pool.prefix));
        }
        let own = pools[..position].iter().map(|other| (other.prefix, "another subnet of this network"));
        let others = taken.iter().map(|taken| (taken.prefix, taken.by.as_str()));
        if let Some((other, by)) = own.chain(others).find(|(other, _)| overlap(&pool.prefix, other)) {
            return Err(IpamError::Overlaps { prefix: pool.prefix, other, by: by.to_owned() });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn taken(prefixes: &[&str]) -> Vec<Taken> {
        prefixes.iter().map(|text| Taken { prefix: text.parse().unwrap(), by: "a route".into() }).collect()
    }

    #[test]
    fn subnets_come_out_of_dockers_pools_and_avoid_what_the_host_routes() {
        let chosen = |prefixes: &[&str]| choose(&taken(prefixes)).map(|pool| pool.prefix.to_string());
        assert_eq!(chosen(&[]).unwrap(), "172.17.0.0/16");
        assert_eq!(chosen(&["172.17.0.0/16", "172.18.3.0/24", "10.0.0.0/8"]).unwrap(), "172.19.0.0/16");
        assert_eq!(chosen(&["172.16.0.0/12"]).unwrap(), "192.168.0.0/20");
        assert_eq!(chosen(&["172.16.0.0/12", "192.168.1.0/24"]).unwrap(), "192.168.16.0/20");
        assert_eq!(chosen(&["172.16.0.0/12", "192.168.0.0/16"]), Err(IpamError::NoSubnet));
    }

    #[test]
    fn a_subnet_that_overlaps_is_refused_with_the_reason() {
        let pool = |text: &str| Pool::new(text.parse().unwrap()).unwrap();
        let refusal = check(&[pool("10.1.0.0/16")], &taken(&["10.1.2.0/24"])).unwrap_err().to_string();
        assert_eq!(refusal, "subnet 10.1.0.0/16 overlaps with 10.1.2.0/24, which is a route");
        assert!(check(&[pool("10.1.0.0/16"), pool("10.1.2.0/24")], &[]).is_err());
        assert!(check(&[pool("10.1.0.0/16"), pool("fd00::/64")], &taken(&["10.2.0.0/16"])).is_ok());
        for never in ["127.0.0.0/8", "224.0.0.0/8", "fe80::/64", "0.0.0.0/8"] {
            assert!(matches!(check(&[pool(never)], &[]), Err(IpamError::NotForHosts(_))), "{never}");
        }
    }
}
