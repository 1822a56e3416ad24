//! `volume snapshot` and `volume rollback`. Only the primary of an image knows its snapshots.

use rcon_planner::volumes::standby::{Reports, Started};
use rcon_proto::v1::{self, SnapshotReason, data_task::Task, snapshot_task::Change, volume_snapshots_request};
use rcon_types::{Failure, FailureKind};
use tokio::time::{Instant, sleep};

use super::{
    all_reports,
    commands::{finish, start},
    standbys,
};
use crate::{
    limits::{REPLICA_COMMAND_POLL, ROLLBACK_STANDBY_WAIT},
    repository::run_on,
    shared::Shared,
};

/// Returns the snapshot that was created, or else all.
pub async fn change_snapshots(shared: &Shared, request: &v1::VolumeSnapshotsRequest) -> Result<v1::VolumeSnapshots, Failure> {
    let change = request.change.and_then(|change| match change {
        volume_snapshots_request::Change::Create(creates) => creates.then_some(Change::Create(SnapshotReason::Manual.into())),
        volume_snapshots_request::Change::Remove(id) => Some(Change::Remove(id)),
    });
    Ok(v1::VolumeSnapshots { snapshots: ask_primary(shared, &request.volume, &request.from_node, change).await?.snapshots })
}

/// Returns when the slots can start again and, if the standby keeps up, when that has the new term.
pub async fn roll_back(shared: &Shared, request: &v1::RollBackVolumeRequest) -> Result<v1::VolumeRollback, Failure> {
    let (name, from) = (&request.volume, &request.from_node);
    let before = ask_primary(shared, name, from, None).await?;
    let started = start(shared, false, |standbys| standbys.roll_back(request, &before)).await?;
    finish(shared, &started).await?;
    let during = |failure: Failure| failure.during(format!("the rollback of volume `{name}` has ended, but cannot be confirmed"));
    let after = ask_primary(shared, name, from, None).await.map_err(during)?.snapshots;
    let saved = after.into_iter().rfind(|snapshot| snapshot.reason() == SnapshotReason::Rollback && !before.snapshots.contains(snapshot));
    if saved.is_none() {
        return Err(during(Failure::new(FailureKind::NotFound, "no snapshot has the replaced files").hint("check the volume's files")));
    }
    let is_replicated = until_replicated(shared, &started).await;
    let v1::ReplicationChange { slots, node_id, mut warnings, .. } = started.change;
    warnings.extend((!is_replicated).then(|| format!("the standby of volume `{name}` lacks the rollback so far, so a promotion would undo it")));
    Ok(v1::VolumeRollback { saved, slots, node_id, warnings })
}

async fn ask_primary(shared: &Shared, volume: &str, from: &str, change: Option<Change>) -> Result<v1::DataOutcome, Failure> {
    let state = shared.replica.read().await?;
    let (image_id, node) = standbys(&state, &Reports::new()).image_of(volume, from).map(|(record, node)| (record.id, node))?;
    Box::pin(run_on(shared, node, Task::Snapshots(v1::SnapshotTask { image_id, change }))).await
}

/// Returns false if the standby still has the replaced files.
async fn until_replicated(shared: &Shared, started: &Started) -> bool {
    let deadline = Instant::now() + ROLLBACK_STANDBY_WAIT;
    while let Ok(reports) = all_reports(shared).await {
        let is_sending = standbys(&shared.replica.state(), &reports).is_sending_rollback(started);
        if is_sending != Some(true) || Instant::now() >= deadline {
            return is_sending.is_none();
        }
        sleep(REPLICA_COMMAND_POLL).await;
    }
    false
}
