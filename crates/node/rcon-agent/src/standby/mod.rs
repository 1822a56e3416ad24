//! Volumes with a standby: reports this node's images, carries out the managers' orders, and sends and receives snapshots.
//!
//! The managers decide which node is the primary. The rules by which a node refuses an order are in `rcon_proto::replication`.

mod history;
mod images;
mod last_snapshot;
mod lease_holder;
mod leases;
mod read_only;
mod receiver;
mod reports;
mod scrub;
mod sender;
mod set_aside;
mod verifier;
mod wire;
mod worker;

use std::{collections::BTreeSet, sync::Arc};

use futures::{StreamExt, stream::FuturesUnordered};
use rcon_membership::volume_inventory::VolumeInventory;
use rcon_operations::Volumes;
use rcon_session::replica_orders::Progress;
use rcon_spawn::BoxFuture;

pub(crate) use self::history::{run_snapshot_task, take_before_start};
pub(crate) use self::last_snapshot::LastSnapshots;
pub(crate) use self::leases::{Leases, Stopping};
pub(crate) use self::receiver::Receiver;
pub(crate) use self::verifier::Verifier;
pub(crate) use self::wire::history_entry;
use self::worker::Worker;

/// Follows the managers' orders, for ever.
pub(crate) async fn run(leases: Arc<Leases>, volumes: Volumes, inventory: VolumeInventory) {
    let (engine, ledger, peers) = (leases.engine.clone(), leases.ledger.clone(), leases.peers.clone());
    let worker = Worker {
        leases,
        requests: last_snapshot::Requests::default(),
        volumes: volumes.ignoring_finished_tasks(ledger.clone()),
        engine,
        ledger,
        peers,
        inventory,
    };
    let last = LastSnapshots { engine: &worker.engine, peers: &worker.peers, orders: worker.ledger.replica_orders() };
    tokio::join!(
        Box::pin(reports::run(&worker.engine, &worker.ledger, worker.peers.members())),
        dispatch(&worker),
        Box::pin(history::take_hourly(&worker.engine)),
        Box::pin(last_snapshot::run(last, &worker.requests)),
        Box::pin(read_only::run(&worker.engine, worker.ledger.replica_orders()))
    );
}

/// Carries out each image's orders one after the other, so that no step of an old order follows one of its successor.
/// Its lease is kept beside them, and outlasts them.
async fn dispatch(worker: &Worker) {
    tokio::join!(
        for_each_image(worker, |worker, id, progress| Box::pin(worker.follow(id, progress))),
        for_each_image(worker, |worker, id, _| Box::pin(lease_holder::run(worker, id))),
        Box::pin(worker.leases.follow_members()),
    );
}

/// Keeps one call of `follow` running for each image that has an order, for ever.
async fn for_each_image(worker: &Worker, follow: fn(&Worker, u64, Progress) -> BoxFuture<'_, ()>) {
    let (mut entries, mut busy, mut running) = (worker.ledger.replica_orders().watch(), BTreeSet::new(), FuturesUnordered::new());
    loop {
        for (id, progress) in entries.borrow_and_update().iter() {
            if busy.insert(*id) {
                let (id, progress) = (*id, progress.clone());
                running.push(rcon_spawn::boxed(async move {
                    follow(worker, id, progress).await;
                    id
                }));
            }
        }
        tokio::select! {
            Some(id) = running.next() => {
                busy.remove(&id);
            }
            _ = entries.changed() => {}
        }
    }
}
