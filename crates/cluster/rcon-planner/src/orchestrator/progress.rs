//! Advances a service's status: pauses, rolls back or completes an update, and begins and ends the runs of a scheduled job.

use rcon_proto::{
    listening::{UNANSWERED, port_list},
    v1::{self, FailureAction, ServiceChange, TaskState, UpdateState, op::Op},
};
use rcon_state::migrate;

use super::{Context, attempt::Attempt, census::Census, task};
use crate::{
    cron::Schedule, directories, outdated::is_outdated, protection, scheduler::explain_unplaced, spec::update_state, status::next_run,
    volumes,
};

/// The operation that pauses or rolls back an update with too many failed slots.
pub(super) fn halt(context: &Context<'_>, census: &Census) -> Option<Op> {
    let (service, rollout) = (context.service, context.rollout);
    let is_tolerated = census.failed.len() as u64 * 1_000_000 <= census.counts.in_update * u64::from(rollout.max_failure_ppm);
    if !context.is_updating() || is_tolerated || rollout.failure_action == FailureAction::Continue {
        return None;
    }
    let failure = describe_failure(context, census);
    let (service_id, spec_version) = (service.id.clone(), service.spec_version);
    let is_rollback = update_state(service) == UpdateState::RollbackStarted;
    // A rebalance has changed no specification that could be restored.
    let can_roll_back = !is_rollback && service.change() == ServiceChange::Update && service.previous_spec.is_some();
    if rollout.failure_action == FailureAction::Rollback && can_roll_back {
        let (spec, notes) = protected_previous_spec(context).unzip();
        let update = v1::UpdateStatus {
            state: UpdateState::RollbackStarted.into(),
            started_ms: context.clock.now_ms,
            completed_ms: 0,
            message: format!("update rolled back: {failure}{}", notes.unwrap_or_default()),
        };
        let (change, status) = (ServiceChange::AutomaticRollback.into(), Some(v1::ServiceStatus { update: Some(update), job: None }));
        return Some(Op::UpdateService(v1::UpdateService { service_id, spec_version, change, spec, status, keep_previous_spec: false }));
    }
    let status =
        next_update_status(context, if is_rollback { UpdateState::RollbackPaused } else { UpdateState::Paused }, "paused", &failure);
    Some(Op::SetServiceStatus(v1::SetServiceStatus { service_id, spec_version, status: Some(status) }))
}

/// The previous specification with the protection and the changed directories of the current one, and the notes on that. `None` if it lacks none.
fn protected_previous_spec(context: &Context<'_>) -> Option<(v1::ServiceSpec, String)> {
    let mut restored = context.service.previous_spec.clone().filter(|_| migrate::is_current(context.state))?;
    let mut notes = protection::keep(&mut restored, context.spec);
    notes.extend(protection::keep_networks(context.state, &mut restored, context.spec));
    let kept = directories::keep_changed(context.state, &mut restored);
    notes.extend(kept.iter().map(|name| format!("volume `{name}` stays, because tasks have changed it")));
    (!notes.is_empty()).then(|| (restored, format!("; {}", notes.join("; "))))
}

/// The service's next status, if it changes now, and when the next run of a scheduled job is due.
pub(super) fn advance(context: &Context<'_>, census: &Census) -> (Option<v1::ServiceStatus>, Option<u64>) {
    let is_settled = census.counts.unsettled == 0;
    if let Ok(schedule) = context.spec.schedule.parse::<Schedule>() {
        let (job, due_ms) = advance_schedule(context, &schedule, census);
        return (job.map(|job| v1::ServiceStatus { update: None, job: Some(job) }), due_ms);
    }
    // A job that has lost its schedule runs once, after the run that was in progress.
    if is_settled && context.job_is_running() && context.job().continued_replicas.is_some() {
        return (Some(v1::ServiceStatus { update: None, job: Some(next_run(context.job(), context.clock.now_ms)) }), None);
    }
    // A rebalance looks for further moves only while it has a free permit.
    let is_complete = context.is_updating() && is_settled && (!context.is_rebalancing() || census.counts.busy == 0);
    (is_complete.then(|| completed(context, census)), None)
}

/// Whether a global job has no node because its volume is lost or being moved. Its run must not count as done then.
fn waits_for_volume(context: &Context<'_>, census: &Census) -> bool {
    let is_kept_off = |(_, node): (_, &v1::Node)| !volumes::has_recorded_volumes(context.state, context.template, node);
    context.spec.mode().is_global() && census.counts.occupied == 0 && context.state.nodes().any(is_kept_off)
}

