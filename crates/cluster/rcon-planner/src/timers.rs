//! A queue with at most one wake-up time for each key.

use std::collections::{BTreeMap, BTreeSet};

pub(crate) struct Timers<K> {
    times: BTreeMap<K, u64>,
    queue: BTreeSet<(u64, K)>,
}

impl<K> Default for Timers<K> {
    fn default() -> Self {
        Self { times: BTreeMap::new(), queue: BTreeSet::new() }
    }
}

impl<K: Copy + Ord> Timers<K> {
    /// Replaces the key's time. `None` cancels it.
    pub fn set(&mut self, key: K, at_ms: Option<u64>) {
        if let Some(old) = self.times.remove(&key) {
            self.queue.remove(&(old, key));
        }
        if let Some(at_ms) = at_ms {
            self.times.insert(key, at_ms);
            self.queue.insert((at_ms, key));
        }
    }

    /// Removes and returns the earliest key that is due.
    pub fn pop_due(&mut self, now_ms: u64) -> Option<K> {
        let (_, key) = *self.queue.first().filter(|(at_ms, _)| *at_ms <= now_ms)?;
        self.set(key, None);
        Some(key)
    }

    pub fn next_ms(&self) -> Option<u64> {
        self.queue.first().map(|(at_ms, _)| *at_ms)
    }
}
