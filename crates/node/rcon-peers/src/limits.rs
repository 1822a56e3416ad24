//! The limits and intervals of this crate.

use std::time::Duration;

/// How often a manager calls the nodes that are missing.
pub const RECALL: Duration = Duration::from_secs(3);
/// Connections to other nodes that are kept open for the next call.
pub const PEER_CONNECTIONS: usize = 64;
/// A connection to another node is closed after it has been unused for this long, or up to twice as long.
pub const PEER_IDLE: Duration = Duration::from_secs(30);
/// Other nodes that one operation calls at the same time.
pub const PEER_FAN_OUT: usize = 32;
