//! Every constant that bounds or paces the relay and its client.

use std::time::Duration;

/// Most members of a relay.
pub const MAX_MEMBERS: usize = 16_384;
/// Most bytes of a relayed packet: a jumbo frame, with room for the tunnel's headers.
pub const MAX_PACKET_BYTES: usize = 9216;
/// Most connections whose handshake is in progress. A new one displaces the oldest of the source that has the most.
pub const MAX_HANDSHAKES: usize = 256;

/// Most bytes of a line on the control socket.
pub(crate) const CONTROL_LINE: usize = 8 << 20;
/// How long a request on the control socket may take.
pub(crate) const CONTROL: Duration = Duration::from_secs(10);
