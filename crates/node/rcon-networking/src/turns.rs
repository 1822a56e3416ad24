//! One thing at a time for each container's networks: they are made for a run and taken down after it, by different tasks.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, Weak},
};

use rcon_types::{ContainerId, MutexExt};
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};

type Queue = AsyncMutex<()>;

/// Who waits for which container.
#[derive(Debug, Default)]
pub struct Turns(Mutex<BTreeMap<ContainerId, Weak<Queue>>>);

/// The hold on a container's networks; let go when dropped.
#[derive(Debug)]
pub struct Turn(#[allow(dead_code, reason = "held, never read")] OwnedMutexGuard<()>);

impl Turns {
    /// Waits until nobody else works on the container's networks.
    pub async fn take(&self, container: ContainerId) -> Turn {
        Turn(self.queue(container).lock_owned().await)
    }

    /// The same without waiting; none while somebody else works on them.
    pub(crate) fn try_take(&self, container: ContainerId) -> Option<Turn> {
        self.queue(container).try_lock_owned().ok().map(Turn)
    }

    fn queue(&self, container: ContainerId) -> Arc<Queue> {
        let mut queues: MutexGuard<'_, _> = self.0.locked();
        if let Some(queue) = queues.get(&container).and_then(Weak::upgrade) {
            return queue;
        }
        queues.retain(|_, queue| queue.strong_count() > 0);
        let queue = Arc::new(Queue::default());
        queues.insert(container, Arc::downgrade(&queue));
        queue
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_container_has_one_turn_at_a_time_and_others_do_not_wait_for_it() {
        let turns = Turns::default();
        let [one, other] = [1, 2].map(|number| ContainerId::from_bytes([number; 32]));
        let turn = turns.take(one).await;
        assert!(turns.try_take(one).is_none());
        drop(turns.take(other).await);
        drop(turn);
        drop(turns.take(one).await);
        assert!(turns.0.lock().unwrap().len() <= 2);
    }
}
