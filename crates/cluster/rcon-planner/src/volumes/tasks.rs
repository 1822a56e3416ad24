//! What the volumes of tasks mean for their assignment, their replacement and their end.

use rcon_proto::{
    binds::is_path,
    v1::{self, NodeState, TaskState},
};
use rcon_state::{Slot, State, migrate::is_outdated};
use rcon_types::{NodeId, ServiceId};

use super::mounts::{self, SlotVolume};

/// The volumes that go into the assignment of a task to a node.
pub(crate) fn planned(state: &State, task: &v1::Task, node: NodeId) -> Option<v1::PlannedVolumes> {
    let template = state.template_of(task).filter(|_| task.slot > 0)?;
    let is_claimed = |volume: &SlotVolume| {
        state.volume_claim(&template.service_name, task.slot, &volume.name).is_some_and(|claim| claim.node().is_some())
    };
    let planned = |volume: SlotVolume| v1::PlannedVolume {
        foreign_copies: if is_claimed(&volume) { 0 } else { state.foreign_copies(&volume.name, &template.service_name) },
        name: volume.name,
        pattern: volume.pattern,
        declared_external: volume.declared_external,
        may_be_empty: volume.may_be_empty,
        wants_standby: volume.standby.is_some(),
        target: volume.target,
    };
    // An outdated node would take a path for the name of a volume. The slot's history keeps it there.
    let is_understood = |volume: &SlotVolume| !is_path(&volume.name) || state.node(node).is_some_and(|node| !is_outdated(state, node));
    let volumes: Vec<_> = mounts::of_slot(state, template, task.slot, Some(node)).into_iter().filter(is_understood).map(planned).collect();
    let has_named_volumes = template.task.iter().flat_map(v1::TaskSpec::named_volumes).next().is_some();
    (has_named_volumes || !volumes.is_empty()).then_some(v1::PlannedVolumes { volumes })
}

/// The node that the local volumes of a numbered slot are on.
pub(crate) fn bound_node(state: &State, template: &v1::Template, slot: u64) -> Option<NodeId> {
    binding_volume(state, template, slot).map(|(_, node)| node)
}

/// The first volume that ties a numbered slot, and its node.
pub(super) fn binding_volume(state: &State, template: &v1::Template, slot: u64) -> Option<(String, NodeId)> {
    let node_of = |volume: &SlotVolume| match volume.claim(state, &template.service_name, slot) {
        Some(claim) => claim.node().filter(|node| state.volume_copy(&claim.name, *node).is_some_and(|copy| !copy.external)),
        None if is_path(&volume.name) && volume.writable => {
            let mut tasks = state.tasks_of_slot(ServiceId::from_slice(&template.service_id).ok()?, Slot::Number(slot));
            let (_, last) = tasks.rfind(|(_, task)| task.running_ms != 0)?;
            last.node().filter(|_| mounts::of_task(state, last).iter().any(|used| used.name == volume.name && used.writable))
        }
        None => None,
    };
    mounts::of_slot(state, template, slot, None).iter().find_map(|volume| Some((volume.name.clone(), node_of(volume)?)))
}

/// Whether an assigned task lacks an anonymous volume of its slot.
///
/// A replacement is prepared while its predecessor runs, so that a bad image stops nothing. The predecessor may change a volume as late as
/// at its stop signal. Its last status says so, and the replacement, which is held until then, is replaced before it starts.
pub(crate) fn lacks_anonymous_volume(state: &State, task: &v1::Task) -> bool {
    let Some(template) = state.template_of(task).filter(|_| task.assigned_ms != 0) else { return false };
    if task.slot > 0 {
        let names = || task.volumes.iter().map(|volume| &volume.name).chain(task.changed_volumes().map(|volume| &volume.name));
        return state.anonymous_claims(template, task.slot).any(|claim| names().all(|name| *name != claim.name));
    }
    // A global slot has no claims. Its node chooses the volumes when it prepares the task.
    let has_ended_since = |old: &v1::Task| old.status.as_ref().is_some_and(|end| end.time_ms > task.assigned_ms);
    let service = ServiceId::from_slice(&task.service_id).ok().filter(|_| task.desired_state() == TaskState::Ready);
    let tasks = service.into_iter().flat_map(|service| state.tasks_of_slot(service, Slot::of(task))).map(|(_, old)| old);
    let (late, early): (Vec<&v1::Task>, Vec<&v1::Task>) =
        tasks.filter(|old| old.state().is_finished()).partition(|old| has_ended_since(old));
    let was_kept = |name: &str| early.iter().flat_map(|old| old.changed_volumes()).any(|volume| volume.name == name);
    late.iter().flat_map(|old| old.changed_volumes()).any(|volume| !was_kept(&volume.name))
}

