//! Chooses the path to each peer that may need a relay, and carries its packets while it does: the `rcond peer-paths` process.
//!
//! In flow whole tables from `rcond` ([`control`]); out flow WireGuard's endpoints, for either backend. The decisions are those of
//! `rcon-path-choice`. The process sees only WireGuard's ciphertext, runs on while `rcond` is down, and writes nothing to disk.
//!
//! ```text
//! WireGuard <--> a loopback socket for each peer (link, forward) <--> relay clients (relays) <--> relays
//!     ^                                                                     | probes
//!     +-- endpoints (broker) <--- state machines (driver, peer) <-----------+--> WireGuard's port (raw) <--> peers
//! ```

mod backend;
mod broker;
mod candidates;
pub mod control;
mod driver;
mod drops;
mod forward;
pub mod limits;
mod link;
mod peer;
mod process;
mod raw;
mod relays;

pub use broker::run_broker;
pub use process::{Options, PathsError, run, run_confined};

/// What the fuzz target needs of the private modules.
#[cfg(fuzzing)]
pub mod fuzzing {
    /// Parses what a raw socket of either family may read.
    pub fn raw_packet(packet: &[u8]) {
        for from in [std::net::Ipv4Addr::LOCALHOST.into(), std::net::Ipv6Addr::LOCALHOST.into()] {
            let parsed = crate::raw::parse(from, packet, 51820);
            assert!(parsed.is_none_or(|datagram| packet.ends_with(&datagram.payload)));
        }
    }
}
