//! Keeps `/etc/hosts` current in containers that link to another one on the default network.

use rcon_engine::{Engine, NetworkFiles};
use rcon_networking::{
    attachments::Notes,
    networking::{Guest, Networking},
};
use rcon_types::ContainerId;
use tracing::warn;

/// Writes the new address of `started` into the running containers that link to it.
pub(super) async fn update_hosts_files(engine: &Engine, networking: &Networking, started: ContainerId) {
    for id in networking.linking_to(started) {
        let Ok(record) = engine.inspect(id) else { continue };
        let notes = Notes::parse(&record.notes);
        let guest = Guest::of(&record, &notes);
        let files = NetworkFiles { keep_resolv_conf: true, ..networking.files(guest).await };
        if let Err(error) = engine.set_network_files(id, files).await {
            warn!(container = %record.name, %error, "could not update /etc/hosts with the address of a linked container");
        }
    }
}
