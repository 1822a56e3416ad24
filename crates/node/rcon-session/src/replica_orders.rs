//! The managers' orders for the images of replicated volumes, and how far each has been carried out.
//!
//! They are never stored: a host that returns must not write to a volume that was promoted elsewhere meanwhile.

use std::{collections::BTreeMap, sync::Mutex};

use rcon_proto::v1::{self, ReplicaAction};
use rcon_types::{Failure, FailureKind, MutexExt};
use tokio::{
    sync::watch,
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

    /// Returns when this node is the primary of a task's replicated volumes, and they are writable. `holds` says whether an image
    /// has a volume now.
    pub async fn until_served(&self, task: &v1::Task, holds: impl Fn(u64, &str) -> bool) -> Result<(), Failure> {
        let mut entries = self.watch();
        for volume in &task.volumes {
            while volume.replicated && !is_served(&entries.borrow_and_update(), volume, &holds)? {
                self.set_wanted(true);
                let _ = timeout(REPLICA_POLL, entries.changed()).await;
            }
        }
        Ok(())
    }
}

/// An order without what is no reason to end a stream.
fn essentials(order: &v1::ReplicaOrder) -> (i32, v1::Replication) {
    let whole = order.replication.clone().unwrap_or_default();
    let (former_ids, failure, arming, arming_step, last_failover) = Default::default();
    (order.action, v1::Replication { former_ids, failure, arming, arming_step, last_failover, ..whole })
}

fn is_served(entries: &BTreeMap<u64, Progress>, volume: &v1::TaskVolume, holds: impl Fn(u64, &str) -> bool) -> Result<bool, Failure> {
    let name = &volume.name;
    for (id, entry) in entries.iter().filter(|(_, entry)| entry.order.replication.as_ref().is_some_and(|own| own.volumes.contains(name))) {
        match (entry.order.action(), &entry.failure) {
            (ReplicaAction::Serve, _) if entry.done && holds(*id, name) => return Ok(true),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_is_served_only_while_the_order_that_was_carried_out_is_current() {
        let (orders, name) = (ReplicaOrders::default(), "data".to_owned());
        let replication = v1::Replication { id: 7, volumes: vec![name.clone()], ..Default::default() };
        let give = |action: ReplicaAction| {
            orders.replace(vec![v1::ReplicaOrder { action: action.into(), replication: Some(replication.clone()), ..Default::default() }]);
        };
        let volume = |must_exist| v1::TaskVolume { name: name.clone(), must_exist, ..Default::default() };
        let check = |must_exist, is_in_image| is_served(&orders.entries.borrow(), &volume(must_exist), |_, _| is_in_image);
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
