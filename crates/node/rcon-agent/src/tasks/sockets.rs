//! The TCP sockets of a container, from the kernel's tables in `/proc/PID/net` (proc_net(5)).

use std::{collections::BTreeSet, fs};

/// States of `include/net/tcp_states.h`: ESTABLISHED, SYN_RECV and CLOSE_WAIT, in which the server may still owe an answer.
const OPEN: [&str; 3] = ["01", "03", "08"];
const LISTEN: &str = "0A";

/// What the processes of a network namespace serve.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Sockets {
    /// The ports that they listen on.
    pub listening: BTreeSet<u16>,
    /// Open connections to those ports. Outgoing ones are left out: a pool of them to a database would never drain.
    pub clients: usize,
}

impl Sockets {
    /// The sockets in the network namespace of a process; none if it has ended. Blocks.
    pub fn of_process(pid: u32) -> Self {
        Self::parse(&["tcp", "tcp6"].map(|table| fs::read_to_string(format!("/proc/{pid}/net/{table}")).unwrap_or_default()).concat())
    }

    /// The same without the clients, which takes far less time.
    pub fn listeners_of_process(pid: u32) -> Self {
        let ports = rcon_net::listening_tcp_ports(format!("/proc/{pid}/ns/net").as_ref());
        ports.map_or_else(|_| Self::of_process(pid), |listening| Self { listening, clients: 0 })
    }

    fn parse(table: &str) -> Self {
        let sockets: Vec<(u16, &str)> = table.lines().filter_map(local_port_and_state).collect();
        let listening: BTreeSet<u16> = sockets.iter().filter(|(_, state)| *state == LISTEN).map(|(port, _)| *port).collect();
        let clients = sockets.iter().filter(|(port, state)| OPEN.contains(state) && listening.contains(port)).count();
        Self { listening, clients }
    }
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
    fn only_open_connections_to_listening_ports_are_clients() {
        let table = "  sl  local_address rem_address   st tx_queue rx_queue\n\
                     0: 00000000000000000000000000000000:0050 00000000000000000000000000000000:0000 0A 00000000:00000000\n\
                     1: 0200000A:0050 0300000A:C001 01 00000000:00000000\n\
                     2: 0200000A:0050 0300000A:C002 08 00000000:00000000\n\
                     3: 0200000A:0050 0300000A:C003 06 00000000:00000000\n\
                     4: 0200000A:C004 0400000A:1538 01 00000000:00000000\n";
        assert_eq!(Sockets::parse(table), Sockets { listening: [80].into(), clients: 2 });
        assert_eq!(Sockets::parse(""), Sockets::default());
    }
}
