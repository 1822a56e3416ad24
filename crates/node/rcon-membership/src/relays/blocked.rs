//! Finds peers that WireGuard cannot reach although neither node is behind NAT. Pure: one sample of the tunnel's counters at a time.
//!
//! A peer that reboots or is overloaded is silent too. So silence counts only between two moments at which a manager confirms that the peer
//! sends heartbeats and has applied its networks. Time is counted in samples, which a stalled process does not take.

use std::{collections::BTreeMap, time::Duration};

use rcon_types::{Backoff, NodeId};

/// Seconds of silence between the two confirmations, after which a peer counts as blocked.
const PATIENCE_S: u32 = 10;
/// How much longer a node waits that reaches other peers: if the peer reaches none, it reports first, and only its pairs change.
const DEFERENCE_S: u32 = 3;
/// Seconds of silence before the first confirmation, so that ordinary handshakes cost no request.
const FIRST_CHECK_S: u32 = 3;
/// The same during a session, in which WireGuard may take 10 s to answer data. Each confirmation fetches the list of all members.
const FIRST_SESSION_CHECK_S: u32 = 13;
/// The longest pause between two confirmations that fail.
const MAX_BACKOFF: Duration = Duration::from_secs(120);
/// Nothing waits for a peer to which nothing was sent for this long. WireGuard repeats a handshake every 5 s.
const IDLE_S: u32 = 7;
/// The size of WireGuard's keepalive, which is not answered.
const KEEPALIVE_BYTES: u64 = 32;

/// The tunnel's view of a peer that is ready, supports relays, and has no managed path.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sample {
    pub(super) node: NodeId,
    pub(super) connected: bool,
    pub(super) rx_bytes: u64,
    pub(super) tx_bytes: u64,
    /// The time of the last complete handshake.
    pub(super) handshake_ms: u64,
}

/// The peers' silences.
#[derive(Debug, Default)]
pub(super) struct BlockedPeers {
    peers: BTreeMap<NodeId, Watched>,
}

#[derive(Debug)]
struct Watched {
    last: Sample,
    silence: Option<Silence>,
}

#[derive(Debug, Clone, Copy)]
struct Silence {
    /// The revision of this node's assignments when it began.
    revision: u64,
    since_sent_s: u32,
    until_check_s: u32,
    backoff: Backoff,
    /// Whether the previous check has found the peer up.
    confirmed: bool,
    /// Whether a late keepalive counts as an answer: after a first one, or after a handshake.
    trusts_keepalive: bool,
}

impl BlockedPeers {
    /// Takes the samples of all peers, `elapsed_s` after the previous ones. Returns whether [`BlockedPeers::check`] is due.
    pub(super) fn observe(&mut self, samples: &[Sample], elapsed_s: u32, revision: u64) -> bool {
        let watched = |now: &Sample| {
            let silence = self.peers.get(&now.node).and_then(|before| before.silence_after(now, elapsed_s, revision));
            (now.node, Watched { last: *now, silence })
        };
        self.peers = samples.iter().map(watched).collect();
        self.peers.values().filter_map(|peer| peer.silence).any(|silence| silence.until_check_s == 0)
    }

    /// Takes the revision that each node has applied according to a manager, 0 for one that is not heard. Returns a blocked peer.
    pub(super) fn check(&mut self, applied: impl Fn(NodeId) -> u64) -> Option<NodeId> {
        let reaches_others = self.peers.values().any(|peer| peer.last.connected && peer.silence.is_none());
        for (node, peer) in &mut self.peers {
            let Some(silence) = &mut peer.silence else { continue };
            if applied(*node) < silence.revision.max(1) {
                silence.backoff.advance();
                (silence.confirmed, silence.until_check_s) = (false, silence.until_check_s.max(silence.backoff.current().as_secs() as u32));
            } else if !silence.confirmed {
                // Also a peer that has only just come up gets time for two handshakes.
                silence.until_check_s += PATIENCE_S + if reaches_others { DEFERENCE_S } else { 0 };
                silence.confirmed = true;
            } else if silence.until_check_s == 0 {
                return Some(*node);
            }
        }
        None
    }
}

