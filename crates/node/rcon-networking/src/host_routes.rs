//! What the host's routing table says about MTUs, its own addresses and the subnets around it.
//!
//! Connecting a UDP socket looks a route up, with all policy rules, and sends nothing.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
};

use ipnet::IpNet;
use rcon_net::Surroundings;
use rcon_netplan::names;
use rustix::net::sockopt::{ip_mtu, ipv6_mtu};

/// Documentation addresses (RFC 5737, RFC 3849): only a default route leads there.
const REMOTE_V4: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 254);
const REMOTE_V6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0xffff, 0, 0, 0, 0, 1);
/// The port plays no part in the lookup.
const DISCARD_PORT: u16 = 9;
/// The most subnets that the managers take in a node's description.
const MAX_ROUTED_SUBNETS: usize = 64;

/// The MTU of the default route, of IPv4 if there is one.
#[must_use]
pub(crate) fn default_route_mtu() -> Option<u32> {
    let v4 = || ip_mtu(route_to((REMOTE_V4, DISCARD_PORT).into()).ok()?).ok();
    v4().or_else(|| ipv6_mtu(route_to((REMOTE_V6, DISCARD_PORT).into()).ok()?).ok())
}

/// Whether an address is one of this host's.
#[must_use]
pub(crate) fn is_local(address: SocketAddr) -> bool {
    route_to(address).and_then(|socket| socket.local_addr()).is_ok_and(|source| source.ip() == address.ip())
}

fn route_to(destination: SocketAddr) -> io::Result<UdpSocket> {
    let any: IpAddr = if destination.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(destination)?;
    Ok(socket)
}

/// The IPv4 subnets that an overlay should not hide from containers: the host's DNS servers, its links, then what is behind routers.
///
/// Routes to single addresses and to rcon's own interfaces come and go with containers, and are left out.
#[must_use]
pub fn routed_subnets(host: &Surroundings, dns_servers: &[SocketAddr]) -> Vec<IpNet> {
    let routes =
        host.routes.iter().chain(&host.beyond).filter(|(subnet, interface)| subnet.prefix_len() < 32 && !names::is_ours(interface));
    let all = dns_servers.iter().map(|server| IpNet::from(server.ip())).chain(routes.map(|(subnet, _)| *subnet));
    let mut subnets: Vec<IpNet> = Vec::new();
    for subnet in all.filter(|subnet| matches!(subnet.addr(), IpAddr::V4(v4) if !v4.is_loopback() && !v4.is_link_local())) {
        if subnets.len() < MAX_ROUTED_SUBNETS && !subnets.contains(&subnet) {
            subnets.push(subnet);
        }
    }
    subnets
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn routed_subnets_leave_out_what_changes_with_containers() {
        let routes = |list: &[(&str, &str)]| list.iter().map(|(subnet, via)| (subnet.parse().unwrap(), (*via).to_owned())).collect();
        let host = Surroundings {
            routes: routes(&[("10.0.0.0/24", "eth1"), ("172.17.0.0/16", "rcon0"), ("10.9.0.7/32", "veth1"), ("fd00::/16", "eth1")]),
            beyond: routes(&[("10.5.0.0/16", "tun0"), ("10.0.0.0/24", "tun0")]),
            ..Surroundings::default()
        };
        let servers = ["127.0.0.53:53", "10.0.1.2:53"].map(|server| server.parse().unwrap());
        let subnets: Vec<String> = routed_subnets(&host, &servers).iter().map(ToString::to_string).collect();
        assert_eq!(subnets, ["10.0.1.2/32", "10.0.0.0/24", "10.5.0.0/16"]);
    }
}
