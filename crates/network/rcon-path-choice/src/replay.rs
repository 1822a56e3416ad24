//! Detects replayed messages without a clock.
//!
//! Each state machine is an *instance* with a random id, and counts its messages. An unknown instance may be a peer that has restarted
//! or an old recording, so it is believed only when it has answered one of our probes.

use std::collections::VecDeque;

use crate::{Rejected, limits::MAX_INSTANCES};

/// The instances of the peer that have been heard.
#[derive(Debug, Default)]
pub(crate) struct Instances {
    confirmed: Option<Window>,
    others: VecDeque<Window>,
}

/// The counters of one instance that have been received.
#[derive(Debug)]
struct Window {
    instance: u64,
    highest: u64,
    /// Bit `n` stands for `highest - n`.
    seen: u128,
    /// Whether a later instance has been confirmed.
    replaced: bool,
}

impl Instances {
    /// The instance that has last answered a probe.
    pub(crate) fn confirmed(&self) -> Option<u64> {
        self.confirmed.as_ref().map(|window| window.instance)
    }

    /// Records an authentic message.
    pub(crate) fn admit(&mut self, instance: u64, counter: u64) -> Result<(), Rejected> {
        if let Some(window) = self.confirmed.iter_mut().chain(&mut self.others).find(|window| window.instance == instance) {
            return window.admit(counter);
        }
        self.remember(Window { instance, highest: counter, seen: 1, replaced: false });
        Ok(())
    }

    /// An admitted instance has answered a probe. Returns whether it is a new one.
    pub(crate) fn confirm(&mut self, instance: u64) -> bool {
        let Some(index) = self.others.iter().position(|window| window.instance == instance) else { return false };
        if let Some(previous) = std::mem::replace(&mut self.confirmed, self.others.remove(index)) {
            self.remember(Window { replaced: true, ..previous });
        }
        true
    }

    /// Lets replaced instances be confirmed again. A late answer of an ended instance may have replaced the one that runs.
    pub(crate) fn readmit_replaced(&mut self) {
        for window in &mut self.others {
            window.replaced = false;
        }
    }

    fn remember(&mut self, window: Window) {
        self.others.truncate(MAX_INSTANCES - 1);
        self.others.push_front(window);
    }
}

impl Window {
    fn admit(&mut self, counter: u64) -> Result<(), Rejected> {
        let shifted = |bits: u128, by: u64| u32::try_from(by).ok().and_then(|by| bits.checked_shl(by)).unwrap_or(0);
        if counter > self.highest {
            self.seen = shifted(self.seen, counter - self.highest);
            self.highest = counter;
        }
        let bit = shifted(1, self.highest - counter);
        if self.replaced || bit == 0 || self.seen & bit != 0 {
            return Err(Rejected::Replayed);
        }
        self.seen |= bit;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_counter_is_admitted_once_in_any_order_within_the_window() {
        let mut instances = Instances::default();
        let admitted = [5, 3, 5, 3, 200, 73, 72, u64::MAX, 200].map(|counter| instances.admit(1, counter).is_ok());
        assert_eq!(admitted, [true, true, false, false, true, true, false, true, false]);
    }

    #[test]
    fn recordings_do_not_displace_the_confirmed_instance_and_a_replaced_one_is_refused() {
        let mut instances = Instances::default();
        instances.admit(1, 1).unwrap();
        assert!(instances.confirm(1) && !instances.confirm(1));
        (2..100).for_each(|instance| instances.admit(instance, 1).unwrap());
        assert_eq!((instances.confirmed(), instances.admit(1, 1)), (Some(1), Err(Rejected::Replayed)));
        assert!(instances.confirm(99));
        assert_eq!(instances.admit(1, 2), Err(Rejected::Replayed));
    }
}
