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

/// The status that runs a failed job again or resumes a paused update, if it is stored with an update that keeps the specification.
#[must_use]
pub fn status_for_rerun(service: &v1::Service, now_ms: u64) -> v1::ServiceStatus {
    let Some(spec) = &service.spec else { return v1::ServiceStatus::default() };
    let mut status = status_after(Some(service), spec, ServiceChange::Update, now_ms);
    if let Some(job) = status.job.as_mut().filter(|job| spec.runs_once() && job.continued_replicas.is_none()) {
        *job = next_run(*job, now_ms);
    }
    status
}

/// Whether the tasks' template changes, or an earlier update has left tasks to replace. A first route may bring the ingress network.
fn may_replace_tasks(before: &v1::Service, spec: &v1::ServiceSpec) -> bool {
    let was_finished = matches!(update_state(before), UpdateState::Unspecified | UpdateState::Completed | UpdateState::RollbackCompleted);
    let gets_first_route = before.serves_no_route() && !spec.routes.is_empty();
    !was_finished || gets_first_route || before.spec.as_ref().is_none_or(|old| old.task != spec.task || old.endpoint != spec.endpoint)
}

/// A change of its tasks runs a job again, unless it has a schedule. Only a raised `force_update` ends a scheduled run in progress.
fn job_after(before: Option<&v1::Service>, spec: &v1::ServiceSpec, change: ServiceChange, now_ms: u64) -> v1::JobStatus {
    let mut job = before.and_then(|before| before.status.as_ref()?.job).unwrap_or_default();
    let old = before.and_then(|before| before.spec.as_ref());
    let keeps_schedule = old.is_some_and(|old| old.schedule == spec.schedule);
    let is_same_job = keeps_schedule && old.is_some_and(|old| spec.has_same_work(old.task.as_ref(), old.endpoint.as_ref()));
    let continued = job.continued_replicas.take();
    let is_scheduled = |old: &&v1::ServiceSpec| continued.is_some() || !old.schedule.is_empty() || !spec.schedule.is_empty();
    if let Some(old) = old.filter(is_scheduled).filter(|_| job.iteration > 0 && job.finished_ms == 0) {
        let counter = |spec: &v1::ServiceSpec| spec.task.as_ref().map_or(0, |task| task.force_update);
        if change == ServiceChange::Update && counter(spec) > counter(old) {
            job.finished_ms = now_ms;
        } else {
            job.continued_replicas = continued.or(old.replicas).or(Some(1));
        }
    }
    if !spec.schedule.is_empty() {
        if keeps_schedule { job } else { v1::JobStatus { schedule_from_ms: now_ms, ..job } }
    } else if change == ServiceChange::Rebalance || is_same_job || job.continued_replicas.is_some() {
        job
    } else {
        next_run(job, now_ms)
    }
}

/// The status with which a job without a schedule begins its next run.
pub(crate) fn next_run(job: v1::JobStatus, now_ms: u64) -> v1::JobStatus {
    v1::JobStatus { iteration: job.iteration + 1, started_ms: now_ms, ..v1::JobStatus::default() }
}
