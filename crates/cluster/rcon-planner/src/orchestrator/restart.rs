//! Applies the restart policy to a task that has failed or exited.

use rcon_proto::{
    services::MAX_RESTART_DELAY_MS,
    v1::{self, RestartCondition, TaskCause, TaskState},
};

use super::{Context, task};
use crate::{constraint, spec::supports_platform, volumes};

/// The least time between the creations of a task that never ran and of its successor, whatever the delay.
const MIN_RETRY_INTERVAL_MS: u64 = 500;
/// A node that was down reports its ended tasks just before it is ready. Their successors wait this long for it, or a reboot would empty it.
const RETURNING_NODE_MS: u64 = 2_000;

/// The successor that the policy allows.
pub(super) struct Restart {
    /// A task can be rejected while it is still held for its own delay. Its successor waits, or the two would spin.
    pub create_at_ms: u64,
    pub origin: v1::TaskOrigin,
}

/// `None` if the slot is exhausted.
pub(super) fn after(context: &Context<'_>, task: &v1::Task) -> Option<Restart> {
    let has_own_policy = context.is_held() || context.is_in_scheduled_run(task);
    let spec = context.state.template_of(task).filter(|_| has_own_policy).map_or(&context.spec.task, |template| &template.task);
    let policy = spec.as_ref().and_then(|task| task.restart).unwrap_or_default();
    let ended_ms = task::end(task).map_or(context.clock.now_ms, |end| end.time_ms);
    let mut origin = inherit(context, task);
    origin.restart_times_ms.retain(|time_ms| time_ms.saturating_add(policy.window_ms) > ended_ms);
    let attempts = if policy.window_ms == 0 { origin.restarts } else { origin.restart_times_ms.len() as u64 };
    let condition_holds = match policy.condition() {
        RestartCondition::Any => true,
        RestartCondition::OnFailure => task.state() != TaskState::Complete,
        RestartCondition::None => false,
    };
    // The first task after an update is no restart: the policy neither forbids nor counts it.
    if !ended_before_update(context, task) {
        if !condition_holds || (policy.max_attempts > 0 && attempts >= policy.max_attempts) {
            return None;
        }
        origin.restarts += 1;
        if policy.window_ms > 0 && policy.max_attempts > 0 {
            origin.restart_times_ms.push(ended_ms);
        }
    }
    let was_stable = task.running_ms != 0 && ended_ms.saturating_sub(task.running_ms) >= MAX_RESTART_DELAY_MS;
    let crashes = if was_stable { 0 } else { origin.crashes };
    // After a failover a task runs before the end of its delay.
    let held_until_ms = if task.running_ms == 0 { task::origin(task).start_after_ms } else { 0 };
    origin.set_cause(TaskCause::Restart);
    origin.crashes = crashes.saturating_add(1);
    origin.start_after_ms = ended_ms.max(held_until_ms).saturating_add(policy.delay_after_ms(crashes));
    let create_at_ms = match task.running_ms {
        _ if volumes::has_failed_over(context.state, task) => 0,
        0 => held_until_ms.max(task.created_ms.saturating_add(MIN_RETRY_INTERVAL_MS)),
        _ if context.is_down(task) => task::end(task).map_or(0, |end| end.time_ms.saturating_add(RETURNING_NODE_MS)),
        _ => 0,
    };
    Some(Restart { create_at_ms, origin })
}

pub(super) fn ended_before_update(context: &Context<'_>, task: &v1::Task) -> bool {
    starts_afresh(context, task) && task::end(task).is_some_and(|end| end.time_ms <= context.service.updated_ms)
}

/// Whether a change of the service since the task's creation gives its slot a new start.
///
/// Any change does for a service that is meant to run for ever. Work that may finish starts again only if it is other work now.
fn starts_afresh(context: &Context<'_>, task: &v1::Task) -> bool {
    let condition = context.spec.task.as_ref().and_then(|task| task.restart).unwrap_or_default().condition();
    let runs_for_ever = condition == RestartCondition::Any && !context.spec.mode().is_job();
    task.spec_version != context.service.spec_version
        && !context.is_in_scheduled_run(task)
        && (runs_for_ever || (context.supersedes(task) && !is_job_with_rotated_secrets(context, task)))
}

/// Whether a job's task is outdated only by new versions of its secrets and configs. They give no slot further attempts.
fn is_job_with_rotated_secrets(context: &Context<'_>, task: &v1::Task) -> bool {
    let Some(template) = context.state.template_of(task).filter(|_| context.spec.mode().is_job()) else { return false };
    let mut rotated = template.task.clone().unwrap_or_default();
    for (used, wanted) in rotated.secrets.iter_mut().zip(context.spec.secrets()) {
        used.data_version = wanted.data_version;
    }
    let wanted = context.spec.task.as_ref();
    let fits = |node: &v1::Node| constraint::satisfied(wanted, node) && supports_platform(wanted, node);
    template.secrets() != context.spec.secrets()
        && context.spec.has_same_work(Some(&rotated), template.endpoint.as_ref())
        && context.node_of(task).is_none_or(fits)
}

/// The restart accounting that a task passes on.
pub(super) fn inherit(context: &Context<'_>, task: &v1::Task) -> v1::TaskOrigin {
    let old = task::origin(task);
    let fresh = v1::TaskOrigin { job_iteration: old.job_iteration, ..v1::TaskOrigin::default() };
    if starts_afresh(context, task) {
        return fresh;
    }
    v1::TaskOrigin { restarts: old.restarts, restart_times_ms: old.restart_times_ms.clone(), crashes: old.crashes, ..fresh }
}
