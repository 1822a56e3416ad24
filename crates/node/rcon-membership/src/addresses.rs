//! A node's addresses, from the flags of `swarm init`, `join` and `restore` and from the host's routes.

use std::net::{IpAddr, SocketAddr, UdpSocket};

use rcon_proto::{addresses::MAX_OTHER_ADDRESSES, convert, encryption::public_address};
use rcon_rpc::Address;
use rcon_session::{
    address::{self, AddressError, CONTROL_PORT, Interfaces},
    limits,
};
use rcon_types::{Failure, FailureKind};
use tokio::time::timeout;

use crate::settings::NodeSettings;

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
    let interfaces =
        own_interfaces().map_err(|e| Failure::new(FailureKind::Internal, e.to_string()).during("could not list the host's interfaces"))?;
    let source = |to| source_address(to, &interfaces);
    let mut to_manager = None;
    for manager in managers.iter().filter_map(|manager| manager.parse::<Address>().ok()) {
        // A name that does not resolve is reported by the join itself.
        let found = resolve(&manager).await;
        // IPv4 first, as `swarm init` chooses on a host that has both.
        to_manager = found.into_iter().filter_map(source).min_by_key(IpAddr::is_ipv6);
        if to_manager.is_some() {
            break;
        }
    }
    let name = flags.advertise.parse::<Address>().ok().filter(|name| is_name(name.host()) && !interfaces.contains_key(name.host()));
    let resolved = match &name {
        Some(name) => address_of_name(name, &resolve(name).await, &interfaces),
        None => None,
    };
    let advertise = resolved.as_deref().unwrap_or(flags.advertise);
    let mut settings = decide(AddressFlags { advertise, ..flags }, &interfaces, to_manager, source).map_err(|failure| match &name {
        Some(name) if resolved.is_none() => failure.hint(format!(
            "`{}` does not resolve as a DNS name either; give --advertise-addr an address, an interface or a name",
            name.host()
        )),
        _ => failure,
    })?;
    settings.name = name.map(|name| name.host().to_owned());
    let is_dual_stack = std::fs::read_to_string("/proc/sys/net/ipv6/bindv6only").is_ok_and(|only| only.trim() == "0");
    if flags.listen.is_empty() && is_dual_stack && interfaces.values().flatten().any(IpAddr::is_ipv6) {
        settings.listen.set_ip(IpAddr::from([0_u8; 16]));
    }
    Ok(settings)
}

/// The IP addresses of a host; none if its name does not resolve in time.
pub async fn resolve(host: &Address) -> Vec<IpAddr> {
    let found = timeout(limits::MANAGER_ATTEMPT, rcon_rpc::resolve(host)).await.ok().and_then(Result::ok);
    found.unwrap_or_default().iter().map(SocketAddr::ip).collect()
}

/// The host's interfaces, without the cluster's floating addresses.
pub fn own_interfaces() -> std::io::Result<Interfaces> {
    let (mut interfaces, own) = (address::interfaces()?, rcon_net::own_addresses()?);
    interfaces.values_mut().for_each(|addresses| addresses.retain(|address| own.contains(address)));
    interfaces.retain(|_, addresses| !addresses.is_empty());
    Ok(interfaces)
}

/// The host's interfaces, without floating and privacy addresses.
pub fn lasting_interfaces() -> std::io::Result<Interfaces> {
    let temporary = temporary_addresses(&std::fs::read_to_string("/proc/net/if_inet6").unwrap_or_default());
    let mut interfaces = own_interfaces()?;
    interfaces.values_mut().for_each(|addresses| addresses.retain(|address| !temporary.contains(address)));
    Ok(interfaces)
}

/// Where else the node listens on the interface of its advertised address: at its private address behind 1:1 NAT, and in the other
/// family. Other interfaces are left out, as the operator has chosen this network.
pub fn other_addresses(settings: &NodeSettings, interfaces: &Interfaces) -> Vec<String> {
    let (advertised, listen) = (settings.advertised.ip(), settings.listen.ip());
    let own = settings.local_address.filter(|_| settings.data_address == advertised).unwrap_or(advertised);
    let beside = interfaces.values().find(|addresses| addresses.contains(&own)).into_iter().flatten();
    let mut other_family: Vec<IpAddr> = beside.copied().filter(|address| address.is_ipv4() != own.is_ipv4()).collect();
    // This puts global IPv6 addresses before unique local ones.
    other_family.sort_unstable();
    let listens = |address: &IpAddr| *address == listen || listen.is_unspecified() && (listen.is_ipv6() || address.is_ipv4());
    let others = std::iter::once(own).chain(other_family).filter(|address| *address != advertised).filter(listens);
    others.take(MAX_OTHER_ADDRESSES).map(|address| SocketAddr::new(address, settings.listen.port()).to_string()).collect()
}

