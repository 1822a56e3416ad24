//! Takes the snapshots of a primary's history: each hour, before a changed task starts, and when a manager asks.

use std::collections::BTreeMap;

use rcon_engine::Engine;
use rcon_proto::{
    Message,
    v1::{self, ReplicaAction, mount::Source, snapshot_task::Change},
    volumes::fnv,
};
use rcon_session::replica_orders::{Progress, ReplicaOrders};
use rcon_types::{Failure, FailureKind};
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::wire::{self, history_entry};
use crate::limits::{HISTORY_CHECK, HISTORY_ON_STANDBY};

/// Follows the settings that the images have stored, for ever. It needs no order, and so no manager.
pub(super) async fn take_hourly(engine: &Engine) {
    loop {
        sleep(HISTORY_CHECK).await;
        let mut images = engine.replicas();
        images.retain(|_, image| !image.volumes.is_empty() && !image.sealed);
        for (id, image) in images {
            let limit = wire::status(id, &image).settings.unwrap_or_default().hourly_limit();
            if let Err(error) = engine.take_hourly_history(id, limit).await {
                warn!(volumes = ?image.volumes, error = %error.failure(), "could not take the hourly snapshot");
            }
        }
    }
}

/// Saves the images of a task that is about to start, if it runs something else than its service's last one.
pub(crate) async fn take_before_start(
    engine: &Engine,
    orders: &ReplicaOrders,
    template: &v1::Template,
    task: &v1::Task,
) -> Result<(), Failure> {
    let (service, mut outcome) = (&template.service_name, Ok(()));
    for (id, image) in engine.replicas() {
        if image.volumes.iter().any(|name| task.volumes.iter().any(|claim| claim.name == name.as_str()))
            && image.deployed.get(service) != Some(&work(template))
        {
            outcome = outcome.and(engine.take_deploy_history(id, service.clone(), work(template)).await);
            orders.report();
        }
    }
    outcome.map_err(|error| error.failure().during("its volumes have no snapshot from before this deploy"))
}

/// Lists or changes the history of an image whose primary this node is.
pub(crate) async fn run_snapshot_task(engine: &Engine, orders: &ReplicaOrders, task: v1::SnapshotTask) -> Result<v1::DataOutcome, Failure> {
    let id = task.image_id;
    let action = orders.get(id).unwrap_or_default().order.action();
    if matches!(action, ReplicaAction::Wait | ReplicaAction::Receive | ReplicaAction::SetAside | ReplicaAction::Discard)
        || engine.replica(id).is_none_or(|image| image.volumes.is_empty())
    {
        let failure = Failure::new(FailureKind::Unavailable, "the node is not the volume's primary at the moment");
        return Err(failure.hint("try again when `rconctl volume ls` shows the volume as active"));
    }
    match task.change {
        Some(Change::Create(reason)) => {
            let entry = engine.take_history(id, wire::parse_reason(reason)?).await?;
            orders.report();
            let is_on_standby = is_mirrored(orders, id, entry.id).await;
            return Ok(v1::DataOutcome { snapshots: vec![history_entry(&entry)], is_on_standby, ..Default::default() });
        }
        Some(Change::Remove(entry)) => engine.remove_history(id, entry).await.map(|()| orders.report())?,
        None => {}
    }
    let snapshots = engine.replica(id).unwrap_or_default().history.iter().map(history_entry).collect();
    let (volumes, mut users) = (engine.replica(id).unwrap_or_default().volumes, engine.list(rcon_engine::ListFilter::Running));
    users.retain(|user| user.id.task().is_none() && user.mounts.iter().filter_map(|at| at.volume()).any(|name| volumes.contains(name)));
    let standalone_users = users.iter().map(|user| user.name.to_string()).collect();
    Ok(v1::DataOutcome { snapshots, standalone_users, ..Default::default() })
}

/// Waits for the sender's attempt, while the standby keeps up.
async fn is_mirrored(orders: &ReplicaOrders, id: u64, entry: u32) -> bool {
    let has_standby = |own: &Progress| own.failure.is_none() && own.order.replication.as_ref().and_then(v1::Replication::standby).is_some();
    let is_settled = |all: &BTreeMap<u64, Progress>| {
        let notes = orders.notes(id);
        notes.mirrored.contains_key(&entry) || notes.acknowledged.is_none() || !all.get(&id).is_some_and(has_standby)
    };
    let mut entries = orders.watch();
    let _ = timeout(HISTORY_ON_STANDBY, entries.wait_for(is_settled)).await;
    orders.notes(id).mirrored.get(&entry) == Some(&true)
}

/// A hash of what a task runs, without what a restart or the settings of its volumes change.
fn work(template: &v1::Template) -> u64 {
    let mut task = v1::TaskSpec { placement: None, force_update: 0, ..template.task.clone().unwrap_or_default() };
    for mount in task.container.iter_mut().flat_map(|container| &mut container.mounts) {
        if let Some(Source::Volume(volume)) = &mut mount.source {
            volume.labels.clear();
        }
    }
    fnv(task.encode_to_vec().into_iter().chain(template.endpoint.iter().flat_map(Message::encode_to_vec)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restart_and_the_settings_of_a_volume_are_no_deploy() {
        let hash = |image: &str, size: &str, force_update| {
            let volume = v1::VolumeMount { labels: [("rcon.size".to_owned(), size.to_owned())].into(), ..Default::default() };
            let mounts = vec![v1::Mount { source: Some(Source::Volume(volume)), ..Default::default() }];
            let container = Some(v1::CreateContainerRequest { image: image.to_owned(), mounts, ..Default::default() });
            work(&v1::Template { task: Some(v1::TaskSpec { container, force_update, ..Default::default() }), ..Default::default() })
        };
        assert_eq!(hash("db:1", "1G", 0), hash("db:1", "2G", 1));
        assert_ne!(hash("db:1", "1G", 0), hash("db:2", "1G", 0));
    }
}
