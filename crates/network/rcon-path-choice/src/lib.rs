//! Chooses the path to one peer: direct, by hole punching where necessary, or through a relay.
//!
//! [`PeerPath`] is a state machine without sockets, clock or randomness. Its driver keeps one for each peer and
//!
//! 1. tells it what happens: [`configure`](PeerPath::configure), [`receive`](PeerPath::receive) and [`wireguard`](PeerPath::wireguard);
//! 2. calls [`poll`](PeerPath::poll) after each of these and at [`deadline`](PeerPath::deadline), and executes the [`Action`]s in order;
//! 3. forwards what WireGuard sends to the peer's loopback socket to [`bypass`](PeerPath::bypass), or else through
//!    [`relay`](PeerPath::relay).
//!
//! Every path, direct or relayed, is checked end to end by the same authenticated probe. Each probe and each answer also carries the
//! sender's addresses and its progress in hole punching, so a lost message is repaired by the next one. No message contains a time.

mod endpoint;
mod interface;
mod keys;
pub mod limits;
mod message;
mod path;
mod paths;
mod peer_path;
mod punch;
mod replay;

pub use interface::{Action, Endpoint, Local, Observation, Peer, Reading, Rejected, Relay, Route, Status, Transport};
pub use keys::SecretKey;
pub use message::{MAGIC, sender};
pub use peer_path::PeerPath;

/// What the fuzz target needs of the private modules.
#[cfg(fuzzing)]
pub mod fuzzing {
    pub use crate::message::check_round_trip;
}
