//! The managers' orders for the images of replicated volumes, and how far each has been carried out.
//!
//! They are never stored: a host that returns must not write to a volume that was promoted elsewhere meanwhile.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use rcon_engine::ReplicaInfo;
use rcon_proto::v1::{self, ReplicaAction};
use rcon_types::{Failure, FailureKind, MutexExt};
use tokio::{
    sync::{Mutex as AsyncMutex, OwnedMutexGuard, watch},
    time::{Instant, timeout},
};
use tokio_util::sync::CancellationToken;

use crate::limits::REPLICA_POLL;

/// The orders by the id of their image.
#[derive(Default)]
pub struct ReplicaOrders {
    entries: watch::Sender<BTreeMap<u64, Progress>>,
    /// Whether a manager or a task waits for this node to ask for orders.
    wanted: watch::Sender<bool>,
    notes: Mutex<BTreeMap<u64, Notes>>,
    /// When the last list of orders came.
    answered: Mutex<Option<Instant>>,
    locks: Mutex<BTreeMap<u64, Arc<AsyncMutex<()>>>>,
}

/// What a node knows of an image only in memory. Fields without a comment are as in [`v1::ReplicaStatus`].
#[derive(Clone, Default, PartialEq)]
#[expect(missing_docs, reason = "the message documents them")]
pub struct Notes {
    pub has_lease: bool,
    pub fenced_step: Option<v1::Term>,
    pub disarm_reason: String,
    pub primary_is_silent: bool,
    pub is_leaving: bool,
    pub scrubbed_step: Option<v1::Term>,
    pub missing_images: Vec<String>,
    /// On a primary: the last snapshot that the standby has acknowledged, and the latest moment at which the volumes were equal to it.
    /// Its `taken_ms` is that moment too.
    pub acknowledged: Option<(v1::ReplicaSnapshot, Instant)>,
    /// On a primary: the standby has answered the last request for a lease, by which it learns that the volumes are unchanged.
    pub is_heard: bool,
    /// On a primary: whether the standby had each entry of the history after the last attempt to send them.
    pub mirrored: BTreeMap<u32, bool>,
    /// On a standby: the snapshot of the primary's last request for a lease.
    pub confirmed: Option<v1::ReplicaSnapshot>,
}

/// One order.
#[derive(Clone, Default)]
pub struct Progress {
    /// The order, as a manager last gave it. What does not end a stream, such as the fence, changes in place.
    pub order: v1::ReplicaOrder,
    /// Cancelled when the order is replaced or withdrawn.
    pub superseded: CancellationToken,
    /// It has been carried out. With SERVE, that does not include sending.
    pub done: bool,
    /// With SERVE: the standby has got a snapshot under this order, or there is none.
    pub has_sent: bool,
    /// Why the order has not been carried out.
    pub failure: Option<Failure>,
}

impl ReplicaOrders {
    /// Follows all orders, by their ids.
    pub fn watch(&self) -> watch::Receiver<BTreeMap<u64, Progress>> {
        self.entries.subscribe()
    }

    /// The order with this id.
    pub fn get(&self, id: u64) -> Option<Progress> {
        self.entries.borrow().get(&id).cloned()
    }

    /// Follows the value of [`Self::set_wanted`].
    pub fn wanted(&self) -> watch::Receiver<bool> {
        self.wanted.subscribe()
    }

    /// Records whether this node has a reason to ask a manager for orders.
    pub fn set_wanted(&self, wanted: bool) {
        self.wanted.send_if_modified(|old| std::mem::replace(old, wanted) != wanted);
    }

