//! Shares the relay's descriptors among its ports, so that the clients of one port cannot lock out those of another.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use nix::sys::resource::{Resource, getrlimit};

use crate::limits;

/// The connections and UDP clients that all ports together may have beyond their guaranteed ones.
#[derive(Debug)]
pub(crate) struct Pool {
    free: Arc<AtomicUsize>,
}

/// One port's access to the pool.
#[derive(Debug, Clone)]
pub(crate) struct Budget {
    free: Arc<AtomicUsize>,
    guaranteed: Arc<AtomicUsize>,
    borrowed: Arc<AtomicUsize>,
}

/// Permits one connection or UDP client until it is dropped.
#[derive(Debug)]
pub(crate) struct Permit {
    budget: Budget,
    is_borrowed: bool,
}

impl Pool {
    /// A pool that uses at most half of this process's descriptors, at two for each connection.
    pub(crate) fn new() -> Self {
        let descriptors = getrlimit(Resource::RLIMIT_NOFILE).ok().and_then(|(soft, _)| usize::try_from(soft).ok());
        Self::of_size(descriptors.map_or(limits::POOL, |descriptors| limits::POOL.min(descriptors / 4)))
    }

    fn of_size(size: usize) -> Self {
        Self { free: Arc::new(AtomicUsize::new(size)) }
    }

    /// The budget of another port.
    pub(crate) fn budget(&self) -> Budget {
        Budget { free: Arc::clone(&self.free), guaranteed: Arc::new(AtomicUsize::new(limits::GUARANTEED)), borrowed: Arc::default() }
    }
}

impl Budget {
    /// Takes a guaranteed permit, or borrows one while the pool has more left than this port has borrowed.
    pub(crate) fn acquire(&self) -> Option<Permit> {
        let take = |count: &AtomicUsize, keep: usize| count.try_update(Relaxed, Relaxed, |left| (left > keep).then(|| left - 1)).is_ok();
        let is_borrowed = !take(&self.guaranteed, 0);
        if is_borrowed {
            if !take(&self.free, self.borrowed.load(Relaxed)) {
                return None;
            }
            self.borrowed.fetch_add(1, Relaxed);
        }
        Some(Permit { budget: self.clone(), is_borrowed })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        if self.is_borrowed {
            self.budget.borrowed.fetch_sub(1, Relaxed);
            self.budget.free.fetch_add(1, Relaxed);
        } else {
            self.budget.guaranteed.fetch_add(1, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn exhaust(budget: &Budget) -> Vec<Permit> {
        std::iter::from_fn(|| budget.acquire()).collect()
    }

    #[test]
    fn each_port_gets_half_of_what_is_left_and_never_less_than_its_guarantee() {
        let pool = Pool::of_size(8);
        let held: Vec<Vec<Permit>> = (0..6).map(|_| exhaust(&pool.budget())).collect();
        assert_eq!(Vec::from_iter(held.iter().map(|permits| permits.len() - limits::GUARANTEED)), [4, 2, 1, 1, 0, 0]);
        drop(held);
        assert_eq!(exhaust(&pool.budget()).len(), limits::GUARANTEED + 4);
    }

    #[test]
    fn a_single_busy_port_reaches_the_documented_limit() {
        assert_eq!(exhaust(&Pool::of_size(limits::POOL).budget()).len(), limits::GUARANTEED + limits::CONNECTIONS);
    }
}
