//! Keeps the container images of a volume's slots on its standby, so that a failover needs neither the primary nor a registry.

use rcon_engine::Engine;
use rcon_operations::Images;
use rcon_proto::replication::MAX_ORDER_IMAGES;
use rcon_session::{limits::REPLICA_POLL, replica_orders::ReplicaOrders};
use rcon_types::Backoff;
use tokio::time::{sleep, timeout};
use tracing::debug;

use crate::limits::STANDBY_IMAGE_RETRY;

/// Notes which images of the order this node lacks, for ever. Images also come and go by other ways than [`fetch`].
pub(super) async fn report(engine: &Engine, orders: &ReplicaOrders, id: u64) {
    loop {
        let mut missing = orders.get(id).map(|entry| entry.order.images).unwrap_or_default();
        missing.truncate(MAX_ORDER_IMAGES);
        missing.retain(|image| engine.images().resolve_for(image, None).is_err());
        orders.note(id, |notes| notes.missing_images = missing);
        sleep(REPLICA_POLL).await;
    }
}

/// Fetches those images as a task would, for ever. A standby gets no registry login, so private ones come from other nodes.
pub(super) async fn fetch(images: &Images, orders: &ReplicaOrders, id: u64) {
    let mut backoff = Backoff::new(STANDBY_IMAGE_RETRY.0, STANDBY_IMAGE_RETRY.1);
    loop {
        let missing = orders.notes(id).missing_images;
        for image in &missing {
            if let Err(failure) = Box::pin(images.ensure(image, "", None)).await {
                debug!(%failure, %image, "could not fetch an image for a standby");
            }
        }
        let changed = async {
            while orders.notes(id).missing_images == missing {
                sleep(REPLICA_POLL).await;
            }
        };
        if timeout(backoff.advance(), changed).await.is_ok() {
            backoff.reset();
        }
    }
}
