//! What ends the wait for tasks that do not converge: a failed dependency, a crash loop, or a deadline. Pure.

use rcon_compat::service::progress::slots;
use rcon_health::problems::{CRASH_LOOP, SETTLING_MS};
use rcon_proto::{
    services::{DEFAULT_MONITOR_MS, DEFAULT_UPDATE_DEADLINE_MS},
    v1::{self, PendingReason, TaskState, UpdateState, VerdictState},
};
use rcon_state::State;
use rcon_types::{Failure, cluster::HOST_DOWN};

use super::{
    clock::{Clock, Condition},
    convergence::{first_problem, is_restart, rollout, unconverged, update_status},
    judge::failure,
    observed::{self, verdict_state},
};

/// Many applications crash until their database answers, so this time begins only when no other service makes progress.
const PATIENCE_MS: u64 = 60_000;
/// Crashes in a row that are a loop.
const CRASHES: u32 = 3;
pub(super) const DEPLOY_AGAIN: &str = "fix the cause and deploy again";
/// Default of `ServiceSpec.job_deadline_ms`.
const DEFAULT_JOB_DEADLINE_MS: u64 = 3_600_000;

/// Whether a service only replaces crashed tasks, or waits for its dependencies. A slow start after a few crashes is progress,
/// and so is a long attempt of a job. Short ones are not, or two crashing jobs would wait for each other for ever.
pub(super) fn is_stalled(spec: &v1::ServiceSpec, tasks: &[v1::TaskView], now_ms: u64) -> bool {
    let is_working =
        |task: &v1::Task| spec.mode().is_job() && task.state() == TaskState::Running && task.running_ms + PATIENCE_MS <= now_ms;
    let is_crashing = |task: &v1::Task| crashes(task) >= CRASHES || (crashes(task) > 0 && is_between_attempts(task));
    current(tasks).any(|task| task.state() != TaskState::Complete && is_crashing(task) && !is_working(task))
        || awaits_dependencies(spec, tasks)
}

/// Whether a service has pending tasks, and nothing but its dependencies holds them back.
pub(super) fn awaits_dependencies(spec: &v1::ServiceSpec, tasks: &[v1::TaskView]) -> bool {
    let is_held = tasks.iter().filter(|view| view.current).flat_map(|view| &view.task).all(|task| task.assigned_ms == 0);
    let is_stranded = |view: &v1::TaskView| !matches!(view.pending_reason(), PendingReason::Unspecified | PendingReason::Dependency);
    let mut pending = tasks.iter().filter(|view| view.task.as_ref().is_some_and(|task| task.state() == TaskState::Pending)).peekable();
    !spec.depends_on.is_empty() && is_held && pending.peek().is_some() && !pending.any(is_stranded)
}

/// Whether a sidecar is only replaced together with the crashing tasks of a primary, or waits with it.
pub(super) fn has_stalled_primary(state: &State, spec: &v1::ServiceSpec, now_ms: u64) -> bool {
    spec.task.iter().flat_map(v1::TaskSpec::primaries).any(|name| {
        let Some((id, primary)) = state.service_by_name(name).zip(state.spec_named(name)) else { return false };
        is_stalled(primary, &Vec::from_iter(observed::tasks(state, id).into_iter().map(|(_, view)| view)), now_ms)
    })
}

/// Whether the sidecars of a service are still following its new tasks. They may be what listens on its ports.
pub(super) fn awaits_sidecars(state: &State, service: &v1::Service, clock: &mut Clock) -> bool {
    let is_starting = |task: &v1::Task| task.state() < TaskState::Running && !task.is_meant_to_stop() && !is_restart(task);
    let is_following = rcon_planner::sidecars::of_primary(state, observed::name(service)).any(|(id, sidecar)| {
        let is_service = sidecar.spec.as_ref().is_some_and(|spec| !spec.mode().is_job());
        let has_failed = verdict_state(sidecar.verdict.as_ref()) == VerdictState::Failed;
        is_service && !has_failed && state.tasks_of_service(id).any(|(_, task)| is_starting(task))
    });
    is_following && !clock.reached(service.updated_ms + DEFAULT_UPDATE_DEADLINE_MS)
}

/// The failure of a service whose tasks wait for their dependencies, if it requires one that has failed.
pub(super) fn blocked(state: &State, spec: &v1::ServiceSpec, tasks: &[v1::TaskView]) -> Option<Failure> {
    tasks.iter().find(|view| view.pending_reason() == PendingReason::Dependency)?;
    let has_failed = |name: &str| {
        let service = state.service_named(name);
        service.is_some_and(|service| verdict_state(service.verdict.as_ref()) == VerdictState::Failed)
    };
    let required = spec.depends_on.iter().filter(|dependency| !dependency.optional).map(|dependency| dependency.service.as_str());
    let failed = required.chain(spec.task.iter().flat_map(v1::TaskSpec::primaries)).find(|name| has_failed(name))?;
    let message = format!("service `{}` waits for `{failed}`, which has failed", spec.name);
    Some(failure(message, "fix that service; this one then starts".to_owned()))
}

