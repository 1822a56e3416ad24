//! The commands that change which copy of a volume slots use. `rcon_planner::volumes` decides; this reads the state and proposes.

use std::time::SystemTime;

use rcon_planner::volumes::{self, Decision};
use rcon_proto::{binds::tracked_path, v1};
use rcon_state::{ObjectKey, State};
use rcon_types::Failure;
use tokio::time::timeout;

use crate::{control_service::find_node, limits::VOLUME_REPORT_DEADLINE, replica::Change, shared::Shared, transaction::milliseconds};

pub(super) async fn list(shared: &Shared, name: &str) -> Result<v1::ListVolumesResponse, Failure> {
    let state = shared.replica.read().await?;
    Ok(v1::ListVolumesResponse { volumes: crate::replication::list(shared, &state, name).await?, warnings: Vec::new() })
}

pub(super) async fn adopt(shared: &Shared, request: &v1::AdoptVolumeRequest) -> Result<v1::VolumeChange, Failure> {
    let request = &v1::AdoptVolumeRequest { volume: stored_name(&request.volume), ..request.clone() };
    wait_for_files(shared, request).await?;
    let change =
        run(shared, false, |state| volumes::adopt(state, &request.volume, find_node(shared, state, &request.node)?, &request.from_node));
    change.await.inspect(|_| tracing::info!(volume = request.volume, node = ?request.node, "a volume was adopted"))
}

/// A volume is usually adopted right after a restore into it, which its node may not have reported yet.
async fn wait_for_files(shared: &Shared, request: &v1::AdoptVolumeRequest) -> Result<(), Failure> {
    let node = find_node(shared, &shared.replica.read().await?, &request.node)?;
    let can_decide = |_: &_| {
        let state = shared.replica.state();
        state.reported_path(&request.volume, node).is_none_or(|volume| volume.has_files() || volume.is_external())
            || volumes::adopt(&state, &request.volume, node, &request.from_node).is_ok()
    };
    let _ = timeout(VOLUME_REPORT_DEADLINE, shared.replica.revision().wait_for(can_decide)).await;
    Ok(())
}

pub(super) async fn forget(shared: &Shared, request: &v1::ForgetVolumeRequest) -> Result<v1::VolumeChange, Failure> {
    let request = &v1::ForgetVolumeRequest { volume: stored_name(&request.volume), ..request.clone() };
    let change = run(shared, request.dry_run, |state| volumes::forget(state, request));
    let change = change.await?;
    if !request.dry_run {
        tracing::info!(volume = request.volume, "a volume was forgotten");
    }
    Ok(change)
}

pub(super) async fn begin_move(shared: &Shared, request: v1::BeginVolumeMoveRequest) -> Result<v1::VolumeMove, Failure> {
    let asked = request.r#move.unwrap_or_default();
    run(shared, request.dry_run, |state| {
        volumes::begin_move(state, &asked.volume, &asked.from, find_node(shared, state, &asked.to)?, milliseconds(SystemTime::now()))
    })
    .await
}

pub(super) async fn end_move(shared: &Shared, request: v1::EndVolumeMoveRequest) -> Result<v1::VolumeChange, Failure> {
    let moved = request.r#move.unwrap_or_default();
    let answer = v1::VolumeChange { slots: moved.slots.clone(), ..v1::VolumeChange::default() };
    run(shared, false, |state| Ok(Decision { edit: volumes::end_move(state, &moved, request.commit)?, answer: answer.clone() })).await
}

/// A path may be written with needless slashes.
pub(crate) fn stored_name(volume: &str) -> String {
    tracked_path(volume).unwrap_or_else(|| volume.to_owned())
}

/// Proposes a decision, and decides again if copies or claims have changed in between.
pub(crate) async fn run<A: Default>(
    shared: &Shared,
    dry_run: bool,
    decide: impl Fn(&State) -> Result<Decision<A>, Failure>,
) -> Result<A, Failure> {
    let mut answer = A::default();
    let change = |state: &State| {
        let decision = decide(state)?;
        answer = decision.answer;
        let edit = Some(decision.edit).filter(|edit| !dry_run && *edit != v1::EditVolumes::default());
        Ok(edit.map(|edit| Change::new(vec![v1::op::Op::EditVolumes(edit)]).relying_on(ObjectKey::Volumes)))
    };
    shared.replica.change(change).await?;
    Ok(answer)
}
