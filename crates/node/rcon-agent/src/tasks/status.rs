//! The statuses of tasks, with the errors and hints that `service ps` shows. Pure.

use rcon_engine::{Exit, Health, HealthStatus};
use rcon_netplan::PublishedPort;
use rcon_operations::TaskContainer;
use rcon_proto::{
    convert,
    v1::{self, TaskState, TaskStatus},
};
use rcon_types::Failure;

use crate::limits::STATUS_TEXT_BYTES;

/// A state without details.
pub fn plain(state: TaskState) -> TaskStatus {
    TaskStatus { state: state.into(), ..Default::default() }
}

/// The status of a task whose container runs and is not unhealthy.
pub fn running(container: &TaskContainer) -> TaskStatus {
    let is_healthy = container.health.as_ref().is_none_or(|health| health.status == HealthStatus::Healthy);
    let state = if is_healthy { TaskState::Running } else { TaskState::Starting };
    TaskStatus { host_ports: container.ports.iter().map(host_port).collect(), local_restarts: local_restarts(container), ..plain(state) }
}

/// The status of a task whose container has exited; `requested` if the managers wanted that.
pub fn exited(container: &TaskContainer, exit: &Exit, requested: bool, service: &str) -> TaskStatus {
    let logs = format!("`rconctl service logs {service}` shows its output");
    let status = match (unhealthy(container), exit.code) {
        (Some(health), _) => failed(&health_error(health), &format!("{logs}; if it starts slowly, raise --health-start-period")),
        _ if requested => plain(TaskState::Shutdown),
        _ if !exit.error.is_empty() => failed(&exit.error, ""),
        (None, 0) => plain(TaskState::Complete),
        (None, code) if exit.oom_killed => {
            failed(&format!("task: non-zero exit ({code}): out of memory"), "raise --limit-memory, or free memory on the node")
        }
        (None, code) => failed(&format!("task: non-zero exit ({code})"), &logs),
    };
    TaskStatus { exit_code: Some(exit.code), local_restarts: local_restarts(container), ..status }
}

/// The status of a task that could not be prepared (REJECTED) or started (FAILED).
pub fn of_failure(state: TaskState, failure: &Failure) -> TaskStatus {
    let chain: Vec<&str> = [&failure.message].into_iter().chain(&failure.causes).map(String::as_str).collect();
    let status = failed(&chain.join(": "), failure.hint.as_deref().unwrap_or_default());
    TaskStatus { state: state.into(), exit_code: failure.exit_code.map(i32::from), ..status }
}

/// Gives the status of a task that runs or has completed a warning as its error. Without one, it keeps that of the `logged` task.
pub fn with_warning(status: TaskStatus, warning: Option<&Failure>, logged: &v1::Task) -> TaskStatus {
    if !matches!(status.state(), TaskState::Running | TaskState::Complete) || !status.error.is_empty() {
        return status;
    }
    // A warning about ports is derived anew each time.
    let is_about_ports = logged.listening().is_some_and(|ports| !ports.missing.is_empty());
    let stored = || logged.status.clone().filter(|_| logged.state() == TaskState::Running && !is_about_ports);
    let TaskStatus { error, hint, .. } = warning.map(|warning| of_failure(status.state(), warning)).or_else(stored).unwrap_or_default();
    TaskStatus { error, hint, ..status }
}

/// The final status of a task of which no process ever ran. Such a task binds its slot to no volume.
pub fn never_started(status: TaskStatus) -> TaskStatus {
    TaskStatus { never_started: true, ..status }
}

/// The status of a task that may start, but for this container.
pub fn waiting_for(container: &str) -> TaskStatus {
    let error = one_line(&format!("waiting for container {container} to stop"));
    TaskStatus { error, ..plain(TaskState::Starting) }
}

/// The status of a sidecar that waits for the container of this service.
pub fn waiting_for_primary(state: TaskState, service: &str) -> TaskStatus {
    let error = one_line(&format!("waiting for the container of service {service}"));
    let hint =
        one_line(&format!("see `rconctl service ps {service}`; if its container was removed, `rconctl service update --force {service}`"));
    TaskStatus { error, hint, ..plain(state) }
}

/// FAILED, with texts that are safe to print and fit into the log.
pub fn failed(error: &str, hint: &str) -> TaskStatus {
    TaskStatus { error: one_line(error), hint: one_line(hint), ..plain(TaskState::Failed) }
}

/// The health of a container whose current or last run is unhealthy.
pub fn unhealthy(container: &TaskContainer) -> Option<&Health> {
    container.health.as_ref().filter(|health| health.status == HealthStatus::Unhealthy)
}

/// How often the node has restarted the container in place.
pub fn local_restarts(container: &TaskContainer) -> u32 {
    container.starts.saturating_sub(1)
}

fn health_error(health: &Health) -> String {
    match health.probes.last() {
        Some(probe) if probe.output.trim().is_empty() => format!("unhealthy container: the health check exited with {}", probe.exit_code),
        Some(probe) => format!("unhealthy container: {}", probe.output.trim()),
        None => "unhealthy container".to_owned(),
    }
}

fn host_port(port: &PublishedPort) -> v1::ServicePort {
    v1::ServicePort {
        protocol: port.protocol.to_string(),
        target: port.container_port.into(),
        published: port.port.into(),
        mode: v1::PublishMode::Host.into(),
        address: port.address.map(convert::ip_bytes).unwrap_or_default(),
    }
}

pub(super) fn one_line(text: &str) -> String {
    let fits = |(at, character): &(usize, char)| at + character.len_utf8() <= STATUS_TEXT_BYTES;
    text.char_indices().take_while(fits).map(|(_, character)| if character.is_control() { ' ' } else { character }).collect()
}

#[cfg(test)]
mod tests {
    use rcon_types::FailureKind;

    use super::*;

    #[test]
    fn a_failure_becomes_one_bounded_line_with_its_hint() {
        let failure = Failure::new(FailureKind::NotFound, "not\n\u{1b}found").during("could not pull").hint("ü".repeat(STATUS_TEXT_BYTES));
        let status = of_failure(TaskState::Rejected, &failure);
        assert_eq!((status.state(), status.error.as_str()), (TaskState::Rejected, "could not pull: not  found"));
        assert_eq!(status.hint.len(), STATUS_TEXT_BYTES);
    }
}
