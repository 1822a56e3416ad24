//! Which process of this host has a port.

use std::{
    collections::BTreeSet,
    fs,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

use rcon_netplan::{published::overlap, relay::HeldPort};
use rcon_types::Protocol;

/// `TCP_LISTEN` in `include/net/tcp_states.h`.
const LISTENING: &str = "0A";

/// The process that has `port`, in words; `None` where none of this host is seen to have it. Reads much of `/proc`: to be asked only when
/// somebody waits for an explanation.
pub fn find(port: &HeldPort) -> Option<String> {
    let read = |name: &str| fs::read_to_string(format!("/proc/net/{name}")).unwrap_or_default();
    let of_both = |tables: [&str; 2]| tables.into_iter().flat_map(|table| sockets(&read(table), port)).collect();
    let sockets = match port.protocol {
        Protocol::Tcp => of_both(["tcp", "tcp6"]),
        Protocol::Udp => of_both(["udp", "udp6"]),
        Protocol::Sctp => sctp_sockets(&read("sctp/eps"), port),
    };
    // Whoever listens is the one; connections that others have through that port are not.
    let listening = sockets.iter().any(|socket| socket.listens);
    let links: BTreeSet<String> =
        sockets.iter().filter(|socket| socket.listens == listening).map(|socket| format!("socket:[{}]", socket.inode)).collect();
    let processes = fs::read_dir("/proc").ok()?.flatten().filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    let mut holders = processes.filter(|process| {
        let descriptors = fs::read_dir(format!("/proc/{process}/fd")).into_iter().flatten().flatten();
        descriptors.filter_map(|entry| fs::read_link(entry.path()).ok()).any(|link| link.to_str().is_some_and(|link| links.contains(link)))
    });
    let process = holders.next()?;
    let name = fs::read_to_string(format!("/proc/{process}/comm")).unwrap_or_default();
    Some(format!("`{}` (process {process})", name.trim()))
}

#[derive(Debug, PartialEq, Eq)]
struct Socket {
    inode: u64,
    listens: bool,
}

/// The sockets in a table of `/proc/net` (proc_net(5)) that are in the way of `port`.
fn sockets(table: &str, port: &HeldPort) -> Vec<Socket> {
    let lines = table.lines().skip(1).filter_map(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let (address, number) = fields.get(1)?.split_once(':')?;
        let address = address_of(address)?;
        // A socket for all of IPv6 usually has IPv4, too.
        let address = if address == IpAddr::V6(Ipv6Addr::UNSPECIFIED) { None } else { Some(address) };
        let fits = u16::from_str_radix(number, 16).ok()? == port.port && overlap(address, port.address);
        fits.then_some(Socket { inode: fields.get(9)?.parse().ok()?, listens: fields.get(3) == Some(&LISTENING) })
    });
    lines.collect()
}

/// The same in the table of SCTP's endpoints (`net/sctp/proc.c`), at whichever of their addresses.
fn sctp_sockets(table: &str, port: &HeldPort) -> Vec<Socket> {
    let socket = |line: &str| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        (fields.get(5)?.parse() == Ok(port.port)).then_some(Socket { inode: fields.get(7)?.parse().ok()?, listens: true })
    };
    table.lines().filter_map(socket).collect()
}

/// Words of 32 bits, each in the machine's order.
fn address_of(text: &str) -> Option<IpAddr> {
    let words: Vec<[u8; 4]> = (0..text.len())
        .step_by(8)
        .map(|at| u32::from_str_radix(text.get(at..at + 8)?, 16).ok().map(u32::to_ne_bytes))
        .collect::<Option<_>>()?;
    match words[..] {
        [only] => Some(Ipv4Addr::from(only).into()),
        [_, _, _, _] => <[u8; 16]>::try_from(words.concat()).ok().map(|bytes| Ipv6Addr::from(bytes).to_canonical()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, UdpSocket};

    use super::*;

    fn held(protocol: Protocol, address: Option<&str>, port: u16) -> HeldPort {
        HeldPort { protocol, address: address.map(|address| address.parse().unwrap()), port, door: None }
    }

    #[test]
    fn this_process_is_found_by_its_sockets() {
        let (tcp, udp) = (TcpListener::bind("127.0.0.1:0").unwrap(), UdpSocket::bind("[::]:0").unwrap());
        let own = format!("(process {})", std::process::id());
        let port = tcp.local_addr().unwrap().port();
        assert!(find(&held(Protocol::Tcp, None, port)).unwrap().ends_with(&own));
        assert_eq!(find(&held(Protocol::Tcp, Some("127.0.0.2"), port)), None);
        let port = udp.local_addr().unwrap().port();
        assert!(find(&held(Protocol::Udp, Some("127.0.0.1"), port)).unwrap().ends_with(&own));
    }

    #[test]
    fn the_kernels_tables_are_read() {
        let table = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 0100007F:1F90 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 4711 1 0000000000000000 100 0 0 10 0
   1: 0B00630A:1F90 0C00630A:9C40 01 00000000:00000000 00:00000000 00000000     0        0 4712 1 0000000000000000 20 4 30 10 -1
";
        let table =
            if cfg!(target_endian = "little") { table.to_owned() } else { return eprintln!("SKIPPED: the table is little-endian") };
        assert_eq!(sockets(&table, &held(Protocol::Tcp, Some("127.0.0.1"), 8080)), [Socket { inode: 4711, listens: true }]);
        assert_eq!(sockets(&table, &held(Protocol::Tcp, None, 8080)).len(), 2);
        assert_eq!(sockets(&table, &held(Protocol::Tcp, None, 8081)), []);
    }
}
