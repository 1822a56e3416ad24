//! Stops the containers of an image that an I/O error has made read-only, so that the engine can mount it again. It needs no manager.

use futures::future::join_all;
use rcon_engine::Engine;
use rcon_operations::interrupt_containers;
use rcon_session::{limits::REPLICA_POLL, replica_orders::ReplicaOrders};
use tokio::time::sleep;

/// Watches the images, for ever.
pub(super) async fn run(engine: &Engine, orders: &ReplicaOrders) {
    let mut entries = orders.watch();
    loop {
        let mut images = engine.replicas();
        if images.is_empty() {
            // Only an order creates one.
            let _ = entries.changed().await;
            continue;
        }
        images.retain(|_, image| image.is_read_only && image.in_use);
        let stops: Vec<_> = images.values().map(|image| rcon_spawn::boxed(interrupt_containers(engine, &image.volumes))).collect();
        join_all(stops).await;
        sleep(REPLICA_POLL).await;
    }
}
