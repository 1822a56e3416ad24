//! Every constant that bounds or paces `rcond peer-paths`.

use std::{ops::Range, time::Duration};

/// Most managed peers: as many as the tunnel has. Each takes a socket.
pub const MAX_PEERS: usize = 4096;
/// Most relays.
pub const MAX_RELAYS: usize = 8;

/// The pause between readings while WireGuard does not have a new peer yet.
pub(crate) const RETRY: Duration = Duration::from_millis(20);
/// How long after new tables WireGuard is read that often.
pub(crate) const NEW_PEER_WAIT: Duration = Duration::from_secs(2);
/// The least time between two passes over all peers, so that their timers are served together.
pub(crate) const TIMER_SLACK: Duration = Duration::from_millis(5);
/// How often the WireGuard key and the host's addresses are read.
pub(crate) const REFRESH: Duration = Duration::from_secs(1);

/// Most bytes of a probe, or of a relay's answer to an observation request.
pub(crate) const MAX_PROBE_BYTES: usize = rcon_path_choice::limits::MAX_DATAGRAM;
/// Most relayed probes that wait for the control thread.
pub(crate) const PROBE_QUEUE: usize = 4096;
/// Most datagrams read from a raw socket before anything else is done.
pub(crate) const RAW_RECEIVES_PER_TURN: usize = 256;
/// The TTLs that probes have in turn. None is a system's default, which WireGuard's packets have.
pub(crate) const PROBE_TTLS: Range<u8> = 96..112;
/// The time after which an unanswered observation request is repeated; it doubles.
pub(crate) const OBSERVE_RETRY: Duration = Duration::from_millis(200);
/// Unanswered observation requests after which a relay's last answer is forgotten.
pub(crate) const OBSERVE_ATTEMPTS: u32 = 5;

/// How long the kernel's WireGuard waits for the response to a handshake initiation (REKEY_TIMEOUT, WireGuard paper §6.1).
pub(crate) const INITIATION_LIFE: Duration = Duration::from_secs(5);
/// Loopback sockets served after one wait.
pub(crate) const READY_LINKS: usize = 64;
/// Receives, of up to 64 KiB each, before the next loopback socket has its turn.
pub(crate) const RECEIVES_PER_TURN: usize = 8;
/// Bytes of a loopback socket's buffers; the kernel doubles it (socket(7)).
pub(crate) const LINK_BUFFER: i32 = 4 << 20;
/// The same for the socket of a relay's client, and the most that the broker grants.
pub(crate) const RELAY_BUFFER: i32 = 8 << 20;
/// The TTL of WireGuard's packets that are sent through the raw socket: the default of Linux.
pub(crate) const BYPASS_TTL: u8 = 64;
