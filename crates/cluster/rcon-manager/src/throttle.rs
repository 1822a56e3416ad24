//! Bounds the share of the runtime that computes whole sets of assignments.
//!
//! When a manager is lost, all its nodes open a session with another at once. On wide overlays each set takes tens of milliseconds, and
//! hundreds of those in the run queue would delay Raft's heartbeats until the quorum is lost.

use std::{sync::Arc, thread::available_parallelism};

use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, sleep},
};

use crate::limits::THROTTLED_WORK;

/// One permit for every two cores.
pub struct Throttle(Arc<Semaphore>);

/// After long work it is returned with a delay of the same length, in which the result is encoded and sent.
pub struct WorkPermit {
    permit: OwnedSemaphorePermit,
    began: Instant,
}

impl Default for Throttle {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(available_parallelism().map_or(1, |cores| cores.get().div_ceil(2)))))
    }
}

impl Throttle {
    /// Waits for a permit. Safe to cancel.
    pub async fn acquire(&self) -> WorkPermit {
        let permit = Arc::clone(&self.0).acquire_owned().await.expect("the semaphore is never closed");
        WorkPermit { permit, began: Instant::now() }
    }
}

impl WorkPermit {
    /// Ends the work.
    pub fn finish(self) {
        let took = self.began.elapsed();
        if took >= THROTTLED_WORK.0 {
            rcon_spawn::task(async move {
                sleep(took.min(THROTTLED_WORK.1)).await;
                drop(self.permit);
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn long_work_keeps_its_permit_for_a_while() {
        let throttle = Throttle(Arc::new(Semaphore::new(1)));
        let work = throttle.acquire().await;
        WorkPermit { began: work.began - THROTTLED_WORK.0, ..work }.finish();
        assert_eq!(throttle.0.available_permits(), 0);
        drop(throttle.acquire().await);
        assert_eq!(throttle.0.available_permits(), 1);
    }
}
