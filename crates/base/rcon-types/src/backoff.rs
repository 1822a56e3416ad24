//! Exponential backoff: the delays between attempts. The caller waits, and adds jitter where many nodes retry at once.

use std::time::Duration;

/// A delay that doubles with each failure, up to a limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Backoff {
    first: Duration,
    limit: Duration,
    doublings: u32,
}

impl Backoff {
    /// Starts at `first`. No delay is longer than `limit`.
    #[must_use]
    pub const fn new(first: Duration, limit: Duration) -> Self {
        Self { first, limit, doublings: 0 }
    }

    /// The first delay doubled this many times, for a caller that counts its failures itself.
    #[must_use]
    pub fn delay(&self, doublings: u32) -> Duration {
        self.first.saturating_mul(2_u32.saturating_pow(doublings)).min(self.limit)
    }

    /// The delay before the next attempt.
    #[must_use]
    pub fn current(&self) -> Duration {
        self.delay(self.doublings)
    }

    /// Returns the current delay, and doubles the next one.
    pub fn advance(&mut self) -> Duration {
        let current = self.current();
        self.record(false);
        current
    }

    /// Returns to the first delay after a success, and doubles the delay after a failure.
    pub fn record(&mut self, succeeded: bool) {
        self.doublings = if succeeded { 0 } else { self.doublings.saturating_add(1) };
    }

    /// Returns to the first delay.
    pub fn reset(&mut self) {
        self.doublings = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_doubles_up_to_the_limit_and_a_success_resets_it() {
        let mut backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(5));
        assert_eq!([(); 5].map(|()| backoff.advance().as_secs()), [1, 2, 4, 5, 5]);
        assert_eq!([0, 2, 32, u32::MAX].map(|doublings| backoff.delay(doublings).as_secs()), [1, 4, 5, 5]);
        backoff.record(true);
        assert_eq!(backoff.current().as_secs(), 1);
    }
}
