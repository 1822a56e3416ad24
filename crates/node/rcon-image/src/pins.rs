//! Content that an operation under way needs though no image refers to it yet. Garbage collection leaves it alone.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, PoisonError},
};

use rcon_types::MutexExt;

use crate::digest::Digest;

/// How many operations need each blob or layer.
#[derive(Debug, Default)]
pub(crate) struct PinTable(Mutex<BTreeMap<Digest, usize>>);

impl PinTable {
    pub(crate) fn contains(&self, digest: &Digest) -> bool {
        self.0.locked().contains_key(digest)
    }

    /// All that is needed now.
    pub(crate) fn all(&self) -> BTreeSet<Digest> {
        self.0.locked().keys().copied().collect()
    }
}

/// What one operation needs; given up when dropped.
#[derive(Debug)]
pub(crate) struct Pins {
    table: Arc<PinTable>,
    held: Mutex<BTreeSet<Digest>>,
}

impl Pins {
    pub(crate) fn new(table: Arc<PinTable>) -> Self {
        Self { table, held: Mutex::default() }
    }

    /// Only to be called while no collection runs: the store's `pin` sees to that.
    pub(crate) fn add(&self, digest: Digest) {
        if self.held.locked().insert(digest) {
            *self.table.0.locked().entry(digest).or_default() += 1;
        }
    }
}

impl Drop for Pins {
    fn drop(&mut self) {
        let mut counts = self.table.0.locked();
        for digest in self.held.get_mut().unwrap_or_else(PoisonError::into_inner).iter() {
            if let Some(count) = counts.get_mut(digest) {
                *count -= 1;
                if *count == 0 {
                    counts.remove(digest);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn content_is_needed_until_the_last_who_needs_it_ends() {
        let table = Arc::new(PinTable::default());
        let (first, second) = (Pins::new(table.clone()), Pins::new(table.clone()));
        let digest = Digest::of(b"x");
        first.add(digest);
        first.add(digest);
        second.add(digest);
        drop(first);
        assert!(table.all().contains(&digest));
        drop(second);
        assert!(table.all().is_empty());
    }
}
