//! Whether the tasks of a service have converged, and have survived their monitor time. Pure.

#[cfg(test)]
mod tests;

use rcon_compat::service::progress::problems;
use rcon_proto::{
    services::{DEFAULT_MONITOR_MS, DEFAULT_RESCHEDULE_AFTER_MS, MAX_RESTART_DELAY_MS},
    v1::{self, ServiceChange, TaskCause, UpdateState},
};
use rcon_rules::text::printable;
use rcon_types::Failure;

use super::{
    clock::{Clock, Condition},
    judge::{Judgement, failure},
    stalls::{awaits_dependencies, crashes, probation_ms},
};

/// How long a completed update may show no progress before it has failed.
const SETTLING_MS: u64 = 5_000;
/// How long a new leader waits for the reports of tasks that have crashed during its election.
const ELECTION_REPORTS_MS: u64 = 2_000;

/// The judgement of the tasks alone.
pub(super) fn judge(view: &v1::ServiceView, tasks: &[v1::TaskView], clock: &mut Clock) -> Judgement {
    let Some(service @ v1::Service { spec: Some(spec), .. }) = &view.service else { return Judgement::Converging };
    let (name, update) = (&spec.name, update_status(service));
    if let Some(judgement) = update.and_then(|update| of_update(view, update, name)) {
        return judgement;
    }
    if !spec.schedule.is_empty() {
        return Judgement::Serving;
    }
    if view.exhausted_slots > 0 {
        return exhausted(view, tasks, name);
    }
    if !view.converged {
        let stalled = update.filter(|_| !is_settling(spec, tasks, clock) && clock.lasts(Condition::Settled, SETTLING_MS));
        return stalled.map_or(Judgement::Converging, |update| {
            Judgement::Failed(unconverged(view, name, first_problem(tasks).or_else(|| Some(printable(&update.message)))))
        });
    }
    if spec.mode().is_global() && view.desired_tasks + view.total_completions == 0 && !is_skipped_run(service) {
        let hint = format!("compare `rconctl service inspect --pretty {name}` with `rconctl node ls`");
        let failed = Judgement::Failed(failure(format!("no node can run global service `{name}`, so it has no task"), hint));
        return if clock.lasts(Condition::Settled, SETTLING_MS) { failed } else { Judgement::Converging };
    }
    if spec.mode().is_job() || view.desired_tasks == 0 {
        return Judgement::Serving;
    }
    let on_live_nodes = || tasks.iter().filter(|view| view.node_state() != v1::NodeState::Down).flat_map(|view| &view.task);
    // An unhealthy task counts in the view until it has stopped.
    if on_live_nodes().any(|task| task.state() <= v1::TaskState::Running && !task.is_meant_to_stop() && !task.is_serving()) {
        return Judgement::Converging;
    }
    // The planner does not monitor added replicas, restarts, or slots that had no node.
    let monitor_ms = rollout(service).monitor_ms.unwrap_or(DEFAULT_MONITOR_MS);
    // A change that keeps the tasks of a service that has served has not put them at risk. One in a crash loop has proved nothing.
    let is_proven = |task: &v1::Task| service.has_served && task.running_ms < service.updated_ms && crashes(task) <= 1;
    let monitored = on_live_nodes().filter(|task| task.is_serving() && !is_proven(task));
    let due_ms = monitored
        .map(|task| task.running_ms.saturating_add(probation_ms(task, tasks, monitor_ms)))
        .fold(clock.leader_ms + monitor_ms.min(ELECTION_REPORTS_MS), u64::max);
    if clock.reached(due_ms) { Judgement::Serving } else { Judgement::Verifying(Some(due_ms - clock.now_ms)) }
}

/// Each change resets the status, so this is not the outcome of an earlier update.
pub(super) fn update_status(service: &v1::Service) -> Option<&v1::UpdateStatus> {
    service.status.as_ref()?.update.as_ref()
}

/// The settings for the latest change.
pub(super) fn rollout(service: &v1::Service) -> v1::UpdateConfig {
    let is_rollback = matches!(service.change(), ServiceChange::Rollback | ServiceChange::AutomaticRollback);
    service.spec.as_ref().and_then(|spec| if is_rollback { spec.rollback } else { spec.update }).unwrap_or_default()
}

/// The failure of an update that the planner has rolled back.
pub(super) fn rolled_back(service: &v1::Service, name: &str) -> Failure {
    let causes = update_status(service).map(|update| printable(&update.message)).into_iter().collect();
    Failure { causes, ..failure(format!("the update of service `{name}` failed and was rolled back"), see_tasks(name)) }
}

/// The failure of a change that has not reached all slots.
pub(super) fn unconverged(view: &v1::ServiceView, name: &str, cause: Option<String>) -> Failure {
    let message =
        format!("service `{name}` has not converged: {} of {} tasks run its specification", view.up_to_date_tasks, view.desired_tasks);
    let hint = if view.deferred_slots == 0 {
        see_tasks(name)
    } else {
        "tasks that cannot leave a paused node are replaced after `rconctl node update --availability active NODE`, and those of an outdated node after its upgrade".to_owned()
    };
    Failure { causes: cause.into_iter().collect(), ..failure(message, hint) }
}

