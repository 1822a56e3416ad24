//! The services that an automatic rollback leaves alone, because their return could damage data. Pure.

use std::collections::{BTreeMap, BTreeSet};

use rcon_proto::v1::{self, RestartCondition, TaskState, mount::Source};
use rcon_state::{RollbackStep, Slot, State};
use rcon_types::ServiceId;

/// Why each of them stays, by name. `steps` lead from the `failed` release to `target`.
pub(super) fn reasons<'a>(
    state: &State,
    failed: &v1::Release,
    target: &v1::Release,
    steps: &[RollbackStep<'a>],
) -> BTreeMap<&'a str, String> {
    let specs = target.services.iter().filter_map(|saved| saved.spec.as_ref());
    let saved: BTreeMap<&str, &v1::ServiceSpec> = specs.map(|spec| (spec.name.as_str(), spec)).collect();
    let kept: BTreeSet<&str> = failed.kept_on_failure.iter().map(String::as_str).collect();
    let orphans: BTreeSet<&str> = failed.orphans.iter().map(String::as_str).collect();
    let mut staying = Vec::new();
    // The steps that would give a service a volume or bind back, by that volume or bind.
    let mut returning: BTreeMap<&str, Vec<&RollbackStep<'a>>> = BTreeMap::new();
    for step in steps {
        let reason = if orphans.contains(step.name) {
            Some("it is not in the files")
        } else if kept.contains(step.name) {
            Some("its file names a `failure_action`")
        } else {
            own_reason(state, step, saved.get(step.name).copied(), target.time_ms)
        };
        if let Some(reason) = reason {
            staying.push((step, reason.to_owned()));
            continue;
        }
        for data in gained_data(step.target.as_ref(), current_spec(step)) {
            returning.entry(data).or_default().push(step);
        }
    }
    let mut reasons = BTreeMap::new();
    while let Some((step, reason)) = staying.pop() {
        reasons.insert(step.name, reason);
        // Two services that never shared a volume, such as a database and its renamed successor, must not both write to it.
        for data in gained_data(current_spec(step), step.target.as_ref()) {
            let reason = format!("service `{}` stays, and now writes to `{data}`", step.name);
            staying.extend(returning.remove(data).into_iter().flatten().map(|other| (other, reason.clone())));
        }
    }
    reasons
}

/// Stacks that were written for Docker often have a service that is not restarted in place of a job.
pub(super) fn repeats_one_off(state: &State, step: &RollbackStep<'_>) -> bool {
    let may_finish = step
        .target
        .as_ref()
        .and_then(|spec| spec.task.as_ref()?.restart)
        .is_some_and(|restart| restart.condition() != RestartCondition::Any);
    let tasks = || state.service_by_name(step.name).into_iter().flat_map(|id| state.tasks_of_service(id)).map(|(_, task)| task);
    may_finish
        && current_spec(step).is_some_and(|old| !old.mode().is_job() && replaces_tasks(step, old))
        && tasks().any(|task| task.state() == TaskState::Complete)
        && !tasks().any(v1::Task::is_serving)
}

fn current_spec<'a>(step: &RollbackStep<'a>) -> Option<&'a v1::ServiceSpec> {
    step.current?.spec.as_ref()
}

fn replaces_tasks(step: &RollbackStep<'_>, old: &v1::ServiceSpec) -> bool {
    !step.target.as_ref().is_some_and(|spec| spec.has_same_work(old.task.as_ref(), old.endpoint.as_ref()))
}

/// `saved` is its specification in the release that was committed at `target_ms`.
fn own_reason(state: &State, step: &RollbackStep<'_>, saved: Option<&v1::ServiceSpec>, target_ms: u64) -> Option<&'static str> {
    let (current, spec, id) = (step.current?, current_spec(step)?, state.service_by_name(step.name)?);
    let tasks = || state.tasks_of_service(id).map(|(_, task)| task).filter(|task| rcon_planner::is_current(state, current, task));
    if state.running_job(id).is_some() && (spec.runs_once() || step.target.is_none()) {
        Some("the job is still running")
    } else if !replaces_tasks(step, spec) {
        None
    } else if spec.runs_once() {
        let has_completed = rcon_planner::view(state, current).converged && tasks().any(|task| task.state() == TaskState::Complete);
        has_completed.then_some("the job has completed")
    } else if tasks().any(|task| has_started(task) && has_data(spec.task.as_ref(), task)) {
        Some("it has data, and a task of its new specification has started")
    } else if has_later_data(state, id, saved, target_ms) {
        Some("it has data, and a task of a later release has started")
    } else {
        repeats_one_off(state, step).then_some("it has completed, and its earlier specification would run again")
    }
}

/// The states between ASSIGNED and RUNNING are not stored, so a task that may start counts as started.
fn has_started(task: &v1::Task) -> bool {
    task.assigned_ms != 0 && task.desired_state() > TaskState::Ready && task.state() != TaskState::Rejected
}

/// Whether the last task that has started in some slot has data, and is of a release between the target and the failed one.
fn has_later_data(state: &State, id: ServiceId, saved: Option<&v1::ServiceSpec>, target_ms: u64) -> bool {
    let mut started: Vec<&v1::Task> = state.tasks_of_service(id).map(|(_, task)| task).filter(|task| has_started(task)).collect();
    // A task that still serves has the data, whatever was to follow it.
    started.sort_by_key(|task| (task.is_serving(), task.sequence));
    let last: BTreeMap<Slot, &v1::Task> = started.into_iter().map(|task| (Slot::of(task), task)).collect();
    let templates =
        last.into_values().filter(|task| task.assigned_ms >= target_ms).filter_map(|task| Some((task, state.template_of(task)?)));
    let mut with_data = templates.filter(|(task, template)| has_data(template.task.as_ref(), task));
    with_data.any(|(_, template)| !saved.is_some_and(|spec| spec.has_same_work(template.task.as_ref(), template.endpoint.as_ref())))
}

/// Whether a task of `spec` can write to a volume or a bind. The files of its image or its release count once its slot has changed them.
fn has_data(spec: Option<&v1::TaskSpec>, task: &v1::Task) -> bool {
    let is_data = |mount: &v1::Mount| match &mount.source {
        Some(Source::Volume(volume)) if volume.name.is_empty() => spec.and_then(|spec| spec.seed(&mount.target)).is_none(),
        Some(Source::Tmpfs(_)) => false,
        _ => true,
    };
    let mut mounts = spec.iter().flat_map(|spec| &spec.container).flat_map(|container| &container.mounts);
    mounts.any(|mount| !mount.read_only && is_data(mount))
        || task.volumes.iter().any(|volume| !volume.target.is_empty())
        || task.changed_volumes().next().is_some()
}

/// The names of the volumes and the sources of the binds that `spec` writes to, and `other` does not.
fn gained_data<'a>(spec: Option<&'a v1::ServiceSpec>, other: Option<&'a v1::ServiceSpec>) -> BTreeSet<&'a str> {
    &written_data(spec) - &written_data(other)
}

fn written_data(spec: Option<&v1::ServiceSpec>) -> BTreeSet<&str> {
    let mounts = spec.into_iter().flat_map(|spec| &spec.task).flat_map(|task| &task.container).flat_map(|container| &container.mounts);
    let sources = mounts.filter(|mount| !mount.read_only).filter_map(|mount| match mount.source.as_ref()? {
        Source::Volume(volume) => Some(volume.name.as_str()),
        Source::Bind(bind) => Some(bind.source.as_str()),
        Source::Tmpfs(_) => None,
    });
    sources.filter(|source| !source.is_empty()).collect()
}
