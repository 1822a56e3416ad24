//! What judgements and the progress read of a service. Pure.

use std::cmp::Reverse;

use rcon_compat::service::progress::is_well;
use rcon_proto::v1::{self, VerdictState};
use rcon_state::{Slot, State};
use rcon_types::{ServiceId, TaskId};

use super::stalls::crashes;
use crate::services::tasks::view;

/// The most slots of a service that are examined.
const SLOTS_EXAMINED: usize = 200;

pub(super) fn name(service: &v1::Service) -> &str {
    service.spec.as_ref().map_or("", |spec| &spec.name)
}

/// An absent verdict is progressing.
pub(super) fn verdict_state(verdict: Option<&v1::Verdict>) -> VerdictState {
    verdict.map_or(VerdictState::Progressing, v1::Verdict::state)
}

/// The newest task of each slot with the crashed ones before it, or all tasks of a slot that has trouble, in the order of `ListTasks`.
/// Of a large service, the slots with trouble and those that have started last.
pub(super) fn tasks(state: &State, id: ServiceId) -> Vec<(TaskId, v1::TaskView)> {
    let Some(service) = state.service(id) else { return Vec::new() };
    let is_settled = |slot: Slot, task: &v1::Task| {
        let is_alone = || state.tasks_of_slot(id, slot).filter(|(_, task)| task.is_active()).count() <= 1;
        task.state() == v1::TaskState::Complete || (gets_traffic(state, task) && is_alone())
    };
    // A replacement that was rolled back is passed over where the task that it was to replace still runs.
    let newest = |slot: Slot| {
        let all = || state.tasks_of_slot(id, slot).rev();
        let relevant = all().find(|(_, task)| !task.is_meant_to_stop() || rcon_planner::is_current(state, service, task));
        relevant.or_else(|| all().next()).map(|(task_id, task)| (slot, task_id, task))
    };
    let mut slots: Vec<Slot> = state.slots_of_service(id).collect();
    slots.dedup();
    let mut slots: Vec<_> = slots.into_iter().filter_map(newest).collect();
    if slots.len() > SLOTS_EXAMINED {
        slots.sort_by_cached_key(|&(slot, _, task)| (is_settled(slot, task), Reverse(task.running_ms)));
        slots.truncate(SLOTS_EXAMINED);
        slots.sort_by_key(|(slot, ..)| *slot);
    }
    let mut views = Vec::new();
    for (slot, newest_id, newest) in slots {
        let all = state.tasks_of_slot(id, slot).rev();
        let has_crashed = |task: &v1::Task| (1..=u64::from(crashes(newest))).contains(&newest.sequence.saturating_sub(task.sequence));
        let shown = all.filter(|(task_id, task)| *task_id == newest_id || task.is_active() || !is_well(newest) || has_crashed(task));
        views.extend(shown.map(|(task_id, task)| (task_id, view(state, task_id, task))));
    }
    views
}

/// The tasks that get traffic.
pub(super) fn serving(state: &State, id: ServiceId) -> impl Iterator<Item = &v1::Task> {
    state.tasks_of_service(id).map(|(_, task)| task).filter(move |task| gets_traffic(state, task))
}

fn gets_traffic(state: &State, task: &v1::Task) -> bool {
    task.is_serving() && task.node().and_then(|node| state.node(node)).is_some_and(|node| node.state() != v1::NodeState::Down)
}

/// Each port once for each task that gets traffic for it without listening on it.
pub(super) fn closed_ports(state: &State, id: ServiceId) -> Vec<u32> {
    serving(state, id).filter_map(v1::Task::listening).flat_map(|report| report.missing.iter().copied()).collect()
}
