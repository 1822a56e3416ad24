//! `depends_on`: holds back the first start of a specification until other services are started, healthy or complete.
//!
//! Held tasks stay pending. Once one task of a specification has a node, nothing of it is held again: not a restart, not a further replica.

use rcon_proto::v1::{self, DependencyCondition, TaskState};
use rcon_state::State;
use rcon_types::{ContainerName, Failure, FailureKind, TemplateId};

use crate::{
    counts::count_tasks,
    first_start::{awaited, current_tasks},
    orchestrator::{is_on_down_node, is_withdrawn_by_node},
    sidecars,
    spec::is_current,
};

/// The most dependencies of a service.
const MAX_DEPENDENCIES: usize = 128;

/// Why the pending tasks of a template must wait, if they must.
pub(crate) fn waiting_reason(state: &State, template: &v1::Template) -> Option<String> {
    awaited(state, template)?.iter().find_map(|dependency| {
        let goal = unmet(state, dependency)?;
        let name = &dependency.service;
        let remedy = match state.service_by_name(name) {
            Some(_) => format!("`rconctl service ps --no-trunc {name}` shows its tasks"),
            None => format!("deploy it, or run `rconctl service create --name {name} IMAGE`"),
        };
        Some(format!("waiting for service {name} to {goal}; {remedy}"))
    })
}

/// The same for the template of a service's new tasks.
pub(crate) fn service_waiting_reason(state: &State, service: &v1::Service) -> Option<String> {
    waiting_reason(state, state.template(TemplateId::from_slice(&service.template_id).ok()?)?)
}

/// Checks the dependencies of a specification.
pub(crate) fn validate(spec: &v1::ServiceSpec) -> Result<(), Failure> {
    let refuse = |why: String| Err(Failure::new(FailureKind::InvalidArgument, why).in_field("depends_on"));
    if spec.depends_on.len() > MAX_DEPENDENCIES {
        return refuse(format!("a service has at most {MAX_DEPENDENCIES} dependencies"));
    }
    for dependency in &spec.depends_on {
        if let Err(error) = dependency.service.parse::<ContainerName>() {
            return refuse(error.to_string());
        }
        if dependency.service == spec.name {
            return refuse("a service cannot wait for itself".to_owned());
        }
        if DependencyCondition::try_from(dependency.condition).is_err() {
            return refuse("this version does not support that condition".to_owned());
        }
    }
    Ok(())
}

/// What the other service has yet to do.
fn unmet(state: &State, dependency: &v1::ServiceDependency) -> Option<&'static str> {
    let Some((id, service)) = state.service_by_name(&dependency.service).and_then(|id| Some((id, state.service(id)?))) else {
        return (!dependency.optional).then_some("be created");
    };
    let tasks = || current_tasks(state, id, service);
    if dependency.optional && tasks().any(|task| matches!(task.state(), TaskState::Failed | TaskState::Rejected)) {
        return None;
    }
    // Its own dependencies are not followed, as they may lead back here. While it waits for them, none of its current tasks has started.
    let (spec, counts) = (service.spec.as_ref()?, count_tasks(state, service, None));
    // Finished work does not run again for a change of its placement.
    let is_same_work = |task: &v1::Task| {
        is_current(state, service, task)
            || state.template_of(task).is_some_and(|old| spec.has_same_work(old.task.as_ref(), old.endpoint.as_ref()))
    };
    let completed = state.tasks_of_service(id).filter(|(_, task)| task.state() == TaskState::Complete && is_same_work(task)).count() as u64;
    // The counts include such a task, unless its node is down.
    let is_unhealthy = |task: &v1::Task| is_withdrawn_by_node(task) && !is_on_down_node(state, task);
    // Its port may be a sidecar's, which must not wait for that port, directly or through others.
    let only_awaits_sidecars = || {
        let healthy = tasks().filter(|task| (task.awaits_port() || task.is_serving()) && !is_on_down_node(state, task));
        healthy.count() as u64 >= counts.desired_tasks.max(1) && sidecars::of_primary(state, &spec.name).next().is_some()
    };
    let (is_met, goal) = match dependency.condition() {
        DependencyCondition::Started => (counts.converged || tasks().any(|task| has_started(spec, task)), "start"),
        DependencyCondition::Healthy => ((counts.converged && !tasks().any(is_unhealthy)) || only_awaits_sidecars(), "be healthy"),
        DependencyCondition::CompletedSuccessfully if spec.mode().is_job() => (counts.converged, "complete"),
        DependencyCondition::CompletedSuccessfully => (completed >= counts.desired_tasks + counts.completed_tasks, "complete"),
    };
    (!is_met).then_some(goal)
}

/// A task with a health check is logged as running only when it is healthy, so its assignment stands for its start.
fn has_started(spec: &v1::ServiceSpec, task: &v1::Task) -> bool {
    let health = spec.task.as_ref().and_then(|task| task.container.as_ref()?.health.as_ref());
    let is_probed = health.is_some_and(|health| !health.disabled);
    task.running_ms != 0
        || task.awaits_port()
        || matches!(task.state(), TaskState::Complete | TaskState::Failed)
        || (is_probed && task.assigned_ms != 0)
}
