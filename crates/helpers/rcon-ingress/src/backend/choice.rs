//! Weighted round robin over a route's backends, which passes over those that are failing or draining.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Instant,
};

use rcon_types::MutexExt;

use super::Pool;
use crate::control::Fault;

#[derive(Debug)]
pub(crate) struct Backends {
    /// The preferred ones first.
    pools: Vec<Arc<Pool>>,
    /// For each preferred one, the sum of the weights up to and including its own.
    sums: Vec<u64>,
    turn: AtomicU64,
}

impl Backends {
    /// Draining backends get no requests if the others have half of the tasks, and so can take the load. No weight is 0.
    pub(crate) fn new(mut pools: Vec<Arc<Pool>>) -> Self {
        let weight = |pool: &Arc<Pool>| u64::from(pool.backend.weight);
        pools.sort_by_key(|pool| pool.backend.draining);
        let steady = pools.partition_point(|pool| !pool.backend.draining);
        let has_enough = pools[..steady].iter().map(weight).sum::<u64>() >= pools[steady..].iter().map(weight).sum::<u64>();
        let preferred = if has_enough { &pools[..steady] } else { &pools[..] };
        let add = |sum: &mut u64, pool: &Arc<Pool>| {
            *sum += weight(pool);
            Some(*sum)
        };
        let sums = preferred.iter().scan(0, add).collect();
        Self { pools, sums, turn: AtomicU64::new(0) }
    }

    pub(super) fn pools(&self) -> &[Arc<Pool>] {
        &self.pools
    }

    /// The backend of `task`, unless that is 0 or gone, or has been failing for more than a moment.
    pub(crate) fn of_task(&self, task: u64, now: Instant) -> Option<&Arc<Pool>> {
        if task == 0 {
            return None;
        }
        let own = self.pools.iter().find(|pool| pool.backend.task == task);
        own.filter(|pool| !pool.is_failing(now) || pool.health.locked().fault(now).is_none())
    }

    /// `None` only if there is no backend at all.
    pub(crate) fn choose(&self, now: Instant) -> Option<&Arc<Pool>> {
        let total = *self.sums.last()?;
        let turn = self.turn.fetch_add(1, Relaxed);
        let first = &self.pools[self.sums.partition_point(|sum| *sum <= turn % total)];
        if !first.is_failing(now) {
            return Some(first);
        }
        // A failing backend's share is spread over all others.
        let working = || self.pools.iter().filter(|pool| !pool.is_failing(now));
        let index = (turn / total).checked_rem(working().count() as u64);
        index.and_then(|index| working().nth(index as usize)).or(Some(first))
    }

    /// The fault of the first backend, if all have one. One that is unreachable among others is left to its node's heartbeat.
    pub(crate) fn fault(&self, now: Instant) -> Option<Fault> {
        let faults: Vec<Fault> = self.pools.iter().filter_map(|pool| pool.health.locked().fault(now)).collect();
        if faults.len() == self.pools.len() {
            return faults.first().copied();
        }
        faults.contains(&Fault::Refused).then_some(Fault::PartlyRefused)
    }

    /// Whether a backend is known to accept connections; `None` without backends.
    pub(crate) fn connected(&self) -> Option<bool> {
        (!self.pools.is_empty()).then(|| self.pools.iter().any(|pool| pool.health.locked().accepts()))
    }

    /// The backends to try while none is known to accept connections: the first, and after a failure all others.
    pub(super) fn untried(&self) -> impl Iterator<Item = &Arc<Pool>> {
        let count = match self.connected() {
            Some(false) if self.pools.iter().any(|pool| pool.health.locked().needs_probe()) => self.pools.len(),
            Some(false) => 1,
            _ => 0,
        };
        self.pools.iter().filter(|pool| !pool.health.locked().needs_probe()).take(count)
    }

    pub(crate) fn are_all_failing(&self, now: Instant) -> bool {
        self.pools.iter().all(|pool| pool.is_failing(now))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::control::Backend;

    fn backends(weights: [(u32, bool); 3]) -> Backends {
        let backend =
            |port, (weight, draining)| Backend { address: ([127, 0, 0, 1], port).into(), weight, generation: 0, draining, task: 0 };
        Backends::new((0_u16..).zip(weights).map(|(port, weight)| Arc::new(Pool::new(backend(port, weight)))).collect())
    }

    fn shares(backends: &Backends, now: Instant) -> [u32; 3] {
        let mut shares = [0; 3];
        for _ in 0..60 {
            shares[usize::from(backends.choose(now).unwrap().backend.address.port())] += 1;
        }
        shares
    }

    #[test]
    fn backends_get_requests_by_their_weights_unless_they_fail() {
        let (backends, now) = (backends([(1, false), (2, false), (3, false)]), Instant::now());
        assert_eq!(shares(&backends, now), [10, 20, 30]);
        let later = now + Duration::from_secs(1);
        backends.pools[0].avoid_until(later);
        assert_eq!(shares(&backends, now), [0, 25, 35]);
        assert_eq!(shares(&backends, later), [10, 20, 30]);
        backends.pools.iter().for_each(|pool| pool.avoid_until(later));
        assert_eq!(shares(&backends, now), [10, 20, 30]);
    }

    #[test]
    fn a_draining_backend_is_spared_only_if_the_others_can_take_its_load() {
        assert_eq!(shares(&backends([(2, true), (1, false), (1, false)]), Instant::now()), [0, 30, 30]);
        assert_eq!(shares(&backends([(4, true), (1, false), (1, false)]), Instant::now()), [40, 10, 10]);
        assert!(Backends::new(Vec::new()).choose(Instant::now()).is_none());
    }
}