    /// Takes the complete list of orders. An unchanged one keeps its progress.
    pub fn replace(&self, orders: Vec<v1::ReplicaOrder>) {
        let orders: BTreeMap<_, _> = orders.into_iter().filter_map(|order| Some((order.replication.as_ref()?.id, order))).collect();
        self.notes.locked().retain(|id, _| orders.contains_key(id));
        *self.answered.locked() = Some(Instant::now());
        self.entries.send_if_modified(|entries| {
            let is_changed = !entries.values().map(|entry| &entry.order).eq(orders.values());
            let replaced = entries.iter().filter(|(id, entry)| orders.get(*id).map(essentials) != Some(essentials(&entry.order)));
            replaced.for_each(|(_, entry)| entry.superseded.cancel());
            entries.retain(|_, entry| !entry.superseded.is_cancelled());
            for (id, order) in orders {
                entries.entry(id).or_default().order = order;
            }
            is_changed
        });
    }

    /// Whether a manager's orders have arrived within this time.
    pub fn is_answered_within(&self, time: Duration) -> bool {
        self.answered.locked().is_some_and(|answered| answered.elapsed() < time)
    }

    /// Excludes others from carrying out an order for an image, and from sending its snapshots. Read the order afterwards.
    pub async fn lock(&self, id: u64) -> OwnedMutexGuard<()> {
        let lock = {
            let mut locks = self.locks.locked();
            locks.retain(|_, lock| Arc::strong_count(lock) > 1);
            locks.entry(id).or_default().clone()
        };
        lock.lock_owned().await
    }

    /// What this process knows of an image beyond its files.
    pub fn notes(&self, id: u64) -> Notes {
        self.notes.locked().get(&id).cloned().unwrap_or_default()
    }

    /// Changes the notes of an image, and has it reported if they differ.
    pub fn note(&self, id: u64, change: impl FnOnce(&mut Notes)) {
        let mut all = self.notes.locked();
        let notes = all.entry(id).or_default();
        let before = notes.clone();
        change(notes);
        let is_changed = *notes != before;
        drop(all);
        if is_changed {
            self.report();
        }
    }

    /// Stores progress unless its order was superseded, and has the images reported.
    pub fn update(&self, id: u64, progress: Progress) {
        self.entries.send_modify(|entries| {
            if let Some(entry) = entries.get_mut(&id).filter(|_| !progress.superseded.is_cancelled()) {
                *entry = Progress { order: std::mem::take(&mut entry.order), ..progress };
            }
        });
    }

    /// Withdraws the failure of an earlier attempt, while a long one makes progress.
    pub fn clear_failure(&self, id: u64) {
        self.entries.send_if_modified(|entries| entries.get_mut(&id).and_then(|entry| entry.failure.take()).is_some());
    }

    /// Has the images reported.
    pub fn report(&self) {
        self.entries.send_modify(|_| {});
    }

    /// Whether no container may start with an image's volumes for now: they await a remount, or are being handed over.
    pub fn is_suspended(&self, id: u64, image: &ReplicaInfo) -> bool {
        image.sealed || image.is_read_only || self.notes.locked().get(&id).is_some_and(|notes| notes.is_leaving)
    }

    /// Returns when this node is the primary of a task's replicated volumes, and they are writable. `image` gives an image as it is now.
    pub async fn until_served(&self, task: &v1::Task, image: impl Fn(u64) -> ReplicaInfo) -> Result<(), Failure> {
        let mut entries = self.watch();
        for volume in &task.volumes {
            while volume.replicated && !self.is_served(&entries.borrow_and_update(), volume, &image)? {
                self.set_wanted(true);
                let _ = timeout(REPLICA_POLL, entries.changed()).await;
            }
        }
        Ok(())
    }

