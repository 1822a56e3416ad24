//! Takes the standard library's locks and ignores poisoning, so that a panic in one request does not fail every later one.

use std::sync::{Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

/// Locks a [`Mutex`], even if a previous holder panicked.
pub trait MutexExt<T: ?Sized> {
    /// Blocks until the lock is taken.
    fn locked(&self) -> MutexGuard<'_, T>;
}

impl<T: ?Sized> MutexExt<T> for Mutex<T> {
    fn locked(&self) -> MutexGuard<'_, T> {
        self.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Locks a [`RwLock`], even if a previous writer panicked.
pub trait RwLockExt<T> {
    /// Blocks until it has shared access.
    fn read_locked(&self) -> RwLockReadGuard<'_, T>;
    /// Blocks until it has exclusive access.
    fn write_locked(&self) -> RwLockWriteGuard<'_, T>;
}

impl<T> RwLockExt<T> for RwLock<T> {
    fn read_locked(&self) -> RwLockReadGuard<'_, T> {
        self.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write_locked(&self) -> RwLockWriteGuard<'_, T> {
        self.write().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_is_usable_after_its_holder_panicked() {
        let (mutex, shared) = (Mutex::new(1), RwLock::new(2));
        let outcome = std::panic::catch_unwind(|| {
            let _guards = (mutex.locked(), shared.write_locked());
            panic!("while both are held");
        });
        assert!(outcome.is_err() && mutex.is_poisoned() && shared.is_poisoned());
        *shared.write_locked() += *mutex.locked();
        assert_eq!(*shared.read_locked(), 3);
    }
}
