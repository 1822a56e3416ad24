//! The next thing to do for a task, and its status meanwhile. Pure.

#[cfg(test)]
mod tests;

use std::time::Duration;

use rcon_engine::Exit;
use rcon_operations::{TaskContainer, TaskRun};
use rcon_proto::v1::{self, TaskState, TaskStatus};
use rcon_session::{limits::WITHDRAWAL, withdrawals::Traffic};
use rcon_types::cluster::HOST_DOWN;

pub use super::action::{Action, Step};
use super::{
    inputs::{Assigned, Assignment, Observed, PostStart},
    interruption,
    markers::Started,
    readiness::{self, Readiness},
    restart::{EndedRun, local_restart_delay},
    status, traffic,
};
use crate::limits::{LOCAL_RESTART_AFTER, QUIET_POLL, SLOT_POLL, SOCKET_POLL};

/// How often a container without a record is looked at.
const UNRECORDED_POLL: Duration = Duration::from_secs(1);

/// Decides what a task's status is and what to do for it.
pub fn step(assignment: &Assignment, observed: &Observed) -> Step {
    if matches!(observed.container, Some(TaskContainer { run: TaskRun::Unrecorded, .. })) {
        return Step { status: None, action: unrecorded(assignment) };
    }
    let is_running = matches!(observed.container, Some(TaskContainer { run: TaskRun::Running { .. }, .. }));
    let action = match assignment {
        Assignment::Assigned(assigned) if !assigned.task.state().is_finished() => {
            let next = interruption::adjust(unfinished(assigned, observed), assigned, observed);
            let Step { status, action } = with_volumes(next, &assigned.task, observed);
            let status = status.map(|status| status::with_warning(status, observed.image_warning.as_ref(), &assigned.task));
            return Step { status, action };
        }
        // The managers have given it up: it was orphaned, or its end was logged after a restart in place.
        Assignment::Assigned(assigned) if assigned.confirmed && is_running => Action::Stop,
        Assignment::Assigned(assigned) if !is_running && !observed.secrets_withdrawn && !assigned.template.secrets().is_empty() => {
            Action::WithdrawSecrets
        }
        Assignment::Assigned(_) | Assignment::Unknown => Action::Wait,
        Assignment::Removed if is_running => Action::Stop,
        Assignment::Removed => Action::Remove,
    };
    Step { status: None, action }
}

/// A process without a record still uses the slot's volumes, so no end is reported before it has really ended. It keeps running if the
/// managers know it as running; if they do not, nobody could tell them that it became healthy.
fn unrecorded(assignment: &Assignment) -> Action {
    let is_due = match assignment {
        Assignment::Assigned(assigned) => assigned.is_released() || (assigned.confirmed && assigned.task.state() != TaskState::Running),
        Assignment::Unknown => false,
        Assignment::Removed => true,
    };
    if is_due { Action::StopUnrecorded } else { Action::WaitFor(UNRECORDED_POLL) }
}

/// Adds the anonymous volumes. The first RUNNING status and the last status wait for a check: the leader places the slot's next task by them.
fn with_volumes(Step { status, action }: Step, task: &v1::Task, observed: &Observed) -> Step {
    let Some(status) = status else { return Step { status: None, action } };
    let (check, is_final) = (observed.volume_check.as_ref(), status.state().is_finished());
    if let Some(container) = observed.container.as_ref().filter(|container| container.has_volumes) {
        if is_final && !status.never_started && !check.is_some_and(|check| check.is_current(container)) {
            return Step { status: None, action: Action::CheckVolumes };
        }
        if status.state() == TaskState::Running && task.state() < TaskState::Running && check.is_none() {
            return Step { status: Some(status::plain(TaskState::Starting)), action: Action::CheckVolumes };
        }
    }
    let logged = task.status.as_ref().map(|logged| &logged.anonymous_volumes);
    let anonymous_volumes = check.map(|check| &check.volumes).filter(|found| !found.is_empty()).or(logged).cloned().unwrap_or_default();
    Step { status: Some(TaskStatus { anonymous_volumes, ..status }), action }
}

fn unfinished(assigned: &Assigned, observed: &Observed) -> Step {
    let (status, action) = match &observed.container {
        Some(container @ TaskContainer { run: TaskRun::Running { pid }, .. }) => return running(assigned, container, *pid, observed),
        Some(container @ TaskContainer { run: TaskRun::Exited { exit, duration_ms: Some(duration_ms), stopped }, .. }) => {
            let ended = Ended { exit, duration: Duration::from_millis(*duration_ms), stopped: *stopped };
            if matches!(observed.post_start, PostStart::Pending) && !assigned.task.is_meant_to_stop() {
                return Step { status: None, action: Action::PostStart };
            }
            let (status, action) = exited(assigned, container, ended, observed);
            // A sidecar that follows its primary has not ended, unless its restart is held up.
            if action == Action::Restart && observed.since_exit < LOCAL_RESTART_AFTER {
                return Step { status: None, action };
            }
            if status.state() == TaskState::Complete && assigned.template.certificate_file().is_some() {
                return with_certificate(status, observed);
            }
            (status, action)
        }
        _ => match &observed.outcome {
            Some(outcome) => (outcome.clone(), Action::Wait),
            None => without_run(assigned, observed),
        },
    };
    Step { status: Some(status), action }
}

