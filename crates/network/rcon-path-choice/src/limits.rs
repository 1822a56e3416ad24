//! Limits and intervals.

use std::time::Duration;

/// Bytes in a probe or an answer.
pub const MAX_DATAGRAM: usize = 384;
/// Interface addresses that a node sends, and advertised addresses that are probed.
pub const MAX_ADDRESSES: usize = 8;
/// Public addresses that a node sends.
pub const MAX_OBSERVED: usize = 4;
/// Relays that are probed.
pub const MAX_RELAYS: usize = 8;
/// How often the driver reads WireGuard's endpoint and counters. It adds to the failover time of a pair that was idle.
pub const READ_INTERVAL: Duration = Duration::from_millis(250);
/// How often the driver asks for its public address. Linux forgets an idle UDP mapping after 30 s.
pub const OBSERVE_INTERVAL: Duration = Duration::from_secs(10);

/// Addresses that are known only as the source of a packet.
pub(crate) const MAX_LEARNED: usize = 4;
/// Unanswered probes of a path whose answers are still accepted.
pub(crate) const MAX_PENDING: usize = 32;
/// Instances of the peer whose counters are remembered.
pub(crate) const MAX_INSTANCES: usize = 8;
/// Answers that wait for the next poll.
pub(crate) const MAX_ANSWERS: usize = 64;

/// Between probes while something is being decided.
pub(crate) const FAST_INTERVAL: Duration = Duration::from_millis(200);
/// Between probes of the current path while traffic flows.
pub(crate) const ACTIVE_INTERVAL: Duration = Duration::from_millis(500);
/// Between probes of the current path of an idle pair. A NAT mapping survives the loss of one.
pub(crate) const IDLE_INTERVAL: Duration = Duration::from_secs(10);
/// The longest backoff of a path that would be better than the current one.
pub(crate) const STANDBY_INTERVAL: Duration = Duration::from_secs(30);
/// The longest backoff while packets wait and no path works.
pub(crate) const SEARCH_INTERVAL: Duration = Duration::from_secs(1);
/// A pair is active for this long after its last packet.
pub(crate) const ACTIVE_FOR: Duration = Duration::from_secs(5);
/// Growth of a byte counter that is not traffic: two WireGuard keepalives.
pub(crate) const KEEPALIVE_BYTES: u64 = 64;

/// The longest wait for an answer before other paths are probed.
pub(crate) const MAX_PATIENCE: Duration = Duration::from_secs(1);
/// A path has failed when the peer has answered so many times on other paths, and not on this one.
pub(crate) const STRIKES: u32 = 6;
/// Answers that are closer together count as one strike: a host that has stalled answers all probes at once.
pub(crate) const STRIKE_SPACING: Duration = Duration::from_millis(120);
/// Without answers on other paths, a path has failed after so many probes: about five seconds.
pub(crate) const UNANSWERED_PROBES: u32 = 25;
/// A path is chosen only if it has answered this recently.
pub(crate) const FRESH_FOR: Duration = Duration::from_secs(1);
/// A direct path that has failed is probed for this long, in case the outage is short.
pub(crate) const RECOVERY_WINDOW: Duration = Duration::from_secs(5);
/// Answers in a row after which a failed path may replace a working one.
pub(crate) const RECOVERY_ANSWERS: u32 = 3;
/// A relay that has failed does not replace a working one for this long.
pub(crate) const RELAY_HOLD_DOWN: Duration = Duration::from_secs(30);
/// The source of an authentic packet is probed for this long.
pub(crate) const LEARNING_WINDOW: Duration = Duration::from_secs(1);
/// Probes of an unconfirmed instance, which may be replays, are answered this often at most.
pub(crate) const UNCONFIRMED_SPACING: Duration = Duration::from_millis(20);

/// An address that WireGuard has roamed to is left alone for this long, while it is probed.
pub(crate) const ROAMING_GRACE: Duration = Duration::from_millis(600);
/// Without any path for this long, WireGuard gets the advertised address.
pub(crate) const FALLBACK_AFTER: Duration = Duration::from_secs(1);
/// An endpoint counts as working for this long after WireGuard has received from it. Keepalives come every 25 s.
pub(crate) const RECEIVING_FOR: Duration = Duration::from_secs(30);

/// The TTLs of the probes that open NAT mappings, in order: they pass one, two and three routers.
pub(crate) const LOW_TTLS: [u8; 3] = [2, 3, 4];
/// How long a step of hole punching waits for the peer's.
pub(crate) const STEP_TIMEOUT: Duration = Duration::from_secs(4);
/// How long probes with the full TTL are sent.
pub(crate) const PUNCH_WINDOW: Duration = Duration::from_secs(2);
/// The silence after a failure. Linux keeps an unanswered UDP flow for 30 s (`nf_conntrack_udp_timeout`).
pub(crate) const SILENCE: Duration = Duration::from_secs(33);
/// The longest silence, after repeated failures.
pub(crate) const MAX_SILENCE: Duration = Duration::from_secs(300);

/// How long the previous WireGuard key of either node is accepted; WireGuard's sessions last as long.
pub(crate) const PREVIOUS_KEY_LIFE: Duration = Duration::from_secs(180);