/// The failure of a service that keeps crashing. An attempt that has begun may still succeed, unless attempts have gone on for
/// as long as an update may take.
pub(super) fn crash_loop(spec: &v1::ServiceSpec, tasks: &[v1::TaskView], clock: &mut Clock) -> Option<Failure> {
    let retries = || current(tasks).filter(|task| crashes(task) > 0 && task.state() != TaskState::Complete);
    let is_patient = retries().next().is_none() || !clock.lasts(Condition::Crashing, PATIENCE_MS);
    let is_endless = |task: &v1::Task| {
        task.origin.as_ref().is_some_and(|origin| origin.restarts >= u64::from(CRASHES))
            && task.state() != TaskState::Running
            && task.created_ms >= clock.since_ms + DEFAULT_UPDATE_DEADLINE_MS
    };
    if is_patient || !retries().any(|task| (crashes(task) >= CRASHES && is_between_attempts(task)) || is_endless(task)) {
        return None;
    }
    let name = &spec.name;
    let hint = format!("see `rconctl service logs {name}`; {DEPLOY_AGAIN}");
    Some(Failure { causes: first_problem(tasks).into_iter().collect(), ..failure(format!("service `{name}` keeps failing"), hint) })
}

/// How long one of `tasks` must run. After a crash loop, or a crash that the monitor time has missed, it must clearly outlast the
/// crashed runs, but at most until the list of problems ends the loop. Crashes at the start thus add little.
pub(super) fn probation_ms(task: &v1::Task, tasks: &[v1::TaskView], monitor_ms: u64) -> u64 {
    if crashes(task) == 0 {
        return monitor_ms;
    }
    let in_slot =
        || tasks.iter().flat_map(|view| &view.task).filter(|own| own.slot == task.slot && (task.slot != 0 || own.node_id == task.node_id));
    let earlier = || in_slot().filter(|own| own.sequence < task.sequence);
    let runs = std::iter::once(task).chain(earlier()).zip(earlier()).take(crashes(task) as usize).map(|(next, ended)| {
        let run_ms = next.created_ms.saturating_sub(ended.running_ms);
        let is_own_fault = ended.status.as_ref().is_some_and(|status| status.error != HOST_DOWN);
        if ended.running_ms != 0 && run_ms < SETTLING_MS && is_own_fault { run_ms } else { 0 }
    });
    let longest_ms = runs.max();
    if crashes(task) < CRASH_LOOP && longest_ms.is_none_or(|run_ms| run_ms < monitor_ms.max(DEFAULT_MONITOR_MS)) {
        return monitor_ms;
    }
    longest_ms.map_or(SETTLING_MS, |run_ms| monitor_ms.saturating_add(2 * run_ms).min(SETTLING_MS)).max(monitor_ms)
}

/// The failure of a service that has not converged within its deadline. During an update that is the planner's decision.
pub(super) fn overdue(view: &v1::ServiceView, tasks: &[v1::TaskView], clock: &mut Clock) -> Option<Failure> {
    let service = view.service.as_ref()?;
    let (spec, since_ms) = (service.spec.as_ref()?, clock.since_ms);
    if update_status(service).is_some_and(|update| matches!(update.state(), UpdateState::Updating | UpdateState::RollbackStarted)) {
        return None;
    }
    let (name, is_job) = (&spec.name, spec.mode().is_job());
    let deadline_ms = if is_job { spec.job_deadline_ms } else { rollout(service).deadline_ms };
    let [start_ms, run_ms] = [DEFAULT_UPDATE_DEADLINE_MS, DEFAULT_JOB_DEADLINE_MS].map(|default_ms| deadline_ms.unwrap_or(default_ms));
    if deadline_ms == Some(0) {
        return None;
    }
    if tasks.iter().any(v1::TaskView::awaits_its_node) && clock.reached(since_ms.saturating_add(start_ms)) {
        return Some(unconverged(view, name, first_problem(tasks)));
    }
    let is_late = |task: &&v1::Task| task.state() < TaskState::Running && !task.is_meant_to_stop() && !(is_job && task.assigned_ms != 0);
    let begun_ms = |task: &v1::Task| {
        task.created_ms.max(task.assigned_ms).max(since_ms).saturating_add(task.origin.as_ref().map_or(0, |origin| origin.stop_wait_ms))
    };
    let late = current(tasks).filter(is_late).min_by_key(|task| begun_ms(task));
    if let Some(task) = late.filter(|task| clock.reached(begun_ms(task).saturating_add(start_ms))) {
        let cause = format!("task {} was not running within the deadline of {} s", task.slot_name(name), start_ms.div_ceil(1_000));
        let mut failure = unconverged(view, name, Some(cause));
        failure.causes.extend(first_problem(tasks));
        return Some(failure);
    }
    if is_job {
        let message = format!("job `{name}` has not ended within its deadline of {} s", run_ms.div_ceil(1_000));
        let hint =
            format!("it continues; see `rconctl service logs {name}`, or allow more with `--update-deadline` or `x-rcon.update_deadline`");
        return clock.reached(since_ms.saturating_add(run_ms)).then(|| failure(message, hint));
    }
    // What is left are tasks that do not stop, or whose nodes are lost.
    let stop_ms = spec.task.as_ref().map_or(0, |task| task.stop_drain_ms + task.stop_limit_ms());
    (late.is_none() && clock.lasts(Condition::Unconverged, start_ms.max(DEFAULT_UPDATE_DEADLINE_MS) + stop_ms))
        .then(|| unconverged(view, name, first_problem(tasks)))
}

