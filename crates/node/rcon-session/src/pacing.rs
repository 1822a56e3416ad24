//! How a node's timers follow the cluster's heartbeat interval, so that thousands of nodes do not overload the managers. Pure.

use std::time::Duration;

use rcon_proto::heartbeat::Interval;
use rcon_rpc::Keepalive;

/// How much each further second of the interval adds to the pauses between connection attempts, as a multiple of them.
const BACKOFF_PER_SECOND: u32 = 15;

/// When the interval grows, all sessions hear of it at once. At each heartbeat, one in this many of them connects again.
const REPLACED_ONE_IN: u32 = 4;

/// The keepalive of connections to managers. In a large cluster their heartbeats make pings unnecessary while all is well.
pub(super) fn keepalive(interval: Interval) -> Keepalive {
    if interval == Interval::SHORTEST {
        Keepalive::default()
    } else {
        Keepalive { idle: interval.duration() * 2, timeout: interval.duration(), ..Keepalive::default() }
    }
}

/// Whether a connection that was opened for one interval would send pings between the heartbeats of another.
pub(super) fn needs_new_connection(opened_for: Interval, interval: Interval) -> bool {
    interval > opened_for && interval.duration() >= keepalive(opened_for).idle
}

/// Whether a session that needs a new connection makes it now. One that has just opened need not wait for others.
pub(super) const fn is_turn_to_reconnect(is_first_heartbeat: bool, random: u32) -> bool {
    is_first_heartbeat || random.is_multiple_of(REPLACED_ONE_IN)
}

/// The pause before the next connection attempt, with jitter. `backoff` is the longest pause of a small cluster.
pub(super) fn reconnect_pause(backoff: Duration, interval: Interval, random: u32) -> Duration {
    let scaled = backoff * (1 + BACKOFF_PER_SECOND * (interval.seconds() - 1));
    let (shortest, longest) = (backoff / 2, scaled.min(interval.duration() * 2).max(backoff));
    shortest + (longest - shortest).mul_f64(f64::from(random) / f64::from(u32::MAX))
}

/// How many managers a node skips after the one that it has lost, so that the others get equal shares of that one's nodes.
pub(super) fn managers_to_skip(managers: usize, random: u32) -> usize {
    (random as usize).checked_rem(managers.saturating_sub(1)).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::{RECONNECT, REMOVED_PAUSE, SESSION_PAUSE};

    fn seconds(seconds: u32) -> Interval {
        Interval::from_wire(seconds * 1_000)
    }

    #[test]
    fn reconnections_are_spread_over_more_time_in_a_larger_cluster() {
        let range = |backoff, interval| [0, u32::MAX].map(|random| reconnect_pause(backoff, seconds(interval), random).as_millis());
        assert_eq!([range(RECONNECT.0, 1), range(SESSION_PAUSE, 1)], [[25, 50], [100, 200]]);
        assert_eq!([range(RECONNECT.0, 5), range(SESSION_PAUSE, 5)], [[25, 3_050], [100, 10_000]]);
        assert_eq!(range(REMOVED_PAUSE, 5), [15_000, 30_000]);
    }

    #[test]
    fn the_nodes_of_a_lost_manager_are_spread_over_all_others() {
        // The first manager is lost, so it is the second one's turn.
        let next = |managers| [0, 1, 2, 3].map(|random| (1 + managers_to_skip(managers, random)) % managers);
        assert_eq!([next(1), next(2), next(3), next(5)], [[0; 4], [1; 4], [1, 2, 1, 2], [1, 2, 3, 4]]);
        assert_eq!(managers_to_skip(0, 7), 0);
    }

    #[test]
    fn a_growing_cluster_replaces_a_connection_three_times_and_a_shrinking_one_never() {
        let mut opened_for = Interval::SHORTEST;
        let mut replaced = Vec::new();
        for interval in (1..=8).chain((1..8).rev()).map(seconds) {
            if needs_new_connection(opened_for, interval) {
                opened_for = interval;
                replaced.push(interval.seconds());
            }
        }
        assert_eq!(replaced, [2, 4, 8]);
    }
}
