//! The replay window (RFC 6479) over 64-bit counters of which only the low half is sent (as in RFC 4303 §2.2.1).

const WORDS: usize = 128;
/// How far behind the highest counter another is still accepted.
const WINDOW: u64 = (WORDS as u64 - 1) * 64;

/// The counters that have been received.
pub(crate) struct ReplayWindow {
    highest: u64,
    seen: [u64; WORDS],
}

impl ReplayWindow {
    pub(crate) const fn new() -> Self {
        Self { highest: 0, seen: [0; WORDS] }
    }

    /// The counter with this low half that is nearest to the highest one received.
    pub(crate) fn extend(&self, low: u32) -> u64 {
        let distance = low.wrapping_sub(self.highest as u32).cast_signed();
        self.highest.checked_add_signed(distance.into()).unwrap_or(low.into())
    }

    /// Records the counter of an authentic datagram; false if it has been seen, or is too old to tell.
    pub(crate) fn accept(&mut self, counter: u64) -> bool {
        if self.highest.saturating_sub(counter) > WINDOW {
            return false;
        }
        let index = |word: u64| (word % WORDS as u64) as usize;
        for word in (self.highest / 64 + 1..=counter / 64).take(WORDS) {
            self.seen[index(word)] = 0;
        }
        self.highest = self.highest.max(counter);
        let (word, bit) = (&mut self.seen[index(counter / 64)], 1 << (counter % 64));
        let is_new = *word & bit == 0;
        *word |= bit;
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_counter_in_the_window_is_accepted_once_in_any_order() {
        let mut window = ReplayWindow::new();
        for counter in [0, 5, 3, 100_000, 100_000 - WINDOW, 99_999, 100_000 + WORDS as u64 * 64] {
            assert!(window.accept(counter), "{counter}");
            assert!(!window.accept(counter), "{counter}");
        }
        assert!(!window.accept(100_001));
    }

    #[test]
    fn counters_go_on_beyond_32_bits() {
        let mut window = ReplayWindow::new();
        for counter in [1 << 30, 2 << 30, 3 << 30, (1 << 32) - 2, (1 << 32) + 1, (1 << 32) - 1] {
            assert_eq!(window.extend(counter as u32), counter);
            assert!(window.accept(counter));
        }
    }
}
