//! The host's own addresses at which a peer may reach WireGuard.

use std::{io, net::IpAddr};

use nix::{ifaddrs::getifaddrs, net::if_::InterfaceFlags};
use rcon_netplan::names;

use crate::raw::ip_of;

/// Name prefixes of the bridges that other container and VM managers create, with the same addresses on every host.
const HOST_LOCAL_BRIDGES: [&str; 6] = ["docker", "br-", "cni", "podman", "virbr", "lxdbr"];

/// The addresses of the interfaces that are up, sorted.
pub(crate) fn local_addresses() -> io::Result<Vec<IpAddr>> {
    let up = getifaddrs()?.filter(|found| found.flags.contains(InterfaceFlags::IFF_UP | InterfaceFlags::IFF_RUNNING));
    let mut addresses: Vec<IpAddr> = up
        .filter_map(|found| found.address.as_ref().and_then(ip_of).filter(|address| is_candidate(&found.interface_name, *address)))
        .collect();
    // A floating address leads to another host after its next move.
    let own = rcon_net::own_addresses()?;
    addresses.retain(|address| own.contains(address));
    addresses.sort_unstable();
    addresses.dedup();
    Ok(addresses)
}

fn is_candidate(interface: &str, address: IpAddr) -> bool {
    let is_link_local = match address {
        IpAddr::V4(v4) => v4.is_link_local(),
        IpAddr::V6(v6) => v6.is_unicast_link_local(),
    };
    let is_host_local = names::is_ours(interface) || HOST_LOCAL_BRIDGES.iter().any(|prefix| interface.starts_with(prefix));
    !address.is_loopback() && !is_link_local && !is_host_local
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_addresses_that_another_host_may_reach_are_candidates() {
        for (interface, address, expected) in [
            ("eth0", "192.168.1.5", true),
            ("eth0", "2001:db8::5", true),
            ("br0", "fd00::5", true),
            ("eth0", "fe80::5", false),
            ("eth0", "169.254.3.4", false),
            ("lo", "127.0.0.1", false),
            (names::DEFAULT_BRIDGE, "172.17.0.1", false),
            ("docker0", "172.17.0.1", false),
        ] {
            assert_eq!(is_candidate(interface, address.parse().unwrap()), expected, "{address} on {interface}");
        }
    }
}
