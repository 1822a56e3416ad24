//! Seals a primary's volumes and sends their last snapshot without an order: when the host shuts down, and when it reaches only its standby.
//!
//! The snapshot is a promise for the step of the last order, so no manager takes part. Only a new step makes the volumes writable again.

use std::collections::BTreeSet;

use futures::{StreamExt, future::join_all, stream::FuturesUnordered};
use rcon_engine::Engine;
use rcon_operations::interrupt_containers;
use rcon_peers::client::Peers;
use rcon_proto::v1::{self, FenceOrder, ReplicaAction};
use rcon_session::{limits::REPLICA_POLL, replica_orders::ReplicaOrders};
use rcon_types::{Backoff, Failure, FailureKind};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};
use tracing::{debug, info, warn};

use super::{sender::Sender, wire};
use crate::limits::{
    FIRST_COPY_PATIENCE, HAND_OVER_RETRY, ISOLATION, LAST_SNAPSHOT, LAST_SNAPSHOT_PATIENCE, REPLICA_LONG_RETRY, REPLICA_RETRY,
};

/// The images whose standby has asked for the last snapshot.
#[derive(Default)]
pub(super) struct Requests(watch::Sender<BTreeSet<u64>>);

impl Requests {
    /// Begins a hand-over, unless one of this image is in progress.
    pub(super) fn request(&self, id: u64) {
        self.0.send_if_modified(|ids| ids.insert(id));
    }
}

/// Carries out the requests side by side, for ever.
pub(super) async fn run(last: LastSnapshots<'_>, requests: &Requests) {
    let (mut requested, mut busy, mut running) = (requests.0.subscribe(), BTreeSet::new(), FuturesUnordered::new());
    loop {
        for &id in requested.borrow_and_update().iter() {
            if busy.insert(id) {
                running.push(rcon_spawn::boxed(async move {
                    last.hand_over(id).await;
                    id
                }));
            }
        }
        tokio::select! {
            Some(id) = running.next() => {
                busy.remove(&id);
                requests.0.send_if_modified(|ids| ids.remove(&id));
            }
            _ = requested.changed() => {}
        }
    }
}

/// Sends the last snapshots of this node's images.
#[derive(Clone, Copy)]
pub(crate) struct LastSnapshots<'a> {
    pub(crate) engine: &'a Engine,
    pub(crate) peers: &'a Peers,
    pub(crate) orders: &'a ReplicaOrders,
}

