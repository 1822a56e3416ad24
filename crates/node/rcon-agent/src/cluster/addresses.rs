//! A node's addresses, from the flags of `swarm init`, `join` and `restore` and from the host's routes.

use std::net::{IpAddr, SocketAddr, UdpSocket};

use rcon_rpc::Address;
use rcon_types::{Failure, FailureKind};
use tokio::{net::lookup_host, time::timeout};

use crate::{
    cluster::settings::NodeSettings,
    limits,
    session::address::{self, AddressError, CONTROL_PORT, Interfaces},
};

/// `IFA_F_TEMPORARY` of `linux/if_addr.h`: a privacy address (RFC 8981), which is replaced within a day.
const TEMPORARY: u32 = 0x01;

/// The flags as they were typed; empty where one is not given.
#[derive(Debug, Clone, Copy, Default)]
pub struct AddressFlags<'a> {
    /// `--advertise-addr`.
    pub advertise: &'a str,
    /// `--listen-addr`.
    pub listen: &'a str,
    /// `--data-path-addr`.
    pub data_path: &'a str,
}

/// The addresses of this host, which is about to join `managers`, or to make a cluster if there are none.
pub async fn choose(flags: AddressFlags<'_>, managers: &[String]) -> Result<NodeSettings, Failure> {
    let interfaces = address::interfaces()
        .map_err(|e| Failure::new(FailureKind::Internal, e.to_string()).during("could not list the host's interfaces"))?;
    let source = |to| source_address(to, &interfaces);
    let mut to_manager = None;
    for manager in managers.iter().filter_map(|manager| manager.parse::<Address>().ok()) {
        // A name that does not resolve is reported by the join itself.
        let Ok(Ok(found)) = timeout(limits::MANAGER_ATTEMPT, lookup_host((manager.host(), manager.port()))).await else { continue };
        // IPv4 first, as `swarm init` chooses on a host that has both.
        to_manager = found.filter_map(|manager| source(manager.ip())).min_by_key(IpAddr::is_ipv6);
        if to_manager.is_some() {
            break;
        }
    }
    decide(flags, &interfaces, to_manager, source)
}

/// What the user should know about these addresses.
pub fn warnings(settings: &NodeSettings) -> Vec<String> {
    let (advertised, data) = (settings.advertised.ip(), settings.data_address);
    let loopback = [advertised, data].into_iter().find(IpAddr::is_loopback).map(|address| {
        format!(
            "{address} is a loopback address, which no other host can reach. For a cluster of several hosts, run \
             `rconctl swarm leave --force` and give another --advertise-addr"
        )
    });
    let nat = settings.local_address.map(|local| {
        format!("no interface has {data}, so it is assumed to be a public address that 1:1 NAT maps to {local}. Other hosts send container traffic there")
    });
    loopback.into_iter().chain(nat).collect()
}

/// `to_manager` is this host's address on its route to a manager, and `source` gives that for any destination.
fn decide(
    flags: AddressFlags<'_>,
    interfaces: &Interfaces,
    to_manager: Option<IpAddr>,
    source: impl Fn(IpAddr) -> Option<IpAddr>,
) -> Result<NodeSettings, Failure> {
    let refused = |error: AddressError| Failure::from_error(FailureKind::InvalidArgument, &error).hint(error.hint());
    let is_own = |address: IpAddr| address.is_loopback() || interfaces.values().flatten().any(|own| *own == address);
    let listens_on = match flags.listen {
        "" => None,
        text => address::advertised_via(text, interfaces, to_manager).ok(),
    };
    let mut advertised = match listens_on {
        // A host that listens on one address can be reached at no other.
        Some(listen) if flags.advertise.is_empty() => listen,
        _ => address::advertised_via(flags.advertise, interfaces, to_manager).map_err(refused)?,
    };
    let listen = match address::listening(flags.listen, advertised) {
        Ok(listen) => listen,
        Err(_) => address::advertised_via(flags.listen, interfaces, Some(advertised.ip())).map_err(refused).map(|found| {
            let has_port = flags.listen.contains(':');
            SocketAddr::new(found.ip(), if has_port { found.port() } else { advertised.port() })
        })?,
    };
    if flags.advertise.is_empty() {
        advertised.set_port(listen.port());
    }
    let data_address = match flags.data_path {
        "" => advertised.ip(),
        text => address::advertised_via(text, interfaces, Some(advertised.ip())).map_err(refused)?.ip(),
    };
    let mut local_address = None;
    if !is_own(data_address) {
        let candidates = [Some(listen.ip()), to_manager, source(data_address)].into_iter().flatten();
        let mut usable = candidates.filter(|local| is_own(*local) && !local.is_loopback() && local.is_ipv4() == data_address.is_ipv4());
        local_address = Some(usable.next().ok_or_else(|| {
            Failure::new(FailureKind::InvalidArgument, format!("this host does not have the address {data_address}, nor a route to it"))
                .hint("give an address of this host, or behind 1:1 NAT also --listen-addr with the private address")
        })?);
    }
    Ok(NodeSettings { advertised, listen, data_address, local_address, managers: Vec::new(), interface: None })
}

