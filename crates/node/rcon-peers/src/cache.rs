//! A small cache that drops its least recently used entry when it is full. Pure: the caller passes the time in.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

/// At most `capacity` values, each with the time of its last use.
pub struct Cache<K, V> {
    entries: BTreeMap<K, (V, Instant)>,
    capacity: usize,
}

impl<K: Ord + Copy, V> Cache<K, V> {
    /// An empty cache.
    pub fn new(capacity: usize) -> Self {
        Self { entries: BTreeMap::new(), capacity }
    }

    /// The value of a key, which counts as a use.
    pub fn get(&mut self, key: K, now: Instant) -> Option<&V> {
        let (value, used) = self.entries.get_mut(&key)?;
        *used = now;
        Some(value)
    }

    /// Adds or replaces a value.
    pub fn insert(&mut self, key: K, value: V, now: Instant) {
        if self.entries.len() >= self.capacity
            && !self.entries.contains_key(&key)
            && let Some(oldest) = self.entries.iter().min_by_key(|(_, (_, used))| *used).map(|(key, _)| *key)
        {
            self.entries.remove(&oldest);
        }
        self.entries.insert(key, (value, now));
    }

    /// Drops a value.
    pub fn remove(&mut self, key: K) {
        self.entries.remove(&key);
    }

    /// Drops the values that have not been used for `idle`.
    pub fn expire(&mut self, idle: Duration, now: Instant) {
        self.entries.retain(|_, (_, used)| now.saturating_duration_since(*used) < idle);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_recently_used_value_makes_room_and_idle_ones_expire() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let keys = |cache: &Cache<u8, ()>| cache.entries.keys().copied().collect::<Vec<_>>();
        let mut cache = Cache::new(2);
        cache.insert(1, (), at(0));
        cache.insert(2, (), at(1));
        cache.insert(2, (), at(2));
        assert!(cache.get(1, at(3)).is_some());
        cache.insert(3, (), at(4));
        assert_eq!(keys(&cache), [1, 3]);
        cache.expire(Duration::from_secs(10), at(13));
        assert_eq!(keys(&cache), [3]);
    }
}
