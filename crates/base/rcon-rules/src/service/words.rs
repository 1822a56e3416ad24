//! Docker's names for the modes and states of services and tasks.

use rcon_proto::v1::{EndpointMode, FailureAction, PublishMode, RestartCondition, ServiceMode, TaskState, UpdateOrder, UpdateState};

/// A mode as `--mode` and `--filter mode=` name it.
#[must_use]
pub const fn mode(mode: ServiceMode) -> &'static str {
    match mode {
        ServiceMode::Replicated => "replicated",
        ServiceMode::Global => "global",
        ServiceMode::ReplicatedJob => "replicated-job",
        ServiceMode::GlobalJob => "global-job",
    }
}

/// A task's state, in lower case.
#[must_use]
pub const fn task_state(state: TaskState) -> &'static str {
    match state {
        TaskState::Unspecified | TaskState::New => "new",
        TaskState::Pending => "pending",
        TaskState::Assigned => "assigned",
        TaskState::Accepted => "accepted",
        TaskState::Preparing => "preparing",
        TaskState::Ready => "ready",
        TaskState::Starting => "starting",
        TaskState::Running => "running",
        TaskState::Complete => "complete",
        TaskState::Shutdown => "shutdown",
        TaskState::Failed => "failed",
        TaskState::Rejected => "rejected",
        TaskState::Remove => "remove",
        TaskState::Orphaned => "orphaned",
    }
}

/// The value of `--restart-condition`.
#[must_use]
pub const fn restart_condition(condition: RestartCondition) -> &'static str {
    match condition {
        RestartCondition::Any => "any",
        RestartCondition::OnFailure => "on-failure",
        RestartCondition::None => "none",
    }
}

/// The value of `--update-order`.
#[must_use]
pub const fn update_order(order: UpdateOrder) -> &'static str {
    match order {
        UpdateOrder::StopFirst => "stop-first",
        UpdateOrder::StartFirst => "start-first",
    }
}

/// The value of `--update-failure-action`.
#[must_use]
pub const fn failure_action(action: FailureAction) -> &'static str {
    match action {
        FailureAction::Pause => "pause",
        FailureAction::Continue => "continue",
        FailureAction::Rollback => "rollback",
    }
}

/// The value of `--endpoint-mode`.
#[must_use]
pub const fn endpoint_mode(mode: EndpointMode) -> &'static str {
    match mode {
        EndpointMode::Vip => "vip",
        EndpointMode::Dnsrr => "dnsrr",
    }
}

/// The value of `mode=` in `--publish`.
#[must_use]
pub const fn publish_mode(mode: PublishMode) -> &'static str {
    match mode {
        PublishMode::Ingress => "ingress",
        PublishMode::Host => "host",
    }
}

/// `UpdateStatus.State` of the inspect document.
#[must_use]
pub const fn update_state(state: UpdateState) -> &'static str {
    match state {
        UpdateState::Unspecified => "",
        UpdateState::Updating => "updating",
        UpdateState::Paused => "paused",
        UpdateState::Completed => "completed",
        UpdateState::RollbackStarted => "rollback_started",
        UpdateState::RollbackPaused => "rollback_paused",
        UpdateState::RollbackCompleted => "rollback_completed",
    }
}