/// The lasting address of the interface through which the kernel would reach `to`. Connecting a UDP socket sends nothing.
fn source_address(to: IpAddr, interfaces: &Interfaces) -> Option<IpAddr> {
    let any = if to.is_ipv4() { IpAddr::from([0; 4]) } else { IpAddr::from([0; 16]) };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect((to, CONTROL_PORT)).ok()?;
    let source = socket.local_addr().ok()?.ip();
    let beside = interfaces.values().find(|addresses| addresses.contains(&source))?;
    let temporary = temporary_addresses(&std::fs::read_to_string("/proc/net/if_inet6").unwrap_or_default());
    let lasting = beside.iter().copied().find(|address| address.is_ipv6() && !temporary.contains(address));
    Some(lasting.filter(|_| temporary.contains(&source)).unwrap_or(source))
}

/// The privacy addresses in the kernel's table, whose columns are address, index, prefix length, scope, flags and name.
fn temporary_addresses(if_inet6: &str) -> Vec<IpAddr> {
    let temporary = |line: &str| {
        let mut columns = line.split_whitespace();
        let address = u128::from_str_radix(columns.next()?, 16).ok()?;
        (u32::from_str_radix(columns.nth(3)?, 16).ok()? & TEMPORARY != 0).then(|| IpAddr::from(address.to_be_bytes()))
    };
    if_inet6.lines().filter_map(temporary).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The advertised, listening, data and local address on a host with two networks, whose default route is on `eth0`.
    fn chosen([advertise, listen, data_path]: [&str; 3], to_manager: &str) -> Result<String, Failure> {
        let ip = |text: &str| text.parse::<IpAddr>().unwrap();
        let interfaces = Interfaces::from([
            ("eth0".into(), vec![ip("10.0.0.1"), ip("fd00::1")]),
            ("eth1".into(), vec![ip("192.168.0.1"), ip("fd01::1")]),
        ]);
        let source = |to: IpAddr| to.is_ipv4().then(|| ip("10.0.0.1"));
        let settings = decide(AddressFlags { advertise, listen, data_path }, &interfaces, to_manager.parse().ok(), source)?;
        let local = settings.local_address.map(|local| format!(" via {local}")).unwrap_or_default();
        Ok(format!("{} {} {}{local}", settings.advertised, settings.listen, settings.data_address))
    }

    #[test]
    fn flags_win_over_the_route_to_the_manager_which_settles_the_rest() {
        for (flags, to_manager, expected) in [
            (["", "", ""], "192.168.0.1", "192.168.0.1:2377 0.0.0.0:2377 192.168.0.1"),
            (["", "", ""], "fd00::1", "[fd00::1]:2377 [::]:2377 fd00::1"),
            (["eth1", "", ""], "fd00::1", "[fd01::1]:2377 [::]:2377 fd01::1"),
            (["eth1", "", "eth0"], "10.0.0.1", "192.168.0.1:2377 0.0.0.0:2377 10.0.0.1"),
            (["", "eth1:99", ""], "10.0.0.1", "192.168.0.1:99 192.168.0.1:99 192.168.0.1"),
            (["", "0.0.0.0:99", ""], "10.0.0.1", "10.0.0.1:99 0.0.0.0:99 10.0.0.1"),
            (["10.0.0.1:7", "eth0", ""], "", "10.0.0.1:7 10.0.0.1:7 10.0.0.1"),
            (["", "10.0.0.1", ""], "", "10.0.0.1:2377 10.0.0.1:2377 10.0.0.1"),
        ] {
            assert_eq!(chosen(flags, to_manager).unwrap(), expected, "{flags:?}");
        }
        assert!(chosen(["", "", ""], "").unwrap_err().message.contains("several addresses"));
        assert!(chosen(["eth0", "eth7", ""], "").unwrap_err().message.contains("`eth7`"));
    }

    #[test]
    fn an_address_that_no_interface_has_is_mapped_to_one_that_does() {
        for (flags, to_manager, expected) in [
            (["203.0.113.1", "", ""], "", "203.0.113.1:2377 0.0.0.0:2377 203.0.113.1 via 10.0.0.1"),
            (["203.0.113.1", "", ""], "192.168.0.1", "203.0.113.1:2377 0.0.0.0:2377 203.0.113.1 via 192.168.0.1"),
            (["203.0.113.1", "eth1", ""], "", "203.0.113.1:2377 192.168.0.1:2377 203.0.113.1 via 192.168.0.1"),
            (["203.0.113.1", "", "eth0"], "", "203.0.113.1:2377 0.0.0.0:2377 10.0.0.1"),
        ] {
            assert_eq!(chosen(flags, to_manager).unwrap(), expected, "{flags:?}");
        }
        assert!(chosen(["2001:db8::1", "", ""], "").unwrap_err().message.contains("nor a route"));
    }

    #[test]
    fn privacy_addresses_are_told_by_their_flag() {
        let table = "fd000000000000000000000000000001 02 40 00 80 eth0\nfd000000000000000000000000000009 02 40 00 01 eth0\nbroken\n";
        assert_eq!(temporary_addresses(table), ["fd00::9".parse::<IpAddr>().unwrap()]);
    }
}
