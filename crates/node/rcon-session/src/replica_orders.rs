//! The managers' orders for the images of replicated volumes, and how far each has been carried out.
//!
//! They are never stored: a host that returns must not write to a volume that was promoted elsewhere meanwhile.

use std::collections::BTreeMap;

use rcon_proto::v1::{self, ReplicaAction};
use rcon_types::{Failure, FailureKind};
use tokio::{sync::watch, time::timeout};
use tokio_util::sync::CancellationToken;

use crate::limits::REPLICA_POLL;

/// The orders by the id of their image.
#[derive(Default)]
pub struct ReplicaOrders {
    entries: watch::Sender<BTreeMap<u64, Progress>>,
    /// Whether a manager or a task waits for this node to ask for orders.
    wanted: watch::Sender<bool>,
}

/// One order.
#[derive(Clone, Default)]
pub struct Progress {
    /// The order, as the manager gave it.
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
        let essentials = |mut order: v1::ReplicaOrder| {
            let replication = order.replication.as_mut()?;
            // These are no reason to end a stream.
            replication.former_ids.clear();
            replication.failure.clear();
            let id = replication.id;
            Some((id, order))
        };
        let orders: BTreeMap<_, _> = orders.into_iter().filter_map(essentials).collect();
        self.entries.send_if_modified(|entries| {
            let before = entries.len();
            entries.iter().filter(|(id, entry)| orders.get(*id) != Some(&entry.order)).for_each(|(_, entry)| entry.superseded.cancel());
            entries.retain(|_, entry| !entry.superseded.is_cancelled());
            let is_changed = entries.len() != before || entries.len() != orders.len();
            for (id, order) in orders {
                entries.entry(id).or_insert_with(|| Progress { order, ..Progress::default() });
            }
            is_changed
        });
    }

    /// Stores progress unless its order was superseded, and has the images reported.
    pub fn update(&self, id: u64, progress: Progress) {
        self.entries.send_modify(|entries| {
            if !progress.superseded.is_cancelled() {
                entries.insert(id, progress);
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
            orders.replace(vec![v1::ReplicaOrder { action: action.into(), replication: Some(replication.clone()) }]);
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
