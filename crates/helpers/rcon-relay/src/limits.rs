//! Every bound and constant of the relay, in one place.

use std::time::Duration;

pub use rcon_helper::control::{DEADLINE as CONTROL, MAX_LINE as CONTROL_LINE};

/// How many connections one port can borrow from the pool while no other port does.
pub const CONNECTIONS: usize = 4096;
/// How many connections and UDP clients all ports share. A port borrows at most as many as are left.
pub const POOL: usize = 2 * CONNECTIONS;
/// How many each port has besides, whatever the others use.
pub const GUARANTEED: usize = 16;
/// How long the container's side of a connection may take to answer.
pub const CONNECT: Duration = Duration::from_secs(10);
/// Bytes on their way in one direction of a connection.
pub const STREAM_BUFFER: usize = 64 << 10;
/// How long a connection may be silent until it is looked after, how often then, and how many times in vain: whoever is gone without a word
/// does not keep its place.
pub const SILENCE: Duration = Duration::from_secs(120);
/// See [`SILENCE`].
pub const PROBE: Duration = Duration::from_secs(30);
/// See [`SILENCE`].
pub const PROBES: u32 = 4;
/// How many clients of one port of datagrams are remembered. One more takes the place of the idlest, and of those that were never answered
/// before all others.
pub const CLIENTS_A_PORT: usize = 1024;
/// How long a client of datagrams is remembered after the last one of either side; as long as the kernel remembers a flow
/// (`net.netfilter.nf_conntrack_udp_timeout_stream`).
pub const CLIENT_IDLE: Duration = Duration::from_secs(120);
/// How long answers are brought back once a successor has taken over.
pub const LAST_ANSWERS: Duration = Duration::from_secs(2);
/// Datagrams of one client that wait.
pub const DATAGRAMS: usize = 64;
/// The largest datagram, in bytes.
pub const DATAGRAM: usize = 64 << 10;
/// Connections that wait to be taken.
pub const BACKLOG: i32 = 1024;
/// How long a serving loop rests after the system refused a connection (no more descriptors).
pub const REST: Duration = Duration::from_millis(100);
/// Without a port for this long, the process ends: containers often come back.
pub const IDLE: Duration = Duration::from_secs(60);
