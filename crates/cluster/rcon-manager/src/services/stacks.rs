//! Decides what a deploy saves of its stack, and what a rollback of the stack writes.

#[cfg(test)]
mod tests;

use rcon_proto::{
    convert,
    services::DEFAULT_MONITOR_MS,
    v1::{self, RestartCondition, ServiceChange, TaskCause, TaskState, UpdateState, op::Op},
};
use rcon_state::{RollbackStep, SKIPPABLE_DEPLOY_MS, State, has_unconfirmed_routes};
use rcon_types::{Failure, FailureKind, ServiceId};

use super::{Preview, changes::with_warnings, spec::check_runnable};
use crate::{
    limits::VALIDATED_OBJECTS,
    random::{self, RandomError},
    replica::Change,
    shared::Shared,
};

/// The most services that one warning names.
const NAMED_SERVICES: usize = 8;

pub(super) async fn begin_deploy(shared: &Shared, deploy: &v1::StackDeploy) -> Result<v1::BeginStackDeployResponse, Failure> {
    if deploy.changed.len().max(deploy.pruned.len()) > VALIDATED_OBJECTS {
        let message = format!("a deploy changes at most {VALIDATED_OBJECTS} services");
        return Err(Failure::new(FailureKind::InvalidArgument, message).hint("split the stack"));
    }
    shared.replica.change(|state: &State| Ok(plan_save(state, deploy, rcon_clock::now_ms()).map(|op| Change::new(vec![op])))).await?;
    Ok(v1::BeginStackDeployResponse {})
}

pub(super) async fn roll_back(shared: &Shared, request: &v1::RollbackStackRequest) -> Result<v1::RollbackStackResponse, Failure> {
    let mut response = v1::RollbackStackResponse::default();
    let decide = |state: &State| {
        let (op, planned) = plan_rollback(state, request, rcon_clock::now_ms())?;
        response = planned;
        Ok(op.filter(|_| !request.dry_run).map(|op| Change::new(vec![op])))
    };
    if shared.replica.change(decide).await?.applied.is_some() {
        tracing::info!(stack = request.stack, "a stack was rolled back");
    }
    Ok(response)
}

fn plan_save(state: &State, deploy: &v1::StackDeploy, now_ms: u64) -> Option<Op> {
    let saved = state.saved_stack(&deploy.stack);
    let has_effect =
        !deploy.changed.is_empty() || !deploy.pruned.is_empty() || (saved.is_some() && state.services_of_stack(&deploy.stack).is_empty());
    let keep_services = saved.is_some_and(|saved| has_failed(state, saved, now_ms));
    let save = v1::SaveStack { deploy: Some(deploy.clone()), version: saved.map_or(0, |saved| saved.version), keep_services };
    has_effect.then_some(Op::SaveStack(save))
}

/// Whether what is saved is recent, and the latest deploy was interrupted or has left a service that does not work.
fn has_failed(state: &State, saved: &v1::SavedStack, now_ms: u64) -> bool {
    let has_failed_for = |name: &String| {
        let stored = state.service_by_name(name).and_then(|id| Some((id, state.service(id)?)));
        let Some((id, service)) = stored.filter(|(_, service)| service.spec_version > saved.version) else { return true };
        // Otherwise the service's latest update is a later one than the deploy's. New secrets are an update before the deploy's own.
        let is_saved = |spec: Option<&v1::ServiceSpec>| {
            let before = saved.services.iter().flat_map(|saved| &saved.spec).find(|saved| saved.name == *name);
            before.zip(spec).is_some_and(|(before, spec)| before.without_secret_versions() == spec.without_secret_versions())
        };
        let update = service.status.as_ref().and_then(|status| status.update.as_ref()).map(v1::UpdateStatus::state);
        let is_unproven = match (service.change(), update) {
            (ServiceChange::AutomaticRollback, _) => return is_saved(service.spec.as_ref()),
            _ if has_unconfirmed_routes(service, now_ms) => return saved.skips_deploy || is_saved(service.previous_spec.as_ref()),
            (ServiceChange::Update, Some(UpdateState::Paused)) => is_saved(service.previous_spec.as_ref()),
            (ServiceChange::Update, Some(UpdateState::Updating)) => saved.skips_deploy || is_saved(service.previous_spec.as_ref()),
            (ServiceChange::Update, _) => service.spec.as_ref().is_some_and(runs_once),
            (ServiceChange::Create, _) => service.spec.as_ref().is_some_and(|spec| spec.schedule.is_empty()),
            _ => false,
        };
        // A first deploy has no better predecessor.
        is_unproven && !saved.services.is_empty() && !works(state, id, service, now_ms)
    };
    now_ms < saved.saved_ms.saturating_add(SKIPPABLE_DEPLOY_MS) && (!saved.pruned.is_empty() || saved.changed.iter().any(has_failed_for))
}