impl Watched {
    fn silence_after(&self, now: &Sample, elapsed_s: u32, revision: u64) -> Option<Silence> {
        // A peer that hears nothing still sends a persistent keepalive every 25 s. One that hears this node sends a second within 10 s.
        let is_late_keepalive = now.rx_bytes == self.last.rx_bytes + KEEPALIVE_BYTES
            && self.silence.is_some_and(|silence| silence.confirmed && !silence.trusts_keepalive);
        // Handshakes that arrive without leading to a session show a block in one direction.
        if now.connected && ((now.rx_bytes != self.last.rx_bytes && !is_late_keepalive) || !self.last.connected) {
            return None;
        }
        let has_sent = now.tx_bytes > self.last.tx_bytes + KEEPALIVE_BYTES;
        let Some(silence) = self.silence else {
            let until_check_s = if now.connected { FIRST_SESSION_CHECK_S } else { FIRST_CHECK_S };
            let backoff = Backoff::new(Duration::from_secs(FIRST_CHECK_S.into()), MAX_BACKOFF);
            let first = Silence { revision, since_sent_s: 0, until_check_s, backoff, confirmed: false, trusts_keepalive: false };
            return has_sent.then_some(first);
        };
        let since_sent_s = if has_sent { 0 } else { silence.since_sent_s + elapsed_s };
        (since_sent_s <= IDLE_S).then_some(Silence {
            since_sent_s,
            until_check_s: silence.until_check_s.saturating_sub(elapsed_s),
            trusts_keepalive: silence.trusts_keepalive || is_late_keepalive || now.handshake_ms != self.last.handshake_ms,
            ..silence
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: NodeId = NodeId::from_bytes([2; 16]);

    /// The second in which the peer is found blocked. `traffic` gives `connected`, `rx_bytes` and `tx_bytes` for each second.
    fn blocked_at(traffic: impl Fn(u64) -> (bool, u64, u64), is_up: impl Fn(u64) -> bool) -> Option<u64> {
        let mut peers = BlockedPeers::default();
        (0..600).find(|second| {
            let (connected, rx_bytes, tx_bytes) = traffic(*second);
            let is_due = peers.observe(&[Sample { node: PEER, connected, rx_bytes, tx_bytes, handshake_ms: 0 }], 1, 7);
            is_due && peers.check(|_| if is_up(*second) { 7 } else { 6 }).is_some()
        })
    }

    #[test]
    fn a_peer_that_is_up_and_does_not_answer_is_blocked() {
        assert_eq!(blocked_at(|second| (false, 0, second * 148), |_| true), Some(14));
        assert_eq!(blocked_at(|second| (false, 0, second / 5 * 148), |_| true), Some(18), "the kernel's handshakes");
        assert_eq!(blocked_at(|second| (false, second * 148, second * 92), |_| true), Some(14), "blocked in one direction");
        assert_eq!(blocked_at(|second| (true, 500, second * 100), |_| true), Some(24), "blocked during a session");
    }

    #[test]
    fn idle_sessions_and_streams_in_one_direction_are_not_blocked() {
        assert_eq!(blocked_at(|second| (true, 0, second / 25 * 32), |_| true), None);
        assert_eq!(blocked_at(|second| (true, second / 11 * 32, second * 1000), |_| true), None);
        assert_eq!(blocked_at(|second| (false, 0, second.min(2) * 148), |_| true), None);
    }

    #[test]
    fn healthy_sessions_cause_no_request_to_a_manager() {
        let asks = |counters: fn(u64) -> (u64, u64)| {
            let mut peers = BlockedPeers::default();
            let sample = |(rx_bytes, tx_bytes)| Sample { node: PEER, connected: true, rx_bytes, tx_bytes, handshake_ms: 0 };
            (0..600).any(|second| peers.observe(&[sample(counters(second))], 1, 7))
        };
        assert!(!asks(|second| (second / 11 * 32, second * 1000)), "a stream in one direction");
        assert!(!asks(|second| (second / 30 * 1000, second.saturating_sub(1) / 30 * 100)), "the last ACK of each connection");
    }

    #[test]
    fn a_peer_that_reboots_or_lags_is_not_blocked() {
        assert_eq!(blocked_at(|second| (false, 0, second * 148), |_| false), None);
        for back in 1..200 {
            let traffic = |second: u64| (second >= back + 9, second.saturating_sub(back + 8) * 100, second * 148);
            assert_eq!(blocked_at(traffic, |second| second >= back), None, "up after {back} s, with a session 9 s later");
        }
    }

    #[test]
    fn persistent_keepalives_do_not_hide_a_block_in_one_direction() {
        // Samples are a little more than a second apart, and a node that reaches others waits longer.
        for phase in 0..22 {
            let found = blocked_at(|second| (true, (second + phase) / 22 * 32, second * 100), |_| true);
            assert!(found.is_some_and(|second| second <= 38), "{phase}: {found:?}");
        }
    }

    #[test]
    fn a_stream_in_one_direction_survives_a_lost_keepalive() {
        let mut peers = BlockedPeers::default();
        for second in 0..60_u64 {
            // The userspace tunnel does not count the bytes of the handshake that follows 15 s of silence.
            let (rx_bytes, handshake_ms) = (second.saturating_sub(10) / 10 * 32, u64::from(second > 16));
            let sample = Sample { node: PEER, connected: true, rx_bytes, tx_bytes: second * 100, handshake_ms };
            assert!(!peers.observe(&[sample], 1, 7) || peers.check(|_| 7).is_none(), "{second}");
        }
    }
}