/// The first slot that does not run, with its error.
pub(super) fn first_problem(tasks: &[v1::TaskView]) -> Option<String> {
    problems(tasks).first().map(|problem| format!("{}: {}", problem.task, problem.error))
}

fn see_tasks(name: &str) -> String {
    format!("`rconctl service ps --no-trunc {name}` shows the failed tasks")
}

/// Whether a rollback has restored a job without a run.
fn is_skipped_run(service: &v1::Service) -> bool {
    service.status.as_ref().and_then(|status| status.job).is_some_and(|job| job.finished_ms != 0)
}

/// Whether tasks are still coming or going, or wait for their dependencies. Each slot is given one restart, as after a reboot.
/// Further ones are no progress, or a crash loop would never end.
fn is_settling(spec: &v1::ServiceSpec, tasks: &[v1::TaskView], clock: &mut Clock) -> bool {
    let on_nodes = |are_down: bool| {
        tasks.iter().filter(move |view| (view.node_state() == v1::NodeState::Down) == are_down).flat_map(|view| &view.task)
    };
    let is_first = |task: &v1::Task| task.created_ms <= clock.since_ms || task.origin.as_ref().is_some_and(|origin| origin.crashes <= 1);
    let awaits_restart = on_nodes(false).any(|task| restarts_soon(task) && is_first(task));
    // As for a restart, a long delay is not worth waiting for.
    let delay_ms = spec.reschedule_after_ms.unwrap_or(DEFAULT_RESCHEDULE_AFTER_MS);
    let is_lost = on_nodes(true).any(|task| task.state() == v1::TaskState::Running && !task.is_meant_to_stop());
    let awaits_rescheduling = is_lost && delay_ms <= MAX_RESTART_DELAY_MS && !clock.lasts(Condition::LostNode, delay_ms);
    // A task on a node that is down never reports its end.
    let is_changing = |task: &v1::Task| task.is_active() && (task.is_meant_to_stop() || !(task.is_serving() || is_restart(task)));
    let is_starting = |task: &v1::Task| is_changing(task) && !task.is_meant_to_stop();
    let awaits_change = on_nodes(false).any(is_changing) || on_nodes(true).any(is_starting);
    awaits_rescheduling || awaits_restart || awaits_change || awaits_dependencies(spec, tasks)
}

pub(super) fn is_restart(task: &v1::Task) -> bool {
    task.origin.as_ref().is_some_and(|origin| origin.cause() == TaskCause::Restart)
}

/// Whether it is a restart that has a node and is not running yet. A delay beyond the longest default is not worth waiting for.
fn restarts_soon(task: &v1::Task) -> bool {
    let delay_ms = task.origin.as_ref().map_or(0, |origin| origin.start_after_ms.saturating_sub(task.created_ms));
    let is_starting = task.is_active() && task.state() < v1::TaskState::Running && !task.is_meant_to_stop();
    is_restart(task) && is_starting && delay_ms <= MAX_RESTART_DELAY_MS
}

/// `None` if the update has completed, which does not mean that all replicas run.
fn of_update(view: &v1::ServiceView, update: &v1::UpdateStatus, name: &str) -> Option<Judgement> {
    let failed = |message, hint| Judgement::Failed(Failure { causes: vec![printable(&update.message)], ..failure(message, hint) });
    Some(match update.state() {
        UpdateState::Paused => failed(
            format!("the update of service `{name}` is paused"),
            format!("fix the cause and update again, or run `rconctl service rollback {name}`"),
        ),
        UpdateState::RollbackPaused => failed(format!("the rollback of service `{name}` is paused"), see_tasks(name)),
        UpdateState::Updating | UpdateState::RollbackStarted if view.converged => Judgement::Verifying(None),
        UpdateState::Updating | UpdateState::RollbackStarted => Judgement::Converging,
        UpdateState::Unspecified | UpdateState::Completed | UpdateState::RollbackCompleted => return None,
    })
}

fn exhausted(view: &v1::ServiceView, tasks: &[v1::TaskView], name: &str) -> Judgement {
    let slots = if view.exhausted_slots == 1 { "1 slot".to_owned() } else { format!("{} slots", view.exhausted_slots) };
    let message = format!("service `{name}` cannot converge: its restart policy allows no further task in {slots}");
    let is_job = view.service.as_ref().and_then(|service| service.spec.as_ref()).is_some_and(|spec| spec.mode().is_job());
    let completed =
        tasks.iter().find(|view| view.current && view.task.as_ref().is_some_and(|task| task.state() == v1::TaskState::Complete));
    let mut cause = first_problem(tasks);
    let mut hint = format!("see `rconctl service logs {name}`; `rconctl service update --force {name}` tries again");
    if let Some(completed) = completed.filter(|_| cause.is_none() && !is_job) {
        cause = Some(format!("{}: exited with code 0", printable(&completed.name)));
        hint = format!("if it is meant to finish, give it no route, and the restart condition `none` or `on-failure`; otherwise {hint}");
    }
    Judgement::Failed(Failure { causes: cause.into_iter().collect(), ..failure(message, hint) })
}
