//! Controlled Delay (RFC 8289): when a flow whose packets wait too long gets a congestion signal.

use std::time::Duration;

/// The standing delay that is acceptable (RFC 8289 §4.3).
pub const TARGET: Duration = Duration::from_millis(5);
/// How long the delay may stay above the target before the first signal (RFC 8289 §4.2).
pub const INTERVAL: Duration = Duration::from_millis(100);

/// The state of one flow.
#[derive(Debug, Clone, Default)]
pub(super) struct Codel {
    /// When the delay will have been above the target for an interval.
    above_until: Option<Duration>,
    is_signalling: bool,
    next_signal: Duration,
    /// What sets the rate of signals.
    count: u32,
    /// `count` when signalling last began.
    first_count: u32,
}

impl Codel {
    /// Whether a packet that leaves after `delay` signals congestion. The last one of its queue never does: it is no standing queue.
    pub(super) fn signals(&mut self, delay: Duration, is_last: bool, now: Duration) -> bool {
        if delay < TARGET || is_last {
            (self.above_until, self.is_signalling) = (None, false);
            return false;
        }
        if now < *self.above_until.get_or_insert(now + INTERVAL) {
            return false;
        }
        if !self.is_signalling {
            // Soon after the last time, the rate that controlled the queue then is the best guess (RFC 8289 §5.5).
            let is_recent = now.saturating_sub(self.next_signal) < 16 * INTERVAL;
            self.count = if is_recent { (self.count - self.first_count).max(1) } else { 1 };
            (self.first_count, self.is_signalling, self.next_signal) = (self.count, true, now);
        } else if now >= self.next_signal {
            self.count = self.count.saturating_add(1);
        } else {
            return false;
        }
        self.next_signal += INTERVAL.div_f64(f64::from(self.count).sqrt());
        true
    }
}
