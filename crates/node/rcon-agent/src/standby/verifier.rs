//! Checks that this node could take over the volumes whose standby it is: it scrubs their snapshots, and has their services' images.

use std::{collections::BTreeSet, sync::Arc};

use futures::{StreamExt, stream::FuturesUnordered};
use rcon_engine::Engine;
use rcon_operations::Images;
use rcon_proto::v1::ReplicaAction;
use rcon_session::{ledger::Ledger, replica_orders::Progress};

use super::{images, scrub};

/// The parts of the node that the checks use.
pub(crate) struct Verifier {
    pub(crate) engine: Engine,
    pub(crate) ledger: Arc<Ledger>,
    pub(crate) images: Images,
}

impl Verifier {
    /// Follows the orders to receive, for ever.
    pub(crate) async fn run(self) {
        let (mut entries, mut busy, mut running) = (self.ledger.replica_orders().watch(), BTreeSet::new(), FuturesUnordered::new());
        loop {
            for (id, progress) in entries.borrow_and_update().iter() {
                if receives(progress) && busy.insert(*id) {
                    running.push(rcon_spawn::boxed(self.follow(*id, progress.clone())));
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

    /// Returns `id` when the order is superseded.
    async fn follow(&self, id: u64, progress: Progress) -> u64 {
        let (orders, replication) = (self.ledger.replica_orders(), progress.order.replication.unwrap_or_default());
        tokio::select! {
            biased;
            () = progress.superseded.cancelled() => {}
            () = Box::pin(images::report(&self.engine, orders, id)) => {}
            () = Box::pin(images::fetch(&self.images, orders, id)) => {}
            () = Box::pin(scrub::follow(&self.engine, orders, &replication)) => {}
        }
        if orders.get(id).is_some_and(|next| !receives(&next)) {
            orders.note(id, |notes| (notes.scrubbed_step, notes.missing_images) = (None, Vec::new()));
        }
        id
    }
}

fn receives(progress: &Progress) -> bool {
    progress.order.action() == ReplicaAction::Receive
}
