//! `volume snapshot` and `volume rollback`. Only the primary of an image knows its snapshots.

use rcon_planner::volumes::standby::Reports;
use rcon_proto::v1::{self, SnapshotReason, data_task::Task, snapshot_task::Change, volume_snapshots_request};
use rcon_types::{Failure, FailureKind};
use tokio::time::timeout;

use super::{commands, standbys};
use crate::{limits::ROLLBACK_STANDBY_WAIT, repository::run_on, shared::Shared};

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
    let started = commands::start(shared, false, |standbys| standbys.roll_back(request, &before)).await?;
    commands::until(shared, |standbys| standbys.has_finished(&started)).await?;
    let during = |failure: Failure| failure.during(format!("the rollback of volume `{name}` has ended, but cannot be confirmed"));
    let after = ask_primary(shared, name, from, None).await.map_err(during)?.snapshots;
    let saved = after.into_iter().rfind(|snapshot| snapshot.reason() == SnapshotReason::Rollback && !before.snapshots.contains(snapshot));
    let unsaved = || during(Failure::new(FailureKind::NotFound, "no snapshot has the replaced files").hint("check the volume's files"));
    let saved = Some(saved.ok_or_else(unsaved)?);
    let sent = timeout(ROLLBACK_STANDBY_WAIT, commands::until(shared, |standbys| standbys.has_sent_rollback(&started))).await;
    let v1::ReplicationChange { slots, node_id, mut warnings, .. } = started.change;
    if !matches!(sent, Ok(Ok(_))) {
        warnings.push(format!("the standby of volume `{name}` lacks the rollback so far, so a promotion would undo it"));
    }
    Ok(v1::VolumeRollback { saved, slots, node_id, warnings })
}

async fn ask_primary(shared: &Shared, volume: &str, from: &str, change: Option<Change>) -> Result<v1::DataOutcome, Failure> {
    let state = shared.replica.read().await?;
    let (image_id, node) = standbys(&state, &Reports::new()).image_of(volume, from).map(|(record, node)| (record.id, node))?;
    Box::pin(run_on(shared, node, Task::Snapshots(v1::SnapshotTask { image_id, change }))).await
}