/// A job that renews a certificate is complete only when that is stored.
fn with_certificate(complete: TaskStatus, observed: &Observed) -> Step {
    let status = match &observed.certificate_stored {
        None => return Step { status: None, action: Action::StoreCertificate },
        Some(Ok(())) => complete,
        Some(Err(failure)) => TaskStatus { local_restarts: complete.local_restarts, ..status::of_failure(TaskState::Failed, failure) },
    };
    Step { status: Some(status), action: Action::Wait }
}

fn running(assigned: &Assigned, container: &TaskContainer, pid: u32, observed: &Observed) -> Step {
    let read_sockets = |waited: Duration| Action::ReadSockets { pid, pause: (waited / 4).clamp(SOCKET_POLL.0, SOCKET_POLL.1) };
    let (status, withdraws) = (status::running(container), traffic::is_withdrawing(observed));
    let awaits_hooks = awaits_post_start(assigned, container, observed);
    let action = match traffic::of_assigned(assigned, observed) {
        Some(Traffic::Open) if withdraws => Action::WaitFor(WITHDRAWAL.saturating_sub(observed.since_withdrawal)),
        Some(Traffic::Open) if observed.has_lost_namespace || matches!(observed.post_start, PostStart::Ended(Err(_))) => {
            return Step { status: None, action: Action::Stop };
        }
        Some(Traffic::Open) if awaits_hooks => {
            let error = "waiting for its post_start hooks".to_owned();
            return Step { status: Some(TaskStatus { state: TaskState::Starting.into(), error, ..status }), action: Action::PostStart };
        }
        Some(Traffic::Open) if status.state() == TaskState::Running => {
            if readiness::failure(assigned, observed).is_some() {
                return Step { status: None, action: Action::Stop };
            }
            let readiness = Readiness::of(assigned, observed);
            if readiness.is_starting() {
                return Step { status: Some(readiness.starting(status)), action: read_sockets(observed.since_start) };
            }
            let action = readiness.next_read().map_or(Action::Wait, |pause| Action::ReadSockets { pid, pause });
            return Step { status: Some(readiness.running(status)), action };
        }
        Some(Traffic::Draining) if observed.requests.awaits_quiet => Action::ReadSockets { pid, pause: QUIET_POLL },
        Some(Traffic::Draining) => read_sockets(observed.since_release),
        None if assigned.is_released() || status::unhealthy(container).is_some() => Action::Stop,
        // Whoever has requested a withdrawal stops the container.
        Some(Traffic::Open) | None => Action::Wait,
    };
    if !withdraws {
        // A task that is stopped while it starts has never been ready.
        let has_wait = assigned.task.origin.as_ref().is_some_and(|origin| origin.listen_wait.is_some());
        let was_starting = assigned.is_released()
            && assigned.task.state() < TaskState::Running
            && (has_wait || awaits_hooks || !assigned.template.awaited_ports().is_empty());
        let status = if was_starting { TaskStatus { state: TaskState::Starting.into(), ..status } } else { status };
        return Step { status: Some(status), action };
    }
    // Dependents and updates need to know of an unhealthy task even if it has no endpoints.
    let is_reported = traffic::is_withdrawable(assigned) || status::unhealthy(container).is_some();
    // A task that has not served yet is not reported as running any more.
    let has_served = assigned.task.state() == TaskState::Running && is_reported;
    Step { status: has_served.then(|| TaskStatus { state: TaskState::Running.into(), withdrawn: true, ..status }), action }
}

/// Whether the `post_start` hooks of the container's last run are not known to have succeeded. They have if the log has it as running.
fn awaits_post_start(assigned: &Assigned, container: &TaskContainer, observed: &Observed) -> bool {
    let is_logged =
        |logged: &TaskStatus| logged.state() == TaskState::Running && logged.local_restarts == status::local_restarts(container);
    match &observed.post_start {
        PostStart::Unknown => !assigned.post_start().is_empty() && !assigned.task.status.as_ref().is_some_and(is_logged),
        PostStart::Pending => true,
        PostStart::Ended(result) => result.is_err(),
    }
}