/// The resolver would take a mistyped IPv4 address, such as 10.0.1, for another address.
fn is_name(host: &str) -> bool {
    !host.contains(':') && host.bytes().any(|byte| byte.is_ascii_alphabetic())
}

/// What an advertised name that resolves to `found` stands for, in the syntax of `--advertise-addr`; `None` if it does not resolve.
fn address_of_name(name: &Address, found: &[IpAddr], interfaces: &Interfaces) -> Option<String> {
    let own = || interfaces.values().flatten();
    let rank = |ip: &IpAddr| (own().all(|own| own.is_ipv4() != ip.is_ipv4()), ip.is_ipv6(), own().all(|own| own != ip));
    match found.iter().copied().filter(|ip| !ip.is_loopback() || name.host() == "localhost").min_by_key(rank) {
        Some(ip) => Some(SocketAddr::new(ip, name.port()).to_string()),
        // Debian's /etc/hosts gives the host's own name a loopback address. Without a host, the flag means the default address.
        None => (!found.is_empty()).then(|| format!(":{}", name.port())),
    }
}

/// What the user should know about these addresses.
pub fn warnings(settings: &NodeSettings) -> Vec<String> {
    let (advertised, data) = (settings.advertised.ip(), settings.data_address);
    let loopback = [advertised, data].into_iter().find(IpAddr::is_loopback).map(|address| {
        format!(
            "{address} is a loopback address, which no other host can reach. For a cluster of several hosts, run \
             `rconctl swarm leave --force` and give another --advertise-addr or --data-path-addr"
        )
    });
    let nat = settings.local_address.map(|local| {
        format!("no interface has {data}, so it is assumed to be a public address that 1:1 NAT maps to {local}. Other hosts send container traffic there")
    });
    let is_public = |address: &IpAddr| public_address(&convert::ip_bytes(*address)).is_some();
    let is_wider = advertised.is_ipv4() && !is_public(&advertised) && settings.listen.is_ipv6() && settings.listen.ip().is_unspecified();
    let global = lasting_interfaces().unwrap_or_default().into_values().flatten().filter(IpAddr::is_ipv6).find(is_public);
    let exposed = global.filter(|_| is_wider).map(|global| {
        format!(
            "port {} also listens on the public address {global}, for nodes with IPv6; `--listen-addr 0.0.0.0` keeps it to IPv4",
            settings.listen.port()
        )
    });
    loopback.into_iter().chain(nat).chain(exposed).collect()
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
    Ok(NodeSettings { advertised, name: None, listen, data_address, local_address, managers: Vec::new(), interface: None })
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
    fn a_name_stands_for_an_address_of_a_family_that_the_host_has() {
        let ips = |list: &str| list.split_whitespace().map(|ip| ip.parse().unwrap()).collect::<Vec<IpAddr>>();
        for (own, found, expected) in [
            ("10.0.0.1 fd00::1", "fd00::1 10.0.0.2 10.0.0.1", Some("10.0.0.1:7")),
            ("10.0.0.1 fd00::1", "fd00::1 203.0.113.1", Some("203.0.113.1:7")),
            ("fd00::1", "203.0.113.1 fd00::1", Some("[fd00::1]:7")),
            ("10.0.0.1", "127.0.1.1", Some(":7")),
            ("10.0.0.1", "", None),
        ] {
            let interfaces = Interfaces::from([("eth0".into(), ips(own))]);
            assert_eq!(address_of_name(&"name:7".parse().unwrap(), &ips(found), &interfaces).as_deref(), expected, "{found}");
        }
    }

    #[test]
    fn other_addresses_are_those_of_the_same_interface_on_which_the_node_listens() {
        let ip = |text: &str| text.parse::<IpAddr>().unwrap();
        let interfaces = Interfaces::from([("eth0".into(), vec![ip("10.0.0.1"), ip("fd00::1")]), ("eth1".into(), vec![ip("fd01::1")])]);
        for (advertise, listen, expected) in
            [("10.0.0.1", "[::]", "[fd00::1]:2377"), ("10.0.0.1", "0.0.0.0", ""), ("203.0.113.1:99", "[::]:7", "10.0.0.1:7 [fd00::1]:7")]
        {
            let settings = decide(AddressFlags { advertise, listen, data_path: "" }, &interfaces, None, |_| Some(ip("10.0.0.1"))).unwrap();
            assert_eq!(other_addresses(&settings, &interfaces).join(" "), expected);
        }
    }

    #[test]
    fn privacy_addresses_are_told_by_their_flag() {
        let table = "fd000000000000000000000000000001 02 40 00 80 eth0\nfd000000000000000000000000000009 02 40 00 01 eth0\nbroken\n";
        assert_eq!(temporary_addresses(table), ["fd00::9".parse::<IpAddr>().unwrap()]);
    }
}