/// A run begins only after the last has ended. However many times were missed meanwhile, one run makes up for them.
fn advance_schedule(context: &Context<'_>, schedule: &Schedule, census: &Census) -> (Option<v1::JobStatus>, Option<u64>) {
    let (job, now_ms) = (context.job(), context.clock.now_ms);
    let is_settled = census.counts.unsettled == 0;
    if context.job_is_running() {
        let has_ended = is_settled && !waits_for_volume(context, census);
        return (has_ended.then(|| context.finished_run()), None);
    }
    match schedule.next_after(job.schedule_from_ms) {
        // The tasks of a run that was ended by force may still be stopping.
        Some(due_ms) if due_ms <= now_ms => (is_settled.then(|| v1::JobStatus { schedule_from_ms: now_ms, ..next_run(job, now_ms) }), None),
        due_ms => (None, due_ms),
    }
}

fn completed(context: &Context<'_>, census: &Census) -> v1::ServiceStatus {
    let is_rollback = update_state(context.service) == UpdateState::RollbackStarted;
    let mut details = Vec::new();
    if let failed @ 1.. = census.failed.len() {
        details.push(format!("{failed} of {} slots failed; {}", census.counts.in_update, describe_failure(context, census)));
    }
    let why = if context.state.nodes().any(|(_, node)| is_outdated(context.state, node)) { "paused or outdated" } else { "paused" };
    match census.slots.values().filter(|slot| slot.deferred).count() {
        0 => {}
        1 => details.push(format!("1 slot was skipped, because its node is {why}")),
        deferred => details.push(format!("{deferred} slots were skipped, because their nodes are {why}")),
    }
    let mut status = next_update_status(
        context,
        if is_rollback { UpdateState::RollbackCompleted } else { UpdateState::Completed },
        "completed",
        &details.join("; "),
    );
    status.update.get_or_insert_default().completed_ms = context.clock.now_ms;
    status
}

/// The message of an automatic rollback keeps the reason for it.
fn next_update_status(context: &Context<'_>, state: UpdateState, verb: &str, details: &str) -> v1::ServiceStatus {
    let old = context.service.status.as_ref().and_then(|status| status.update.clone()).unwrap_or_default();
    let subject = match context.service.change() {
        ServiceChange::Create | ServiceChange::Update => "update".to_owned(),
        ServiceChange::Rebalance => "rebalance".to_owned(),
        ServiceChange::Rollback => "rollback".to_owned(),
        ServiceChange::AutomaticRollback => format!("{}; rollback", old.message),
    };
    let message = if details.is_empty() { format!("{subject} {verb}") } else { format!("{subject} {verb}: {details}") };
    v1::ServiceStatus { update: Some(v1::UpdateStatus { state: state.into(), message, ..old }), job: None }
}

/// Names the task that failed last, and quotes its error.
fn describe_failure(context: &Context<'_>, census: &Census) -> String {
    let deadline_s = context.rollout.deadline_ms.unwrap_or(0).div_ceil(1_000);
    if let Some(reason) = context.waiting_reason.as_ref().filter(|_| context.is_held()) {
        return format!("no new task could start within the deadline of {deadline_s} s: {reason}");
    }
    let tasks = census.failed.iter().flat_map(|slot| context.state.tasks_of_slot(context.id, *slot)).map(|(_, task)| task);
    let failed = tasks.filter(|task| task.template_id == context.service.template_id && Attempt::of(context, task).failed);
    let Some(task) = failed.max_by_key(|task| task::status_ms(task)) else { return "a task failed".to_owned() };
    let name = task.name(&context.spec.name);
    if task::end(task).is_some_and(|end| end.by_itself) {
        let unanswered = task.status.as_ref().filter(|status| status.error.starts_with(UNANSWERED));
        let remedy = unanswered.map(|status| format!("; {}", status.hint)).unwrap_or_default();
        return format!("task {name} failed: {}{remedy}", task::describe_end(task));
    }
    let late = format!("task {name} was not running within the deadline of {deadline_s} s");
    let pending = rcon_types::TaskId::from_slice(&task.id).ok().filter(|_| task.state() == TaskState::Pending);
    let unplaced = |id| explain_unplaced(context.state, &[id]).remove(&id).map(|(_, detail)| crate::pending_detail::pending_text(&detail));
    match pending.and_then(|id| context.waiting_reason.clone().or_else(|| unplaced(id))) {
        Some(reason) => format!("{late}: {reason}"),
        None => match task::origin(task).listen_wait.as_ref().filter(|wait| task.assigned_ms != 0 && !wait.required_ports.is_empty()) {
            Some(wait) => {
                let answers = if wait.answering_ports.is_empty() { "" } else { " and answer HTTP requests without a 5xx status" };
                format!("{late}; to count as running, it has to listen on {}{answers}", port_list(&wait.required_ports))
            }
            None => late,
        },
    }
}
