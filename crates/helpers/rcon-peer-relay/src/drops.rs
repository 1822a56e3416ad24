//! Why packets are dropped, and the counters of that.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

/// Why a packet was dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DropReason {
    /// Too short, or of a type or length that the receiver does not expect.
    Malformed,
    /// Larger than [`MAX_PACKET_BYTES`](crate::limits::MAX_PACKET_BYTES).
    Oversized,
    /// Of no current session.
    UnknownSession,
    /// Its tag is wrong.
    Forged,
    /// It has been received before, or is older than the replay window.
    Replayed,
    /// It is addressed to no other member.
    NotMember,
    /// There is no session for its next hop.
    NotConnected,
    /// The session has had its share of answers to addresses that it has not proven.
    RateLimited,
    /// The queue of the TLS connection is full.
    QueueFull,
    /// The kernel refused it.
    SendFailed,
}

/// The names of the reasons, in their order.
const NAMES: [&str; DropReason::SendFailed as usize + 1] = [
    "malformed",
    "oversized",
    "unknown_session",
    "forged",
    "replayed",
    "not_member",
    "not_connected",
    "rate_limited",
    "queue_full",
    "send_failed",
];

/// A counter for each reason.
#[derive(Debug, Default)]
pub(crate) struct Drops([AtomicU64; NAMES.len()]);

impl Drops {
    pub(crate) fn add(&self, reason: DropReason, packets: usize) {
        if packets > 0 {
            self.0[reason as usize].fetch_add(packets as u64, Relaxed);
        }
    }

    /// The counters that are not zero.
    pub(crate) fn by_name(&self) -> BTreeMap<String, u64> {
        let counts = NAMES.iter().zip(&self.0).map(|(name, count)| ((*name).to_owned(), count.load(Relaxed)));
        counts.filter(|(_, count)| *count > 0).collect()
    }
}