/// The status of a run that has ended because of its `post_start` hooks, or without them. A crash is reported as such.
fn post_start_failure(assigned: &Assigned, container: &TaskContainer, ended: &Ended<'_>, observed: &Observed) -> Option<TaskStatus> {
    match &observed.post_start {
        _ if assigned.task.is_meant_to_stop() && ended.stopped => None,
        PostStart::Ended(Err(failure)) if ended.stopped || ended.exit.code == 0 => Some(status::of_failure(TaskState::Failed, failure)),
        _ if ended.stopped && awaits_post_start(assigned, container, observed) => {
            Some(status::failed("it was stopped before its post_start hooks had succeeded", ""))
        }
        _ => None,
    }
}

struct Ended<'a> {
    exit: &'a Exit,
    duration: Duration,
    stopped: bool,
}

fn exited(assigned: &Assigned, container: &TaskContainer, ended: Ended<'_>, observed: &Observed) -> (TaskStatus, Action) {
    let is_unwanted = assigned.task.is_meant_to_stop();
    let status = status::exited(container, ended.exit, is_unwanted && ended.stopped, &assigned.template.service_name);
    let hook_failure = post_start_failure(assigned, container, &ended, observed).filter(|_| status::unhealthy(container).is_none());
    let status = match hook_failure.or_else(|| readiness::failure(assigned, observed).filter(|_| ended.stopped)) {
        Some(failure) => TaskStatus { exit_code: status.exit_code, local_restarts: status.local_restarts, ..failure },
        None => observed.requests.with_warning(status),
    };
    if is_unwanted || observed.started != Started::ThisBoot || observed.awaited_primary.is_some() {
        return (status, Action::Wait);
    }
    if ended.stopped && observed.has_lost_namespace && observed.rival.is_none() {
        return (status, Action::Restart);
    }
    let by_user = ended.stopped && status::unhealthy(container).is_none() && !matches!(observed.post_start, PostStart::Ended(Err(_)));
    if by_user {
        return (status, Action::Wait);
    }
    let run = EndedRun { failed: status.state() == TaskState::Failed, duration: ended.duration, restarts: status.local_restarts };
    let action = match local_restart_delay(&assigned.template, run) {
        None => Action::Wait,
        Some(delay) if delay <= observed.since_exit && observed.rival.is_some() => Action::WaitFor(SLOT_POLL),
        Some(delay) if delay <= observed.since_exit => Action::Restart,
        Some(delay) => Action::WaitFor(delay - observed.since_exit),
    };
    (status, action)
}

/// For a task whose container is absent, or has no process that is known to have run.
fn without_run(assigned: &Assigned, observed: &Observed) -> (TaskStatus, Action) {
    let task = &assigned.task;
    let run = observed.container.as_ref().map(|container| &container.run);
    let has_run = task.state() == TaskState::Running;
    let status = match (run, observed.started) {
        (Some(TaskRun::Exited { exit, .. }), _) => TaskStatus { exit_code: Some(exit.code), ..status::failed(&exit.error, "") },
        (_, Started::EarlierBoot) => status::failed(HOST_DOWN, ""),
        (Some(TaskRun::Created), _) | (_, Started::Never) if task.is_meant_to_stop() && !has_run => {
            status::never_started(status::plain(TaskState::Shutdown))
        }
        _ if task.is_meant_to_stop() => status::plain(TaskState::Shutdown),
        // With a marker, the daemon ended between writing it and the start.
        (Some(TaskRun::Created), _) if !has_run && task.desired_state() == TaskState::Ready => status::plain(TaskState::Ready),
        (Some(TaskRun::Created), _) if !has_run && assigned.confirmed => return first_start(observed),
        (None, Started::Never) if !has_run && assigned.confirmed => return preparation(observed),
        (Some(TaskRun::Created), _) | (_, Started::Never) if !has_run => status::plain(TaskState::Accepted),
        _ => status::failed("its container was removed", "use `rconctl service scale` or `rconctl service rm` to stop tasks"),
    };
    (status, Action::Wait)
}

fn preparation(observed: &Observed) -> (TaskStatus, Action) {
    match &observed.awaited_primary {
        Some(service) => (status::waiting_for_primary(TaskState::Preparing, service), Action::Wait),
        None => (status::plain(TaskState::Preparing), Action::Prepare),
    }
}

fn first_start(observed: &Observed) -> (TaskStatus, Action) {
    match (&observed.awaited_primary, &observed.rival) {
        (Some(service), _) => (status::waiting_for_primary(TaskState::Starting, service), Action::Wait),
        (None, Some(container)) => (status::waiting_for(container), Action::WaitFor(SLOT_POLL)),
        (None, None) => (status::plain(TaskState::Starting), Action::Start),
    }
}
