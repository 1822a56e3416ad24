//! The next thing to do for a task, and its status meanwhile. Pure.

#[cfg(test)]
mod tests;

use std::{sync::Arc, time::Duration};

use rcon_engine::Exit;
use rcon_proto::v1::{self, TaskState, TaskStatus};

use super::{
    markers::Started,
    restart::{EndedRun, local_restart_delay},
    status,
};
use crate::operations::{TaskContainer, TaskRun};

/// What the ledger says of a task.
#[derive(Debug, Clone, PartialEq)]
pub enum Assignment {
    /// It is this node's.
    Assigned(Assigned),
    /// The ledger lacks it, but no manager has confirmed the ledger.
    Unknown,
    /// It is not this node's any more.
    Removed,
}

/// A task of this node.
#[derive(Debug, Clone, PartialEq)]
pub struct Assigned {
    /// The task as it is in the log.
    pub task: Arc<v1::Task>,
    /// Its template.
    pub template: Arc<v1::Template>,
    /// Whether a manager has confirmed the ledger since this process started.
    pub confirmed: bool,
}

/// What the node knows of a task.
#[derive(Debug, Clone)]
pub struct Observed {
    /// Its container.
    pub container: Option<TaskContainer>,
    /// Whether it was started.
    pub started: Started,
    /// A final status that the container does not show: preparing or starting has failed, or the container was removed after its exit.
    pub outcome: Option<TaskStatus>,
    /// Whether the wait for its connections is over.
    pub drained: bool,
    /// How long ago its exit was noticed.
    pub since_exit: Duration,
}

/// What a worker does next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// Nothing, until the assignment or the container changes.
    Wait,
    /// The same, for at most this long.
    WaitFor(Duration),
    /// Fetch the image and create the container.
    Prepare,
    /// Start the container for the first time.
    Start,
    /// Start the container again, in place of a replacement by the managers.
    Restart,
    /// Wait until the process has no clients, for at most `limit`.
    Drain {
        /// The container's first process.
        pid: u32,
        /// The service's `stop_drain_ms`.
        limit: Duration,
    },
    /// Send the stop signal, and SIGKILL after the grace period.
    Stop,
    /// Remove the container, and forget the task.
    Remove,
}

/// The result of [`step`].
#[derive(Debug, Clone, PartialEq)]
pub struct Step {
    /// What to report; none where the log has all that is known.
    pub status: Option<TaskStatus>,
    /// What to do.
    pub action: Action,
}

/// Decides what a task's status is and what to do for it.
pub fn step(assignment: &Assignment, observed: &Observed) -> Step {
    let is_running = matches!(observed.container, Some(TaskContainer { run: TaskRun::Running { .. }, .. }));
    let action = match assignment {
        Assignment::Assigned(assigned) if !assigned.task.state().is_finished() => return unfinished(assigned, observed),
        // The managers have given it up: it was orphaned, or its end was logged after a restart in place.
        Assignment::Assigned(assigned) if assigned.confirmed && is_running => Action::Stop,
        Assignment::Assigned(_) | Assignment::Unknown => Action::Wait,
        Assignment::Removed if is_running => Action::Stop,
        Assignment::Removed => Action::Remove,
    };
    Step { status: None, action }
}

fn unfinished(assigned: &Assigned, observed: &Observed) -> Step {
    let (status, action) = match &observed.container {
        Some(container @ TaskContainer { run: TaskRun::Running { pid }, .. }) => return running(assigned, container, *pid, observed),
        Some(container @ TaskContainer { run: TaskRun::Exited { exit, duration_ms: Some(duration_ms), stopped }, .. }) => {
            exited(assigned, container, Ended { exit, duration: Duration::from_millis(*duration_ms), stopped: *stopped }, observed)
        }
        _ => match &observed.outcome {
            Some(outcome) => (outcome.clone(), Action::Wait),
            None => without_run(assigned, observed),
        },
    };
    Step { status: Some(status), action }
}

fn running(assigned: &Assigned, container: &TaskContainer, pid: u32, observed: &Observed) -> Step {
    if status::unhealthy(container).is_some() {
        return Step { status: None, action: Action::Stop };
    }
    let task = &assigned.task;
    let limit = Duration::from_millis(assigned.template.task.as_ref().map_or(0, |spec| spec.stop_drain_ms));
    let action = if !assigned.confirmed || !task.is_meant_to_stop() || task.withdrawn_revision != 0 {
        Action::Wait
    } else if observed.drained || limit.is_zero() {
        Action::Stop
    } else {
        Action::Drain { pid, limit }
    };
    Step { status: Some(status::running(container)), action }
}

struct Ended<'a> {
    exit: &'a Exit,
    duration: Duration,
    stopped: bool,
}

fn exited(assigned: &Assigned, container: &TaskContainer, ended: Ended<'_>, observed: &Observed) -> (TaskStatus, Action) {
    let is_unwanted = assigned.task.is_meant_to_stop();
    let status = status::exited(container, ended.exit, is_unwanted && ended.stopped, &assigned.template.service_name);
    let by_user = ended.stopped && status::unhealthy(container).is_none();
    if is_unwanted || by_user || observed.started != Started::ThisBoot {
        return (status, Action::Wait);
    }
    let run = EndedRun { failed: status.state() == TaskState::Failed, duration: ended.duration, restarts: status.local_restarts };
    let action = match local_restart_delay(&assigned.template, run) {
        None => Action::Wait,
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
        (_, Started::EarlierBoot) => status::failed("the host went down", ""),
        _ if task.is_meant_to_stop() => status::plain(TaskState::Shutdown),
        // With a marker, the daemon ended between writing it and the start.
        (Some(TaskRun::Created), _) if !has_run && task.desired_state() == TaskState::Ready => status::plain(TaskState::Ready),
        (Some(TaskRun::Created), _) if !has_run && assigned.confirmed => return (status::plain(TaskState::Starting), Action::Start),
        (None, Started::Never) if !has_run && assigned.confirmed => return (status::plain(TaskState::Preparing), Action::Prepare),
        (Some(TaskRun::Created), _) | (_, Started::Never) if !has_run => status::plain(TaskState::Accepted),
        _ => status::failed("its container was removed", "use `rconctl service scale` or `rconctl service rm` to end tasks"),
    };
    (status, Action::Wait)
}
