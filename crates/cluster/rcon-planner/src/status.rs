//! The status that is stored together with a user's change of a service.

use rcon_proto::v1::{self, ServiceChange, UpdateState};

use crate::spec::update_state;

/// The status to store with a user's change. `before` is `None` on creation; `spec` is the specification that will be current.
#[must_use]
pub fn status_after(before: Option<&v1::Service>, spec: &v1::ServiceSpec, change: ServiceChange, now_ms: u64) -> v1::ServiceStatus {
    if spec.mode().is_job() {
        return v1::ServiceStatus { update: None, job: Some(job_after(before, spec, change, now_ms)) };
    }
    let started = |state: UpdateState, message: &str| v1::UpdateStatus {
        state: state.into(),
        started_ms: now_ms,
        completed_ms: 0,
        message: message.to_owned(),
    };
    let update = before.and_then(|before| match change {
        ServiceChange::Rollback | ServiceChange::AutomaticRollback => Some(started(UpdateState::RollbackStarted, "rollback in progress")),
        ServiceChange::Rebalance => Some(started(UpdateState::Updating, "rebalance in progress")),
        _ => may_replace_tasks(before, spec).then(|| started(UpdateState::Updating, "update in progress")),
    });
    v1::ServiceStatus { update, job: None }
}

/// Whether the tasks' template changes, or an earlier update has left tasks to replace. A first route may bring the ingress network.
fn may_replace_tasks(before: &v1::Service, spec: &v1::ServiceSpec) -> bool {
    let was_finished = matches!(update_state(before), UpdateState::Unspecified | UpdateState::Completed | UpdateState::RollbackCompleted);
    let gets_first_route = before.mesh_routes.is_empty() && !spec.routes.is_empty();
    !was_finished || gets_first_route || before.spec.as_ref().is_none_or(|old| old.task != spec.task || old.endpoint != spec.endpoint)
}

/// A change of its tasks runs a job again, unless it has a schedule: then a run in progress continues with the new specification.
fn job_after(before: Option<&v1::Service>, spec: &v1::ServiceSpec, change: ServiceChange, now_ms: u64) -> v1::JobStatus {
    let job = before.and_then(|before| before.status.as_ref()?.job).unwrap_or_default();
    let old = before.and_then(|before| before.spec.as_ref());
    let is_same_job = old.is_some_and(|old| old.schedule == spec.schedule && spec.has_same_work(old.task.as_ref(), old.endpoint.as_ref()));
    if change == ServiceChange::Rebalance || is_same_job {
        job
    } else if spec.schedule.is_empty() {
        v1::JobStatus { iteration: job.iteration + 1, started_ms: now_ms, ..v1::JobStatus::default() }
    } else if old.is_some_and(|old| old.schedule == spec.schedule) {
        job
    } else {
        v1::JobStatus { schedule_from_ms: now_ms, ..job }
    }
}
