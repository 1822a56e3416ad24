//! Published ports on a bridge with the gateway mode `routed`: they are open at the container's own address, and take no port of the host.

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

use rcon_netplan::PublishedPort;
use rcon_types::Publication;

/// The address families that the container's gateway network routes without NAT.
#[derive(Debug, Clone, Copy, Default)]
pub struct RoutedFamilies {
    /// IPv4 is routed.
    pub ipv4: bool,
    /// IPv6 is routed.
    pub ipv6: bool,
}

/// A container's publications, by how they are reached.
#[derive(Debug, Default)]
pub struct Split {
    /// Those that need a port of the host.
    pub translated: Vec<Publication>,
    /// Those that do not.
    pub direct: BTreeSet<PublishedPort>,
    /// Whether a host address or port was requested that is not used.
    pub has_unused_binding: bool,
}

impl RoutedFamilies {
    /// Splits `publications`; `default_address` is that of those which name none. One on the loopback is always translated: it is meant for
    /// this host only, and the container's address is open to every neighbour.
    pub fn split(self, publications: &[Publication], default_address: Option<IpAddr>) -> Split {
        let mut split = Split::default();
        for publication in publications {
            let all = || vec![Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()];
            let addresses = publication.address.or(default_address).map_or_else(all, |address| vec![address]);
            let is_direct = |address: &IpAddr| !address.is_loopback() && if address.is_ipv4() { self.ipv4 } else { self.ipv6 };
            let (direct, translated): (Vec<IpAddr>, Vec<IpAddr>) = addresses.into_iter().partition(is_direct);
            if direct.is_empty() {
                split.translated.push(publication.clone());
                continue;
            }
            let has_address = direct.iter().any(|address| !address.is_unspecified());
            split.has_unused_binding |= has_address || (publication.host.is_some() && translated.is_empty());
            split.translated.extend(translated.into_iter().map(|address| Publication { address: Some(address), ..publication.clone() }));
            split.direct.extend(direct.into_iter().map(|address| PublishedPort {
                protocol: publication.container.protocol,
                address: Some(if address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() }),
                port: 0,
                container_port: publication.container.port,
                own_number: 0,
                firewalled: true,
            }));
        }
        split
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_routed_families_go_without_a_host_port() {
        for (flag, default, (ipv4, ipv6), expected) in [
            ("8080:80", None, (false, false), "[None] [] false"),
            ("8080:80", None, (false, true), "[Some(0.0.0.0)] [::] false"),
            ("8080:80", None, (true, true), "[] [0.0.0.0, ::] true"),
            ("80", None, (true, true), "[] [0.0.0.0, ::] false"),
            ("192.0.2.1::80", None, (true, true), "[] [0.0.0.0] true"),
            ("127.0.0.1:8080:80", None, (true, true), "[Some(127.0.0.1)] [] false"),
            ("8080:80", Some(Ipv4Addr::LOCALHOST.into()), (true, true), "[None] [] false"),
        ] {
            let split = RoutedFamilies { ipv4, ipv6 }.split(&Publication::from_flag(flag).unwrap(), default);
            let translated: Vec<_> = split.translated.iter().map(|publication| publication.address).collect();
            let direct: Vec<_> = split.direct.iter().filter_map(|port| port.address).collect();
            assert_eq!(format!("{translated:?} {direct:?} {}", split.has_unused_binding), expected, "{flag}");
        }
    }
}
