//! One at a time for each digest: whoever comes second waits, and finds the work done.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, Weak},
};

use rcon_types::MutexExt;

use crate::digest::Digest;

/// Locks by digest, of any kind of lock.
#[derive(Debug)]
pub(crate) struct Turns<L>(Mutex<HashMap<Digest, Weak<L>>>);

impl<L> Default for Turns<L> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<L: Default> Turns<L> {
    /// The lock of a digest; it is forgotten when nobody has it any more.
    pub(crate) fn of(&self, digest: &Digest) -> Arc<L> {
        let mut all = self.0.locked();
        if let Some(lock) = all.get(digest).and_then(Weak::upgrade) {
            return lock;
        }
        all.retain(|_, lock| lock.strong_count() > 0);
        let lock = Arc::<L>::default();
        all.insert(*digest, Arc::downgrade(&lock));
        lock
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_digest_has_one_lock_while_somebody_has_it() {
        let turns = Turns::<Mutex<()>>::default();
        let (a, b) = (Digest::of(b"a"), Digest::of(b"b"));
        let first = turns.of(&a);
        assert!(Arc::ptr_eq(&first, &turns.of(&a)) && !Arc::ptr_eq(&first, &turns.of(&b)));
        drop(first);
        turns.of(&b);
        assert_eq!(turns.0.lock().unwrap().len(), 1);
    }
}