impl LastSnapshots<'_> {
    /// For a host that shuts down, and whose containers have stopped.
    pub(crate) async fn send_all(self) {
        let ids: Vec<u64> = self.orders.watch().borrow().iter().filter(|(_, entry)| is_primary(&entry.order)).map(|(id, _)| *id).collect();
        let send = |id: u64| async move {
            self.orders.note(id, |notes| notes.is_leaving = true);
            // A first copy may take hours, and the host's containers have stopped.
            let is_increment = self.orders.get(id).is_some_and(|entry| entry.has_sent || entry.order.action() == ReplicaAction::HandOver);
            let sent = timeout(if is_increment { LAST_SNAPSHOT } else { FIRST_COPY_PATIENCE }, async {
                let sent = self.seal_and_send(id).await;
                if sent.as_ref().is_err_and(|failure| !matches!(failure.kind, FailureKind::Unavailable | FailureKind::DeadlineExceeded)) {
                    // Volumes that cannot be sealed still give an operator's promotion their last writes.
                    let _ = self.send(id, false).await;
                }
                sent
            });
            let sent = Box::pin(sent).await.unwrap_or_else(|_| Err(Failure::new(FailureKind::DeadlineExceeded, "it took too long")));
            let volumes = self.engine.replica(id).unwrap_or_default().volumes;
            match sent {
                Ok(()) => info!(?volumes, "sent the last snapshot to the standby"),
                Err(failure) => warn!(?volumes, %failure, "could not send the last snapshot; the volumes stay on this host"),
            }
        };
        join_all(ids.into_iter().map(send)).await;
    }

    /// For a node that reaches only the standby. Once it has sealed the volumes, it returns when a manager answers again.
    async fn hand_over(self, id: u64) {
        let image = || self.engine.replica(id).unwrap_or_default();
        let is_isolated = || !self.orders.is_answered_within(ISOLATION);
        if !is_isolated() || !self.orders.get(id).is_some_and(|entry| is_primary(&entry.order)) {
            return;
        }
        // While the containers still run: they are stopped only for a standby that takes complete snapshots, and only for a small one.
        if self.send(id, false).await.is_err() || image().snapshots.last().is_none_or(|newest| newest.incomplete) {
            return sleep(REPLICA_LONG_RETRY).await;
        }
        if !is_isolated() {
            return;
        }
        let volumes = image().volumes;
        info!(?volumes, "no manager answers, and the standby asks for the last snapshot; stopping the volumes' containers");
        self.orders.note(id, |notes| notes.is_leaving = true);
        Box::pin(interrupt_containers(self.engine, &volumes)).await;
        let mut is_sent = false;
        while is_isolated() {
            if !is_sent {
                match self.seal_and_send(id).await {
                    Ok(()) => is_sent = true,
                    Err(failure) if image().sealed => debug!(?volumes, %failure, "could not send the last snapshot"),
                    Err(failure) => {
                        warn!(?volumes, %failure, "could not hand the volumes over; their tasks run here again");
                        self.resume(id).await;
                        return sleep(HAND_OVER_RETRY).await;
                    }
                }
            }
            sleep(REPLICA_POLL).await;
        }
        self.orders.note(id, |notes| notes.is_leaving = false);
    }

    /// Ends a hand-over that has made no promise, but may have left the volumes read-only.
    async fn resume(self, id: u64) {
        let _lock = self.orders.lock(id).await;
        if self.engine.replica(id).is_some_and(|image| !image.sealed)
            && let Err(error) = self.engine.unseal_replica(id).await
        {
            warn!(error = %error.failure(), "could not make the volumes writable again");
        }
        self.orders.note(id, |notes| notes.is_leaving = false);
    }

    /// The patience counts from the first failure, so it ends no stream.
    async fn seal_and_send(self, id: u64) -> Result<(), Failure> {
        let (mut backoff, mut failing_since) = (Backoff::new(REPLICA_RETRY.0, REPLICA_POLL), None);
        loop {
            let sent = self.send(id, true).await;
            if sent.is_ok() || failing_since.get_or_insert_with(Instant::now).elapsed() >= LAST_SNAPSHOT_PATIENCE {
                return sent;
            }
            sleep(backoff.advance()).await;
        }
    }

    /// One attempt under the current order. It waits for a stream that is in progress.
    async fn send(self, id: u64, seal: bool) -> Result<(), Failure> {
        let _lock = self.orders.lock(id).await;
        // The leader has moved the volumes meanwhile, or they have no standby any more.
        let Some(entry) = self.orders.get(id).filter(|entry| is_primary(&entry.order)) else { return Ok(()) };
        let replication = entry.order.replication.clone().unwrap_or_default();
        let is_sealed = wire::status(id, &self.engine.replica(id).unwrap_or_default()).is_sealed_in(&replication);
        match entry.order.action() {
            ReplicaAction::HandOver if entry.done => Ok(()),
            // An order that is not done yet would undo the seal of an earlier step.
            ReplicaAction::Serve if entry.done || is_sealed => {
                let mut sender = Sender::new(self.engine, self.peers, self.orders, &replication, &entry.superseded);
                // Managers that order no fence are not upgraded yet, and would never begin the step that ends the seal.
                Box::pin(sender.send(seal && entry.order.fence() != FenceOrder::Keep)).await
            }
            _ => Err(entry
                .failure
                .clone()
                .unwrap_or_else(|| Failure::new(FailureKind::Unavailable, "the last order is not carried out yet"))),
        }
    }
}

/// Whether the order is for a primary that has a standby.
fn is_primary(order: &v1::ReplicaOrder) -> bool {
    matches!(order.action(), ReplicaAction::Serve | ReplicaAction::HandOver)
        && order.replication.as_ref().is_some_and(|replication| replication.standby().is_some())
}
