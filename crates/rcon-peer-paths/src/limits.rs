//! Every constant that bounds or paces `rcond peer-paths`.

use std::time::Duration;

/// Most managed peers: as many as the tunnel has. Each takes a socket.
pub const MAX_PEERS: usize = 4096;
/// Most relays.
pub const MAX_RELAYS: usize = 8;

/// How long one exchange on the control socket may take.
pub(crate) const CONTROL: Duration = Duration::from_secs(10);
/// Most bytes of a message on the control socket.
pub(crate) const CONTROL_LINE: u64 = 8 << 20;
