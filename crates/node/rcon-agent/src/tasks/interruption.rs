//! Tasks that their node stops or holds for reasons of its own: the host shuts down, or a replicated volume is not writable. Pure.
//!
//! Such an end is reported as SHUTDOWN. The leader replaces the task as after an eviction, whatever its restart policy says.

use rcon_operations::TaskRun;
use rcon_proto::v1::{TaskState, TaskStatus};
use rcon_session::limits::REPLICA_POLL;
use rcon_types::cluster::{HOST_DOWN, VOLUME_SUSPENDED};

use super::{
    action::{Action, Step},
    inputs::{Assigned, HostState, Observed},
    markers::Started,
    status,
};
use crate::limits::{LOCAL_RESTART_AFTER, SLOT_POLL};

/// Corrects the step that an unfinished task would take if nothing interrupted it.
pub(super) fn adjust(step: Step, assigned: &Assigned, observed: &Observed) -> Step {
    let exit_error = match observed.container.as_ref().map(|container| &container.run) {
        Some(TaskRun::Running { .. }) => return step,
        Some(TaskRun::Exited { exit, duration_ms: Some(_), .. }) => Some(exit.error.as_str()),
        _ => None,
    };
    let last = step.status.as_ref().filter(|status| status.state().is_finished() && !status.never_started);
    // `None` if no process has run.
    let error = exit_error.or(last.map(|status| status.error.as_str()));
    let (has_run, is_own_end) = (error.is_some(), error.is_some_and(|error| error != HOST_DOWN && error != VOLUME_SUSPENDED));
    let is_for_volume = exit_error == Some(VOLUME_SUSPENDED);
    let ended = |error: &str| {
        let local_restarts = observed.container.as_ref().map_or(0, status::local_restarts);
        Some(TaskStatus { error: error.to_owned(), never_started: !has_run, local_restarts, ..status::plain(TaskState::Shutdown) })
    };
    let Step { mut status, action } = match observed.host {
        _ if is_own_end => step,
        HostState::Up if is_for_volume => Step { status: ended(VOLUME_SUSPENDED), action: restart(assigned, observed) },
        HostState::Up => step,
        // The leader could assign its replacement to this node.
        HostState::Stopping => Step { status: None, action: Action::WaitFor(SLOT_POLL) },
        HostState::Announced => Step { status: ended(HOST_DOWN), action: Action::Wait },
    };
    let is_held = observed.awaits_volume || observed.host != HostState::Up;
    if !is_held || !matches!(action, Action::Prepare | Action::Start | Action::Restart) {
        return Step { status, action };
    }
    if let Some(waiting) = status.as_mut().filter(|status| !status.state().is_finished()) {
        waiting.error = "waiting for its replicated volume to become writable".to_owned();
    }
    Step { status, action: Action::WaitFor(REPLICA_POLL) }
}

/// The managers get their time to replace the task first, as after any exit.
fn restart(assigned: &Assigned, observed: &Observed) -> Action {
    if assigned.task.is_meant_to_stop() || observed.started != Started::ThisBoot || observed.awaited_primary.is_some() {
        Action::Wait
    } else if observed.since_exit < LOCAL_RESTART_AFTER {
        Action::WaitFor(LOCAL_RESTART_AFTER - observed.since_exit)
    } else if observed.rival.is_some() {
        Action::WaitFor(SLOT_POLL)
    } else {
        Action::Restart
    }
}
