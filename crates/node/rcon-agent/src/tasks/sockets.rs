//! The TCP sockets of a container, from sock_diag(7), or else from the kernel's tables in `/proc/PID/net` (proc_net(5)).

use std::{
    collections::BTreeSet,
    fs,
    net::{IpAddr, Ipv4Addr, SocketAddr},
};

use rcon_net::TcpConnection;

/// States of `include/net/tcp_states.h`: ESTABLISHED, SYN_RECV and CLOSE_WAIT, in which the server may still owe an answer.
const OPEN: [&str; 3] = ["01", "03", "08"];
const LISTEN: &str = "0A";

/// What the processes of a network namespace serve.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Sockets {
    /// The ports that they listen on.
    pub listening: BTreeSet<u16>,
    /// Those of them that only have a loopback address.
    pub loopback: BTreeSet<u16>,
    /// Open connections to those ports. Outgoing ones are left out: a pool of them to a database would never drain.
    pub clients: usize,
    /// Their details, unless the kernel has no `tcp_diag`.
    pub connections: Option<Vec<TcpConnection>>,
    /// The gateway of the default route, from which this node's proxy connects.
    pub gateway: Option<Ipv4Addr>,
}

impl Sockets {
    /// The sockets in the network namespace of a process; none if it has ended. Blocks.
    pub fn of_process(pid: u32) -> Self {
        let sockets = Self::listeners_of_process(pid);
        if sockets.listening.is_empty() {
            return sockets;
        }
        let Ok(mut connections) = rcon_net::tcp_connections(format!("/proc/{pid}/ns/net").as_ref()) else { return Self::of_tables(pid) };
        connections.retain(|connection| sockets.listening.contains(&connection.port));
        let gateway = default_gateway(&fs::read_to_string(format!("/proc/{pid}/net/route")).unwrap_or_default());
        Self { clients: connections.len(), connections: Some(connections), gateway, ..sockets }
    }

    fn of_tables(pid: u32) -> Self {
        Self::parse(&["tcp", "tcp6"].map(|table| fs::read_to_string(format!("/proc/{pid}/net/{table}")).unwrap_or_default()).concat())
    }

    /// The sockets without the clients, which takes far less time.
    pub fn listeners_of_process(pid: u32) -> Self {
        let listeners = rcon_net::tcp_listeners(format!("/proc/{pid}/ns/net").as_ref());
        listeners.map_or_else(|_| Self::of_tables(pid), |listeners| Self::of_listeners(&listeners))
    }

    fn of_listeners(listeners: &[SocketAddr]) -> Self {
        let own = listeners.iter().filter(|address| address.ip() != rcon_netplan::DNS_ADDRESS);
        let listening: BTreeSet<u16> = own.clone().map(SocketAddr::port).collect();
        let reachable: BTreeSet<u16> = own.filter(|address| !address.ip().is_loopback()).map(SocketAddr::port).collect();
        Self { loopback: &listening - &reachable, listening, ..Self::default() }
    }

    fn parse(table: &str) -> Self {
        let sockets: Vec<(u16, &str)> = table.lines().filter_map(local_port_and_state).collect();
        let own = Self::of_listeners(&table.lines().filter_map(listener).collect::<Vec<_>>());
        let clients = sockets.iter().filter(|(port, state)| OPEN.contains(state) && own.listening.contains(port)).count();
        Self { clients, ..own }
    }
}

/// The columns are the interface, the destination and the gateway. Addresses are hexadecimal numbers in the host's byte order.
fn default_gateway(routes: &str) -> Option<Ipv4Addr> {
    routes.lines().find_map(|line| {
        let mut addresses = line.split_whitespace().skip(1).map_while(|column| u32::from_str_radix(column, 16).ok());
        (addresses.next()? == 0).then_some(Ipv4Addr::from(addresses.next()?.to_ne_bytes()))
    })
}

/// An address consists of one or four 32-bit words in the host's byte order.
fn listener(line: &str) -> Option<SocketAddr> {
    let (port, _) = local_port_and_state(line).filter(|(_, state)| *state == LISTEN)?;
    let (digits, _) = line.split_whitespace().nth(1)?.split_once(':')?;
    let words = (0..4).map_while(|word| u32::from_str_radix(digits.get(word * 8..word * 8 + 8)?, 16).ok());
    let address: IpAddr = rcon_proto::convert::ip("address", &words.flat_map(u32::to_ne_bytes).collect::<Vec<u8>>()).ok()??;
    Some(SocketAddr::new(address.to_canonical(), port))
}

fn local_port_and_state(line: &str) -> Option<(u16, &str)> {
    let mut columns = line.split_whitespace();
    let (_, port) = columns.nth(1)?.split_once(':')?;
    Some((u16::from_str_radix(port, 16).ok()?, columns.nth(1)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_listeners_are_told_apart_and_the_dns_server_is_left_out() {
        let listeners = ["0.0.0.0:80", "[::1]:80", "127.0.0.1:81", "127.0.0.11:53"].map(|address| address.parse().unwrap());
        let sockets = Sockets::of_listeners(&listeners);
        assert_eq!((sockets.listening, sockets.loopback), ([80, 81].into(), [81].into()));
        let sockets = Sockets::parse("0: 0B00007F:0035 0:0 0A\n1: 00000000000000000000000001000000:0051 0:0 0A");
        assert_eq!((sockets.listening, sockets.loopback), ([81].into(), [81].into()));
    }

    #[test]
    fn only_open_connections_to_listening_ports_are_clients() {
        let table = "  sl  local_address rem_address   st tx_queue rx_queue\n\
                     0: 00000000000000000000000000000000:0050 00000000000000000000000000000000:0000 0A 00000000:00000000\n\
                     1: 0200000A:0050 0300000A:C001 01 00000000:00000000\n\
                     2: 0200000A:0050 0300000A:C002 08 00000000:00000000\n\
                     3: 0200000A:0050 0300000A:C003 06 00000000:00000000\n\
                     4: 0200000A:C004 0400000A:1538 01 00000000:00000000\n";
        assert_eq!(Sockets::parse(table), Sockets { listening: [80].into(), clients: 2, ..Sockets::default() });
        assert_eq!(Sockets::parse(""), Sockets::default());
    }
}
