//! The open TCP connections of a container, from the kernel's tables in `/proc/PID/net` (proc_net(5)).

use std::{collections::BTreeSet, fs};

/// States of `include/net/tcp_states.h`: ESTABLISHED, SYN_RECV and CLOSE_WAIT, in which the server may still owe an answer.
const OPEN: [&str; 3] = ["01", "03", "08"];
const LISTEN: &str = "0A";

/// How many clients are connected to a port in the network namespace of a process; 0 if it has ended. Blocks.
pub fn inbound(pid: u32) -> usize {
    let tables = ["tcp", "tcp6"].map(|table| fs::read_to_string(format!("/proc/{pid}/net/{table}")).unwrap_or_default());
    count_inbound(&tables.concat())
}

/// Connections that the container has opened itself are left out: a pool of them to a database would never drain.
fn count_inbound(table: &str) -> usize {
    let sockets: Vec<(&str, &str)> = table.lines().filter_map(local_port_and_state).collect();
    let listening: BTreeSet<&str> = sockets.iter().filter(|(_, state)| *state == LISTEN).map(|(port, _)| *port).collect();
    sockets.iter().filter(|(port, state)| OPEN.contains(state) && listening.contains(port)).count()
}

fn local_port_and_state(line: &str) -> Option<(&str, &str)> {
    let mut columns = line.split_whitespace();
    let (_, port) = columns.nth(1)?.split_once(':')?;
    Some((port, columns.nth(1)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_open_connections_to_listening_ports_count() {
        let table = "  sl  local_address rem_address   st tx_queue rx_queue\n\
                     0: 00000000000000000000000000000000:0050 00000000000000000000000000000000:0000 0A 00000000:00000000\n\
                     1: 0200000A:0050 0300000A:C001 01 00000000:00000000\n\
                     2: 0200000A:0050 0300000A:C002 08 00000000:00000000\n\
                     3: 0200000A:0050 0300000A:C003 06 00000000:00000000\n\
                     4: 0200000A:C004 0400000A:1538 01 00000000:00000000\n";
        assert_eq!(count_inbound(table), 2);
        assert_eq!(count_inbound(""), 0);
    }
}
