//! Counters of dropped datagrams.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

/// Why a datagram went no further.
#[derive(Debug, Clone, Copy)]
pub(crate) enum DropReason {
    /// WireGuard sent it to a peer for which no relay is chosen.
    NoRelay,
    /// A relay delivered it from a member that is no managed peer.
    UnknownPeer,
    /// WireGuard's socket did not take it.
    DeliveryFailed,
    /// A probe that is malformed, not authentic, or replayed.
    InvalidProbe,
    /// A relayed probe found the queue to the control thread full.
    ProbeQueueFull,
}

/// In the order of [`DropReason`].
const NAMES: [&str; 5] = ["no_relay", "unknown_peer", "delivery_failed", "invalid_probe", "probe_queue_full"];

#[derive(Debug, Default)]
pub(crate) struct Drops([AtomicU64; NAMES.len()]);

impl Drops {
    pub(crate) fn add(&self, reason: DropReason, count: usize) {
        if count > 0 {
            self.0[reason as usize].fetch_add(count as u64, Relaxed);
        }
    }

    /// The counters that are not 0.
    pub(crate) fn by_name(&self) -> BTreeMap<String, u64> {
        let counts = NAMES.iter().zip(&self.0).map(|(name, count)| ((*name).to_owned(), count.load(Relaxed)));
        counts.filter(|(_, count)| *count > 0).collect()
    }
}
