//! Decides when the binds of an existing service begin to create their missing directories. Pure.

use rcon_proto::v1::{self, TaskState, mount::Source};
use rcon_state::State;

/// That alone replaces no task that has started, so a Compose file that an earlier release has deployed stays unchanged.
pub(super) fn normalise(state: &State, spec: &mut v1::ServiceSpec) {
    let Some((id, service)) = state.service_by_name(&spec.name).and_then(|id| Some((id, state.service(id)?))) else { return };
    let Some((old, old_task)) = service.spec.as_ref().and_then(|old| Some((old, old.task.as_ref()?))) else { return };
    let mut kept = spec.clone();
    let task = kept.task.get_or_insert_default();
    // Its default does not count as a change either.
    task.drains_requests &= old_task.drains_requests;
    for mount in task.container.iter_mut().flat_map(|container| &mut container.mounts) {
        if let Some(Source::Bind(bind)) = &mut mount.source {
            bind.make_missing &= old_task.binds().any(|(old, old_bind)| old.target == mount.target && old_bind.make_missing);
        }
    }
    let has_started = |task: &v1::Task| {
        matches!(task.state(), TaskState::Starting | TaskState::Running | TaskState::Complete)
            && rcon_planner::is_current(state, service, task)
    };
    if kept.has_same_work(Some(old_task), old.endpoint.as_ref()) && state.tasks_of_service(id).any(|(_, task)| has_started(task)) {
        spec.task.get_or_insert_default().container = kept.task.and_then(|task| task.container);
    }
}
