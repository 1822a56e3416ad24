//! The commands that change which copy of a volume slots use. `rcon_planner::volumes` decides; this reads the state and proposes.

use std::time::SystemTime;

use rcon_planner::volumes::{self, Decision};
use rcon_proto::{convert, v1, volumes::VOLUMES_LEVEL};
use rcon_rules::task_template::local_volumes;
use rcon_state::{ObjectKey, State};
use rcon_types::{Failure, NodeId, TemplateId};
use tokio::time::timeout;

use crate::{
    control_service::find_node, feature_level::require_level, limits::VOLUME_REPORT_DEADLINE, replica::Change, shared::Shared,
    transaction::milliseconds,
};

pub(super) async fn list(shared: &Shared, name: &str) -> Result<v1::ListVolumesResponse, Failure> {
    let state = shared.replica.read().await?;
    Ok(v1::ListVolumesResponse { volumes: crate::replication::list(shared, &state, name).await?, warnings: Vec::new() })
}

pub(super) async fn adopt(shared: &Shared, request: &v1::AdoptVolumeRequest) -> Result<v1::VolumeChange, Failure> {
    wait_for_files(shared, request).await?;
    let change = run(shared, false, |state| {
        require_level(state, VOLUMES_LEVEL, "adopt volumes")?;
        volumes::adopt(state, &request.volume, find_node(shared, state, &request.node)?, &request.from_node)
    });
    change.await.inspect(|_| tracing::info!(volume = request.volume, node = ?request.node, "a volume was adopted"))
}

/// A volume is usually adopted right after a restore into it, which its node may not have reported yet.
async fn wait_for_files(shared: &Shared, request: &v1::AdoptVolumeRequest) -> Result<(), Failure> {
    let node = find_node(shared, &shared.replica.read().await?, &request.node)?;
    let can_decide = |_: &_| {
        let state = shared.replica.state();
        state.reported_volume(&request.volume, node).is_none_or(|volume| volume.has_files() || volume.is_external())
            || volumes::adopt(&state, &request.volume, node, &request.from_node).is_ok()
    };
    let _ = timeout(VOLUME_REPORT_DEADLINE, shared.replica.revision().wait_for(can_decide)).await;
    Ok(())
}

pub(super) async fn forget(shared: &Shared, request: &v1::ForgetVolumeRequest) -> Result<v1::VolumeChange, Failure> {
    let change = run(shared, request.dry_run, |state| {
        require_level(state, VOLUMES_LEVEL, "forget volumes")?;
        volumes::forget(state, request)
    });
    let change = change.await?;
    if !request.dry_run {
        tracing::info!(volume = request.volume, "a volume was forgotten");
    }
    Ok(change)
}

pub(super) async fn begin_move(shared: &Shared, request: v1::BeginVolumeMoveRequest) -> Result<v1::VolumeMove, Failure> {
    let asked = request.r#move.unwrap_or_default();
    run(shared, request.dry_run, |state| {
        if state.feature_level() < VOLUMES_LEVEL {
            return Ok(Decision::default());
        }
        volumes::begin_move(state, &asked.volume, &asked.from, find_node(shared, state, &asked.to)?, milliseconds(SystemTime::now()))
    })
    .await
}

pub(super) async fn end_move(shared: &Shared, request: v1::EndVolumeMoveRequest) -> Result<v1::VolumeChange, Failure> {
    let moved = request.r#move.unwrap_or_default();
    let answer = v1::VolumeChange { slots: moved.slots.clone(), ..v1::VolumeChange::default() };
    run(shared, false, |state| Ok(Decision { edit: volumes::end_move(state, &moved, request.commit)?, answer: answer.clone() })).await
}

/// For a volume that the caller has moved by itself.
pub(super) async fn moved(shared: &Shared, request: &v1::VolumeMovedRequest) -> Result<v1::VolumeMovedResponse, Failure> {
    let state = shared.replica.read().await?;
    let (from, to) = (find_node(shared, &state, &request.from_node)?, find_node(shared, &state, &request.to_node)?);
    let pins = repin(&state, &request.volume, from, to);
    let is_claimed = state.volume_copy(&request.volume, from).is_some_and(v1::VolumeCopy::is_current);
    let rebound = is_claimed || !pins.is_empty();
    shared.replica.propose_in_batches(pins, &state).await?;
    if is_claimed {
        adopt(shared, &v1::AdoptVolumeRequest { volume: request.volume.clone(), node: to.to_string(), from_node: from.to_string() })
            .await?;
    }
    Ok(v1::VolumeMovedResponse { rebound })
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

/// Has the pins of a cluster below feature level 6 follow a volume.
fn repin(state: &State, volume: &str, from: NodeId, to: NodeId) -> Vec<v1::op::Op> {
    let mut ops = Vec::new();
    for (id, service) in state.services() {
        let template = TemplateId::from_slice(&service.template_id).ok().and_then(|id| state.template(id));
        let Some((template, node)) = template.zip(state.node(from)) else { continue };
        for (slot, _) in state.pins(id).filter(|(slot, pinned)| *pinned == from && uses(template, *slot, node, volume)) {
            ops.push(v1::op::Op::PinSlot(v1::SlotPin { service_id: service.id.clone(), slot, node_id: convert::id_bytes(to) }));
        }
    }
    ops
}

/// Whether the tasks of a slot mount a volume. Its name may depend on the slot.
fn uses(template: &v1::Template, slot: u64, node: &v1::Node, volume: &str) -> bool {
    let task = v1::Task { service_id: template.service_id.clone(), slot, node_id: node.id.clone(), ..v1::Task::default() };
    local_volumes(template, &task, node).iter().any(|name| name == volume)
}

#[cfg(test)]
mod tests {
    use rcon_types::Role;

    use super::*;
    use crate::fixture::{Fixture, service_spec};

    #[test]
    fn only_the_slot_that_mounts_the_volume_follows_it() {
        let mut fixture = Fixture::new();
        let mut snapshot = fixture.state.snapshot();
        snapshot.cluster.as_mut().unwrap().feature_level = VOLUMES_LEVEL - 1;
        fixture.state = State::from_snapshot(snapshot).unwrap();
        let [from, to] = [2, 3].map(|number| fixture.add_node(number, Role::Worker));
        let mut spec = service_spec("db", &[], None);
        let source = Some(v1::mount::Source::Volume(v1::VolumeMount { name: "data-{{.Task.Slot}}".to_owned(), ..Default::default() }));
        spec.task.as_mut().unwrap().container.as_mut().unwrap().mounts =
            vec![v1::Mount { target: "/data".to_owned(), source, read_only: false }];
        let service = fixture.create_service(spec);
        fixture.run_task(service, 1, from);
        fixture.run_task(service, 2, from);
        fixture.apply(repin(&fixture.state, "data-2", from, to));
        assert_eq!(fixture.state.pins(service).collect::<Vec<_>>(), [(1, from), (2, to)]);
    }
}