/// Whether one of an assigned task's volumes is being moved, or is not the copy of its slot any more.
pub(crate) fn must_stop(state: &State, task: &v1::Task) -> bool {
    let Some(node) = task.node().filter(|_| task.slot > 0) else { return false };
    let is_moving = |volume: &SlotVolume| state.volume_copy(&volume.name, node).is_some_and(|copy| copy.destination().is_some());
    task.volumes.iter().any(|volume| super::lost_history::replacement(state, &volume.name, node).is_some())
        || mounts::of_task(state, task).iter().any(|volume| {
            is_moving(volume)
                || is_superseded(state, task, volume)
                || super::binds::misses_written_files(state, task, node, volume)
                || super::standby::must_stop(state, task, volume)
        })
}

/// Whether no task of this template may run in the slot of `old` before that has ended.
pub(crate) fn excludes(state: &State, old: &v1::Task, template: &v1::Template) -> bool {
    (old.slot == 0 && old.changed_volumes().next().is_some())
        || (crate::directories::is_swapped(state, old, template) && old.node().is_some_and(|node| !is_down(state, node)))
        || contended_volumes(state, old, template).iter().any(|volume| holds(state, old, volume))
        || super::sole_writer::contended(state, old, template).is_some()
}

/// Whether a global job has something to work on there: the node has each of its volumes that slots of other services use.
pub(crate) fn has_recorded_volumes(state: &State, template: &v1::Template, node: &v1::Node) -> bool {
    let Ok(node) = NodeId::from_slice(&node.id) else { return false };
    let volumes = mounts::of_slot(state, template, 0, Some(node));
    volumes
        .iter()
        .filter(|volume| is_recorded(state, volume))
        .all(|volume| state.volume_copy(&volume.name, node).is_some_and(|copy| copy.is_mountable() && !state.is_copy_missing(copy)))
}

/// Whether a global job names a local volume that slots of other services use.
pub(crate) fn uses_recorded_volumes(state: &State, template: &v1::Template) -> bool {
    mounts::of_slot(state, template, 0, None).iter().any(|volume| is_recorded(state, volume))
}

fn is_recorded(state: &State, volume: &SlotVolume) -> bool {
    !volume.declared_external && state.volume_copies(&volume.name).any(|(_, copy)| copy.is_current() && !copy.external)
}

/// The volumes of `old` that a task of the template would mount too, if one of the two writes to them.
pub(super) fn contended_volumes(state: &State, old: &v1::Task, template: &v1::Template) -> Vec<SlotVolume> {
    let wanted = mounts::of_slot(state, template, old.slot, old.node());
    let contended = |mut used: SlotVolume| {
        let wanted = wanted.iter().find(|wanted| wanted.name == used.name && (wanted.writable || used.writable))?;
        used.declared_external &= wanted.declared_external;
        Some(used)
    };
    mounts::of_task(state, old).into_iter().filter_map(contended).collect()
}

/// Whether the volume is local, and the task counts as its user until it has ended. A node that is down does not end that, unless the
/// operator has given the slot another copy.
pub(super) fn holds(state: &State, task: &v1::Task, volume: &SlotVolume) -> bool {
    task.node().is_some_and(|node| volume.is_local_on(state, node) && !(is_down(state, node) && is_superseded(state, task, volume)))
}

pub(crate) fn is_down(state: &State, node: NodeId) -> bool {
    state.node(node).is_some_and(|node| node.state() == NodeState::Down)
}

/// Whether the task's slot is to have another copy of the volume than the task has.
fn is_superseded(state: &State, task: &v1::Task, volume: &SlotVolume) -> bool {
    let Some((node, template)) = task.node().zip(state.template_of(task)).filter(|_| task.slot > 0) else { return false };
    let is_elsewhere = |claim: &v1::VolumeClaim| {
        let is_external = claim.node().and_then(|node| state.volume_copy(&claim.name, node)).is_some_and(|copy| copy.external);
        claim.node() != Some(node) && !is_external
    };
    let is_obsolete = |copy: &v1::VolumeCopy| !copy.is_current() && (state.is_copy_closed(copy) || !volume.declared_external);
    state.volume_copy(&volume.name, node).is_some_and(is_obsolete)
        || state.volume_claim(&template.service_name, task.slot, &volume.name).is_some_and(is_elsewhere)
}