/// A service in a crash loop has converged between its crashes, so after a failure its tasks must have run for a while.
fn works(state: &State, id: ServiceId, service: &v1::Service, now_ms: u64) -> bool {
    let tasks = || state.tasks_of_service(id).map(|(_, task)| task).filter(|task| rcon_planner::is_current(state, service, task));
    let is_young = |task: &v1::Task| task.is_serving() && now_ms < task.running_ms.saturating_add(DEFAULT_MONITOR_MS);
    rcon_planner::view(state, service).converged && !(tasks().any(|task| task.state() == TaskState::Failed) && tasks().any(is_young))
}

/// Where a rollback does more than undo the latest deploy.
fn scope_warning(saved: &v1::SavedStack, steps: &[RollbackStep<'_>]) -> Option<String> {
    if saved.skips_deploy {
        return Some("the deploy before the last one had failed or not finished, so this rollback goes back further".to_owned());
    }
    let existing = steps.iter().filter(|step| step.current.is_some()).map(|step| step.name.to_owned());
    let others: Vec<String> = existing.filter(|name| !saved.changed.contains(name)).collect();
    let names = rcon_types::list::abridged(&others, NAMED_SERVICES);
    (saved.deploy_ms != 0 && !others.is_empty())
        .then(|| format!("this also undoes what was changed after the last `rconctl stack deploy`, in {names}"))
}

/// Names the services that the rollback leaves alone, because nothing is saved of them.
fn unknown_warning(state: &State, saved: &v1::SavedStack) -> Option<String> {
    let mut unknown = state.services_of_stack(&saved.name);
    for name in saved.services.iter().flat_map(|service| &service.spec).map(|spec| &spec.name).chain(&saved.deployed) {
        unknown.remove(name.as_str());
    }
    let names = rcon_types::list::abridged(&Vec::from_iter(unknown.into_keys()), NAMED_SERVICES);
    (!names.is_empty()).then(|| format!("services that no saved deploy has added keep running: {names}; `rconctl service rm` removes them"))
}

/// Why a step goes back further than the user may think. Docker's CLI deploys without saving.
fn image_risk(saved: &v1::SavedStack, step: &RollbackStep<'_>) -> Option<String> {
    let image = |spec: &Option<v1::ServiceSpec>| Some(spec.as_ref()?.task.as_ref()?.container.as_ref()?.image.clone());
    let (name, service, target) = (step.name, step.current?, image(&step.target)?);
    let current = image(&service.spec)?;
    // After failed deploys, the previous specification may be one of theirs.
    let skips_image =
        !saved.skips_deploy && image(&service.previous_spec).is_some_and(|previous| previous != target && previous != current);
    (current != target && (skips_image || !saved.deployed.iter().any(|deployed| deployed == name))).then(|| {
        format!("the image of service `{name}` was changed after the last saved deploy, and the rollback returns it to `{target}`")
    })
}

/// There is no operation if the stack is as it was saved.
fn plan_rollback(
    state: &State,
    request: &v1::RollbackStackRequest,
    now_ms: u64,
) -> Result<(Option<Op>, v1::RollbackStackResponse), Failure> {
    let stack = request.stack.as_str();
    let saved = state.saved_stack(stack).filter(|saved| !saved.services.is_empty()).ok_or_else(|| nothing_saved(state, stack))?;
    let steps = state.stack_rollback(saved);
    let mut response = v1::RollbackStackResponse { saved_ms: saved.saved_ms, ..Default::default() };
    let mut restore = v1::RestoreStack { stack: stack.to_owned(), version: saved.version, services: Vec::new() };
    response.warnings.extend(scope_warning(saved, &steps));
    response.warnings.extend(unknown_warning(state, saved));
    for step in &steps {
        if let Some(risk) = job_risk(state, step).or_else(|| image_risk(saved, step)) {
            if !request.force {
                let hint = "nothing was changed; add --force to accept that, or use `rconctl service rollback SERVICE` for single services";
                return Err(Failure::new(FailureKind::FailedPrecondition, risk)
                    .during(format!("stack `{stack}` was not rolled back"))
                    .hint(hint));
            }
            response.warnings.push(risk);
        }
        step.target.iter().try_for_each(|spec| check_runnable(state, spec))?;
        let new_id: ServiceId = random::id().map_err(RandomError::failure)?;
        let (service_id, spec_version) =
            step.current.map_or_else(|| (convert::id_bytes(new_id), 0), |old| (old.id.clone(), old.spec_version));
        let status = status_after(state, saved, step, now_ms, &mut response.warnings);
        restore.services.push(v1::SetServiceStatus { service_id, spec_version, status });
        let names = match (step.current, &step.target) {
            (_, None) => &mut response.removed,
            (Some(_), Some(_)) => &mut response.updated,
            (None, Some(_)) => &mut response.created,
        };
        names.push(step.name.to_owned());
    }
    let (op, mut preview) = (Op::RestoreStack(restore), Preview::of(state));
    preview.apply(op.clone()).map_err(|failure| {
        let hint = "nothing was changed; remove the cause, or deploy the earlier Compose files";
        failure.during(format!("stack `{stack}` cannot be rolled back")).hint(hint)
    })?;
    for (step, id) in steps.iter().filter_map(|step| Some((step, preview.state.service_by_name(step.name)?))) {
        response.warnings.extend(with_warnings(&preview.state, step.current.and_then(|old| old.spec.as_ref()), id)?.warnings);
    }
    for id in response.removed.iter().filter_map(|name| state.service_by_name(name)) {
        if let Some(before) = state.service(id).and_then(|service| service.spec.as_ref()) {
            response.warnings.extend(rcon_planner::route_fallback_warnings(&preview.state, id, before));
        }
    }
    Ok(((!steps.is_empty()).then_some(op), response))
}

/// Why a step may harm what a migration works on. A job that is only retrying after a failure may be stopped.
fn job_risk(state: &State, step: &RollbackStep<'_>) -> Option<String> {
    let (name, old) = (step.name, step.current?.spec.as_ref()?);
    if step.target.as_ref().is_some_and(|spec| spec.has_same_work(old.task.as_ref(), old.endpoint.as_ref())) {
        return None;
    }
    let id = state.service_by_name(name)?;
    let tasks = || state.tasks_of_service(id).map(|(_, task)| task);
    if old.mode().is_job() {
        let is_retry = |task: &v1::Task| task.origin.as_ref().is_some_and(|origin| origin.cause() == TaskCause::Restart);
        let is_running = tasks().any(|task| task.state() == TaskState::Running && !task.is_meant_to_stop() && !is_retry(task));
        return (runs_once(old) && is_running).then(|| format!("the rollback interrupts job `{name}`, which is still running"));
    }
    // Stacks that were written for Docker often have such a service in place of a job.
    let may_finish = step.target.as_ref()?.task.as_ref()?.restart?.condition() != RestartCondition::Any;
    (may_finish && tasks().any(|task| task.state() == TaskState::Complete) && !tasks().any(v1::Task::is_serving))
        .then(|| format!("the rollback runs the one-off service `{name}` again, with its earlier specification"))
}

/// A job gets its specification back without a run: an earlier migration must not run on a later schema unasked.
fn status_after(
    state: &State,
    saved: &v1::SavedStack,
    step: &RollbackStep<'_>,
    now_ms: u64,
    warnings: &mut Vec<String>,
) -> Option<v1::ServiceStatus> {
    let (spec, name) = (step.target.as_ref()?, step.name);
    let change = if step.current.is_some() { ServiceChange::Rollback } else { ServiceChange::Create };
    let status = rcon_planner::status_after(step.current, spec, change, now_ms);
    if !runs_once(spec) || step.current.is_some_and(|old| old.status.as_ref() == Some(&status)) {
        return Some(status);
    }
    let old = step.current.filter(|old| old.spec.as_ref().is_some_and(runs_once));
    let was_skipped = old.and_then(|old| old.status.as_ref()?.job).is_some_and(|job| job.finished_ms != 0);
    if was_skipped && saved.deploy_ms == 0 {
        warnings.push(format!("job `{name}` runs again, because it had not completed before the rollback that is undone"));
        return Some(status);
    }
    warnings.push(format!("job `{name}` is restored, but does not run; `rconctl service update --force {name}` runs it"));
    if let Some(old) = old.filter(|old| rcon_planner::view(state, old).converged) {
        return old.status.clone();
    }
    Some(v1::ServiceStatus { job: status.job.map(|job| v1::JobStatus { finished_ms: now_ms, ..job }), ..status })
}

fn runs_once(spec: &v1::ServiceSpec) -> bool {
    spec.mode().is_job() && spec.schedule.is_empty()
}

fn nothing_saved(state: &State, stack: &str) -> Failure {
    if state.services_of_stack(stack).is_empty() {
        return Failure::new(FailureKind::NotFound, format!("nothing found in stack: {stack}")).hint("`rconctl stack ls` lists the stacks");
    }
    Failure::new(FailureKind::FailedPrecondition, format!("stack `{stack}` has no previous deploy"))
        .hint("one is saved when `rconctl stack deploy` changes a deployed stack; for one service, use `rconctl service rollback SERVICE`")
}
