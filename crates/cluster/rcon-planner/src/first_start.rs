//! Whether the first start of a specification is still to come, and since when no job holds it back.

use std::collections::BTreeSet;

use rcon_proto::v1::{self, ServiceChange, TaskCause, TaskState, VerdictState};
use rcon_state::State;
use rcon_types::ServiceId;

use crate::spec::is_current;

/// The most direct and indirect dependencies that are searched for jobs.
const SEARCHED_DEPENDENCIES: usize = 256;

/// The dependencies of a template, met or not, as long as its first start is still to come.
pub(crate) fn awaited<'a>(state: &'a State, template: &v1::Template) -> Option<&'a [v1::ServiceDependency]> {
    let id = ServiceId::from_slice(&template.service_id).ok()?;
    let service = state.service(id).filter(|service| service.template_id == template.id)?;
    let dependencies = &service.spec.as_ref()?.depends_on;
    if dependencies.is_empty() || !matches!(service.change(), ServiceChange::Create | ServiceChange::Update) {
        return None;
    }
    let follows_a_run =
        |task: &v1::Task| task.origin.as_ref().is_some_and(|origin| !matches!(origin.cause(), TaskCause::New | TaskCause::Update));
    let has_begun = current_tasks(state, id, service).any(|task| task.assigned_ms != 0 || follows_a_run(task));
    (!has_begun).then_some(dependencies)
}

/// When the last unscheduled job that a service depends on, directly or not, has completed; 0 if none has. `None` while one has
/// neither ended nor failed.
pub(crate) fn jobs_ended_ms(state: &State, spec: &v1::ServiceSpec) -> Option<u64> {
    let (mut specs, mut seen, mut ended_ms) = (vec![spec], BTreeSet::new(), 0);
    while let Some(dependent) = specs.pop().filter(|_| seen.len() < SEARCHED_DEPENDENCIES) {
        for id in dependent.depends_on.iter().filter_map(|dependency| state.service_by_name(&dependency.service)) {
            let Some(service @ v1::Service { spec: Some(own), .. }) = state.service(id).filter(|_| seen.insert(id)) else { continue };
            specs.push(own);
            if !own.runs_once() {
                continue;
            }
            let is_progressing = service.verdict.as_ref().is_none_or(|verdict| verdict.state() == VerdictState::Progressing);
            if is_progressing && state.tasks_of_service(id).any(|(_, task)| task.is_active() && !task.is_meant_to_stop()) {
                return None;
            }
            let statuses = state.tasks_of_service(id).filter_map(|(_, task)| task.status.as_ref());
            ended_ms =
                statuses.filter(|status| status.state() == TaskState::Complete).map(|status| status.time_ms).fold(ended_ms, u64::max);
        }
    }
    Some(ended_ms)
}

/// The tasks of a service's current specification.
pub(crate) fn current_tasks<'a>(state: &'a State, id: ServiceId, service: &'a v1::Service) -> impl Iterator<Item = &'a v1::Task> {
    state.tasks_of_service(id).map(|(_, task)| task).filter(move |task| is_current(state, service, task))
}
