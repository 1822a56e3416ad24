//! What every manager tells operators about the cluster: events and Prometheus metrics. Both follow from the changes of the state.

mod backups;
mod events;
mod metrics;
mod routes;
pub mod standbys;

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
};

use rcon_proto::v1;
use rcon_state::{ObjectKey, State};
use rcon_types::MutexExt;
use tokio::{sync::broadcast, time::sleep};

pub use self::metrics::{Counters, sample_metrics};
use crate::{limits::BEAT, replica::Replica};

/// Follows the state for ever. The events have no time; their receiver gives them its own.
pub async fn run(replica: Replica, events: broadcast::Sender<v1::HostEvent>, counters: Arc<Mutex<Counters>>) {
    let mailbox = replica.subscribe_to_all();
    // What a manager replays while it catches up is not news.
    let mut before = loop {
        match replica.read().await {
            Ok(state) => break state,
            Err(_) => sleep(BEAT).await,
        }
    };
    loop {
        mailbox.changed().await;
        let Some(changes) = mailbox.take().filter(|changes| changes.state.revision() > before.revision()) else { continue };
        let keys = if changes.everything { all_keys(&before).chain(all_keys(&changes.state)).collect() } else { changes.keys };
        counters.locked().count(&before, &changes.state, &keys);
        for event in keys.iter().filter_map(|key| events::of(&before, &changes.state, *key)) {
            // An error only says that nobody listens.
            let _ = events.send(event);
        }
        before = changes.state;
    }
}

/// The metrics of automatic backups; none while they are off.
pub fn backup_metrics(state: &State) -> String {
    let cluster = state.cluster().filter(|cluster| cluster.backups.is_some());
    cluster.and_then(|cluster| cluster.backup_status.as_ref()).map(backups::text).unwrap_or_default()
}

/// The metrics of routes and certificates.
pub fn route_metrics(state: &State, now_ms: u64) -> String {
    let views = crate::certificates::views::Views::of(state, now_ms);
    routes::text(&views.routes(), &views.list())
}

fn all_keys(state: &State) -> impl Iterator<Item = ObjectKey> {
    let mut keys: BTreeSet<ObjectKey> = state.nodes().map(|(id, _)| ObjectKey::Node(id)).collect();
    keys.extend(state.networks().map(|(id, _)| ObjectKey::Network(id)));
    keys.extend(state.services().map(|(id, _)| ObjectKey::Service(id)));
    keys.extend(state.tasks().map(|(id, _)| ObjectKey::Task(id)));
    keys.extend(state.secrets().map(|(id, _)| ObjectKey::Secret(id)));
    keys.into_iter()
}
