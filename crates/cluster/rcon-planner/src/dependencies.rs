//! `depends_on`: holds back the first start of a specification until other services are started, healthy or complete.
//!
//! Held tasks stay pending. Once one task of a specification has a node, nothing of it is held again: not a restart, not a further replica.

use std::collections::BTreeSet;

use rcon_proto::v1::{self, DependencyCondition, ServiceChange, TaskCause, TaskState, VerdictState};
use rcon_state::State;
use rcon_types::{ContainerName, Failure, FailureKind, ServiceId, TemplateId};

use crate::{
    counts::count_tasks,
    orchestrator::{is_on_down_node, is_withdrawn_by_node},
    spec::is_current,
};

/// The most dependencies of a service.
const MAX_DEPENDENCIES: usize = 128;
/// The most direct and indirect dependencies that are searched for jobs.
const SEARCHED_DEPENDENCIES: usize = 2 * MAX_DEPENDENCIES;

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
            if service.verdict.as_ref().is_none_or(|verdict| verdict.state() == VerdictState::Progressing) {
                let counts = count_tasks(state, service, None);
                if !counts.converged && counts.exhausted_slots == 0 {
                    return None;
                }
            }
            let statuses = state.tasks_of_service(id).filter_map(|(_, task)| task.status.as_ref());
            ended_ms =
                statuses.filter(|status| status.state() == TaskState::Complete).map(|status| status.time_ms).fold(ended_ms, u64::max);
        }
    }
    Some(ended_ms)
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
    let (is_met, goal) = match dependency.condition() {
        DependencyCondition::Started => (counts.converged || tasks().any(|task| has_started(spec, task)), "start"),
        DependencyCondition::Healthy => (counts.converged && !tasks().any(is_unhealthy), "be healthy"),
        DependencyCondition::CompletedSuccessfully if spec.mode().is_job() => (counts.converged, "complete"),
        DependencyCondition::CompletedSuccessfully => (completed >= counts.desired_tasks, "complete"),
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

fn current_tasks<'a>(state: &'a State, id: ServiceId, service: &'a v1::Service) -> impl Iterator<Item = &'a v1::Task> {
    state.tasks_of_service(id).map(|(_, task)| task).filter(move |task| is_current(state, service, task))
}
