//! The tasks that are not stopped for a drain or a node that is down, because no replacement could start elsewhere.

use rcon_proto::v1::{self, TaskState};
use rcon_state::{Slot, State};
use rcon_types::{NodeId, ServiceId, TaskId};

use super::{mounts::current_template, sole_writer::is_sole_writer, tasks::bound_node};
use crate::sidecars::Primaries;

/// The most primaries and sidecars whose data is looked for.
const MAX_PAIRED_SLOTS: usize = 64;

/// The node that a numbered slot cannot leave, because it has data there, or a slot that it runs beside has.
pub(crate) fn tied_node(state: &State, template: &v1::Template, slot: u64) -> Option<NodeId> {
    let own = data_node(state, template, slot);
    if own.is_some() || slot == 0 || !state.has_sidecars() {
        return own;
    }
    let (primaries, mut slots, mut visited) = (Primaries::new(state), vec![(template.service_name.as_str(), slot)], 0);
    while let Some((service, number)) = slots.get(visited).copied() {
        for paired in primaries.slots_beside(service, number) {
            if !slots.contains(&paired) && slots.len() < MAX_PAIRED_SLOTS {
                slots.push(paired);
            }
        }
        visited += 1;
    }
    slots.into_iter().skip(1).find_map(|(service, number)| data_node(state, current_template(state, service)?, number))
}

/// Whether a task is on the node that its slot cannot leave.
pub(crate) fn is_tied(state: &State, task: &v1::Task) -> bool {
    task.node().zip(state.template_of(task)).is_some_and(|(node, template)| tied_node(state, template, task.slot) == Some(node))
}

/// Whether a running task is kept while its node is down, so that it goes on if the node returns.
pub(crate) fn outlasts_outage(state: &State, task: &v1::Task) -> bool {
    let has_data_of_its_node = || {
        let mut volumes = state.template_of(task).into_iter().flat_map(|template| &template.task).flat_map(v1::TaskSpec::named_volumes);
        task.changed_volumes().next().is_some() || volumes.any(|(mount, volume)| !mount.read_only && !volume.is_shared())
    };
    let has_kept_primary = || {
        let mut primaries = task.primary_task_ids.iter().filter_map(|id| state.task(TaskId::from_slice(id).ok()?));
        primaries.any(|primary| outlasts_outage(state, primary))
    };
    task.state() == TaskState::Running
        && !task.is_meant_to_stop()
        && ((task.slot == 0 && has_data_of_its_node()) || is_tied(state, task) || is_sole_writer(state, task) || has_kept_primary())
}

/// Whether a standby has taken over a volume of this task.
pub(crate) fn has_failed_over(state: &State, task: &v1::Task) -> bool {
    let Some(template) = state.template_of(task) else { return false };
    task.volumes.iter().any(|volume| {
        let claimed = state.volume_claim(&template.service_name, task.slot, &volume.name).and_then(v1::VolumeClaim::node);
        claimed.is_some_and(|node| task.node() != Some(node) && state.replication_of(&volume.name, node).is_some())
    })
}

/// The node of a slot's own volumes. The claim of a first task that has not started ends with that task, so it does not count.
fn data_node(state: &State, template: &v1::Template, slot: u64) -> Option<NodeId> {
    let service = ServiceId::from_slice(&template.service_id).ok().filter(|_| slot > 0)?;
    let node = bound_node(state, template, slot)?;
    let has_run = state.claims_of_slot(&template.service_name, slot).any(|claim| claim.started && claim.node() == Some(node))
        || state.tasks_of_slot(service, Slot::Number(slot)).any(|(_, task)| task.running_ms != 0 && task.node() == Some(node));
    has_run.then_some(node)
}