    fn is_served(
        &self,
        entries: &BTreeMap<u64, Progress>,
        volume: &v1::TaskVolume,
        image: impl Fn(u64) -> ReplicaInfo,
    ) -> Result<bool, Failure> {
        let name = &volume.name;
        for (id, entry) in
            entries.iter().filter(|(_, entry)| entry.order.replication.as_ref().is_some_and(|own| own.volumes.contains(name)))
        {
            let image = image(*id);
            match (entry.order.action(), &entry.failure) {
                // A remount or the leader's next step ends that.
                (ReplicaAction::Serve, _) if self.is_suspended(*id, &image) || (entry.done && image.is_broken) => {}
                (ReplicaAction::Serve, _) if entry.done && image.volumes.iter().any(|own| own.as_str() == name) => return Ok(true),
                // The order is about a removed volume of that name. The managers replace it when they hear of the removal.
                (ReplicaAction::Serve, _) if entry.done && !volume.must_exist => {}
                (ReplicaAction::Serve, _) if entry.done => {
                    return Err(Failure::new(FailureKind::NotFound, format!("volume `{name}` is missing in its image on this node")));
                }
                (ReplicaAction::Serve | ReplicaAction::Convert, Some(failure)) => {
                    return Err(failure.clone().during(format!("could not prepare the replicated volume `{name}`")));
                }
                _ => {}
            }
        }
        Ok(false)
    }
}

/// An order without what is no reason to end a stream.
fn essentials(order: &v1::ReplicaOrder) -> (i32, v1::Replication) {
    let whole = order.replication.clone().unwrap_or_default();
    let (former_ids, failure, arming, arming_step, last_failover) = Default::default();
    (order.action, v1::Replication { former_ids, failure, arming, arming_step, last_failover, ..whole })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn image() -> ReplicaInfo {
        ReplicaInfo { volumes: ["data".parse().unwrap()].into(), ..Default::default() }
    }

    #[test]
    fn a_task_waits_for_a_remount_or_a_new_step_and_does_not_fail() {
        let orders = ReplicaOrders::default();
        let replication = Some(v1::Replication { id: 7, volumes: vec!["data".to_owned()], ..Default::default() });
        orders.replace(vec![v1::ReplicaOrder { action: ReplicaAction::Serve.into(), replication, ..Default::default() }]);
        let volume = v1::TaskVolume { name: "data".to_owned(), must_exist: true, ..Default::default() };
        let check = |image: ReplicaInfo| orders.is_served(&orders.entries.borrow(), &volume, |_| image.clone()).ok();
        let failure = Some(Failure::new(FailureKind::FailedPrecondition, "refused"));
        orders.update(7, Progress { failure, ..orders.get(7).unwrap() });
        let images = [
            ReplicaInfo { sealed: true, ..image() },
            ReplicaInfo { is_read_only: true, ..image() },
            ReplicaInfo { is_broken: true, ..image() },
        ];
        assert_eq!(images.clone().map(check), [Some(false), Some(false), None]);
        orders.update(7, Progress { done: true, ..orders.get(7).unwrap() });
        assert_eq!(images.map(check), [Some(false); 3]);
        assert_eq!(check(image()), Some(true));
        orders.note(7, |notes| notes.is_leaving = true);
        assert_eq!(check(image()), Some(false));
    }

    #[test]
    fn a_volume_is_served_only_while_the_order_that_was_carried_out_is_current() {
        let (orders, name) = (ReplicaOrders::default(), "data".to_owned());
        let replication = v1::Replication { id: 7, volumes: vec![name.clone()], ..Default::default() };
        let give = |action: ReplicaAction| {
            orders.replace(vec![v1::ReplicaOrder { action: action.into(), replication: Some(replication.clone()), ..Default::default() }]);
        };
        let volume = |must_exist| v1::TaskVolume { name: name.clone(), must_exist, ..Default::default() };
        let check = |must_exist, is_in_image: bool| {
            orders.is_served(&orders.entries.borrow(), &volume(must_exist), |_| if is_in_image { image() } else { ReplicaInfo::default() })
        };
        let served = || check(true, true).unwrap();
        give(ReplicaAction::Serve);
        assert!(!served());
        let done = Progress { done: true, ..orders.get(7).unwrap() };
        orders.update(7, done.clone());
        give(ReplicaAction::Serve);
        assert!(served());
        assert!(check(true, false).is_err() && !check(false, false).unwrap(), "the volume has been removed from the image");
        give(ReplicaAction::HandOver);
        give(ReplicaAction::Serve);
        orders.update(7, done);
        assert!(!served());
    }
}