/// The newest task of each slot, if it has the current specification.
fn current(tasks: &[v1::TaskView]) -> impl Iterator<Item = &v1::Task> {
    slots(tasks).filter(|slot| slot[0].current).flat_map(|slot| &slot[0].task)
}

pub(super) fn crashes(task: &v1::Task) -> u32 {
    task.origin.as_ref().map_or(0, |origin| origin.crashes)
}

/// The state has no steps of a starting task, so its restart delay is recognised by its desired state.
fn is_between_attempts(task: &v1::Task) -> bool {
    task.desired_state() == TaskState::Ready || matches!(task.state(), TaskState::Pending | TaskState::Failed | TaskState::Rejected)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn slot(state: TaskState, desired: TaskState, crashes: u32) -> [v1::TaskView; 1] {
        let status = Some(v1::TaskStatus { state: state.into(), ..Default::default() });
        let origin = Some(v1::TaskOrigin { crashes, restarts: crashes.into(), ..Default::default() });
        let task = Some(v1::Task { status, origin, desired_state: desired.into(), ..Default::default() });
        [v1::TaskView { task, current: true, ..Default::default() }]
    }

    fn loops_after(tasks: &[v1::TaskView], seconds: u64) -> bool {
        let (spec, mut clock) = (v1::ServiceSpec::default(), Clock::default());
        assert_eq!(crash_loop(&spec, tasks, &mut clock), None);
        clock.advance(seconds * 1_000);
        crash_loop(&spec, tasks, &mut clock).is_some()
    }

    #[test]
    fn a_crash_loop_ends_the_wait_after_a_minute_but_not_during_an_attempt() {
        use TaskState::{Complete, Ready, Rejected, Running};
        for (state, desired, crashes, seconds, ends) in [
            (Ready, Ready, 3, 60, true),
            (Rejected, Running, 3, 60, true),
            (Ready, Ready, 3, 59, false),
            (Ready, Ready, 2, 60, false),
            (Ready, Running, 3, 60, false),
            (Complete, Complete, 3, 60, false),
        ] {
            assert_eq!(loops_after(&slot(state, desired, crashes), seconds), ends, "{state:?}, {crashes} crashes, {seconds} s");
        }
    }

    #[test]
    fn a_long_attempt_of_a_job_is_progress_however_often_it_has_crashed() {
        let job = v1::ServiceSpec { mode: v1::ServiceMode::ReplicatedJob.into(), ..Default::default() };
        let tasks = slot(TaskState::Running, TaskState::Complete, CRASHES);
        assert_eq!([PATIENCE_MS - 1, PATIENCE_MS].map(|now_ms| is_stalled(&job, &tasks, now_ms)), [true, false]);
    }

    #[test]
    fn attempts_without_a_pause_end_at_the_default_deadline() {
        let mut tasks = slot(TaskState::Assigned, TaskState::Running, 9);
        assert!(!loops_after(&tasks, 600));
        tasks[0].task.as_mut().unwrap().created_ms = DEFAULT_UPDATE_DEADLINE_MS;
        assert!(loops_after(&tasks, 600));
    }

    #[test]
    fn a_task_that_does_not_start_and_a_job_that_does_not_end_have_deadlines() {
        use v1::ServiceMode::{Replicated, ReplicatedJob};
        for (mode, state, deadline_ms, due_s) in [
            (Replicated, TaskState::Pending, None, Some(600)),
            (Replicated, TaskState::Pending, Some(3_000), Some(3)),
            (Replicated, TaskState::Pending, Some(0), None),
            (ReplicatedJob, TaskState::Pending, None, Some(600)),
            (ReplicatedJob, TaskState::Running, None, Some(3_600)),
            (ReplicatedJob, TaskState::Running, Some(3_000), Some(3)),
            (ReplicatedJob, TaskState::Running, Some(0), None),
        ] {
            let update = Some(v1::UpdateConfig { deadline_ms, ..Default::default() });
            let spec = Some(v1::ServiceSpec { mode: mode.into(), update, job_deadline_ms: deadline_ms, ..Default::default() });
            let view = v1::ServiceView { service: Some(v1::Service { spec, ..Default::default() }), ..Default::default() };
            let (tasks, mut clock) = (slot(state, TaskState::Running, 0), Clock::default());
            assert_eq!((overdue(&view, &tasks, &mut clock), clock.wake_ms), (None, due_s.map(|seconds| seconds * 1_000)), "{mode:?}");
            clock.advance(clock.wake_ms.unwrap_or(u64::MAX));
            assert_eq!(overdue(&view, &tasks, &mut clock).is_some(), due_s.is_some(), "{mode:?}, {state:?}");
        }
    }
}
