//! Bounds the bytes in flight in each [lane](crate::lane)'s socket, so that frames wait in a [backlog](crate::backlog) and not before a slow link. Pure.
//!
//! A thread never sends until a socket blocks, as all other lanes would wait with it. Every so often it asks how much of what it sent has not left
//! the host. Above a limit the lane is full, and the thread asks again each millisecond. As with the kernel's byte queue limits, the limit grows
//! when the socket runs dry in that time and shrinks otherwise, so it follows the rate of the link.

use std::time::Duration;

use crate::{
    lane::{LANES, Lane},
    limits::{
        DATAGRAM_OVERHEAD, FULL_LANE_POLL, IN_FLIGHT_BYTES, LONGEST_CLOCK_STEP, MULTICAST_BURST_BYTES, SENT_BETWEEN_LOOKS,
        UNRESOLVED_PEER_BYTES,
    },
};

/// Of all lanes.
#[derive(Debug, Default)]
pub(crate) struct Congestion([Load; LANES]);

#[derive(Debug)]
struct Load {
    /// Bytes of the socket's buffer that were taken since the last look.
    sent: usize,
    limit: usize,
    /// Bytes that do not count, since the kernel may hold them for peers that are down.
    reserve: usize,
    is_full: bool,
    /// When a full lane was last looked at.
    polled: Option<Duration>,
}

impl Default for Load {
    fn default() -> Self {
        Self { sent: 0, limit: *IN_FLIGHT_BYTES.start(), reserve: 0, is_full: false, polled: None }
    }
}

impl Congestion {
    /// Takes the lane of each peer. A peer that is down must not hold up others: those of its lane, and all where frames are not steered,
    /// since they share a backlog then.
    pub(crate) fn set_peers(&mut self, lanes: impl Iterator<Item = Lane>, is_steered: bool) {
        let mut peers = [0_usize; LANES];
        lanes.for_each(|lane| peers[lane.number()] += 1);
        for (load, peers) in self.0.iter_mut().zip(peers) {
            load.reserve = (peers.saturating_sub(usize::from(is_steered)) * UNRESOLVED_PEER_BYTES).min(*IN_FLIGHT_BYTES.end());
        }
    }

    /// Notes that datagrams with so many bytes in all are on their way, and asks for the bytes in flight when it is time.
    pub(crate) fn note_sent(&mut self, lane: Lane, datagrams: usize, bytes: usize, in_flight: impl FnOnce() -> usize) {
        let load = &mut self.0[lane.number()];
        load.sent += bytes + datagrams * DATAGRAM_OVERHEAD;
        if !load.is_full && load.sent >= SENT_BETWEEN_LOOKS {
            (load.sent, load.is_full) = (0, in_flight() >= load.reserve + load.limit);
        }
    }

    /// Looks at the full lanes whose time has come.
    pub(crate) fn poll(&mut self, now: Duration, in_flight: impl Fn(Lane) -> usize) {
        for (lane, load) in Lane::all().zip(&mut self.0).filter(|(_, load)| load.is_full) {
            let waited = now.saturating_sub(*load.polled.get_or_insert(now));
            if waited < FULL_LANE_POLL {
                continue;
            }
            let bytes = in_flight(lane).saturating_sub(load.reserve);
            // After a longer time the thread was idle or stopped, which says nothing about the link.
            if waited < LONGEST_CLOCK_STEP {
                let limit = if bytes < load.limit / 4 { 2 * load.limit } else { load.limit - load.limit / 16 };
                load.limit = limit.clamp(*IN_FLIGHT_BYTES.start(), *IN_FLIGHT_BYTES.end());
            }
            if bytes < load.limit {
                (load.sent, load.is_full, load.polled) = (0, false, None);
            } else {
                load.polled = Some(now);
            }
        }
    }

    /// Whether frames for this lane should wait.
    pub(crate) fn is_full(&self, lane: Lane) -> bool {
        self.0[lane.number()].is_full
    }

    /// Whether it takes not even a copy of a frame for all peers, which cannot wait for the slowest of them.
    pub(crate) fn overflows(&self, lane: Lane) -> bool {
        self.is_full(lane) && self.0[lane.number()].sent >= MULTICAST_BURST_BYTES
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    const SLOW: Lane = Lane::of_index(0);
    const FRAME: usize = 64 << 10;

    #[test]
    fn a_lane_is_full_by_itself_and_takes_a_little_multicast_all_the_same() {
        let mut congestion = Congestion::default();
        congestion.note_sent(SLOW, 1, 100, || unreachable!("too early for a look"));
        congestion.note_sent(SLOW, 1, SENT_BETWEEN_LOOKS, || usize::MAX);
        assert!(congestion.is_full(SLOW) && !congestion.overflows(SLOW) && !congestion.is_full(Lane::of_index(1)));
        congestion.note_sent(SLOW, 1, MULTICAST_BURST_BYTES, || unreachable!("a full lane is polled by the clock"));
        assert!(congestion.overflows(SLOW));
        congestion.poll(Duration::ZERO, |_| unreachable!("too early for a look"));
        congestion.poll(FULL_LANE_POLL, |_| 0);
        assert!(!congestion.is_full(SLOW) && !congestion.overflows(SLOW));
    }

    #[test]
    fn peers_that_are_down_do_not_fill_a_lane_that_others_depend_on() {
        for (peers, is_steered) in [(3, true), (2, false)] {
            let mut congestion = Congestion::default();
            congestion.set_peers(std::iter::repeat_n(SLOW, peers), is_steered);
            congestion.note_sent(SLOW, 1, FRAME, || 2 * UNRESOLVED_PEER_BYTES + FRAME);
            assert!(!congestion.is_full(SLOW));
        }
    }

    #[test]
    fn a_link_of_any_rate_is_kept_busy_with_a_few_milliseconds_in_flight() {
        let (mut congestion, queued, mut now) = (Congestion::default(), Cell::new(0), Duration::ZERO);
        for mbit in [10_000, 100, 1000, 20_000, 10] {
            let bytes_per_poll = mbit * 125;
            for step in 0..4000 {
                congestion.poll(now, |_| queued.get());
                while !congestion.is_full(SLOW) {
                    queued.set(queued.get() + FRAME);
                    congestion.note_sent(SLOW, 45, FRAME, || queued.get());
                }
                congestion.poll(now, |_| queued.get());
                let most = (3 * bytes_per_poll).max(*IN_FLIGHT_BYTES.start()) + FRAME;
                assert!(step < 3500 || (bytes_per_poll..=most).contains(&queued.get()), "{} bytes at {mbit} Mbit/s", queued.get());
                queued.set(queued.get().saturating_sub(bytes_per_poll));
                now += FULL_LANE_POLL;
            }
        }
    }
}
