//! When a node restarts a task in place. Pure.
//!
//! Restarts are the leader's work: it replaces a task whose end is in the log. A node steps in only where its report has not been logged
//! in time, which covers a partition as well as managers without a quorum. If the report is logged after all, the node stops the task.

use std::time::Duration;

use rcon_proto::v1::{self, RestartCondition};

use crate::limits::{LOCAL_RESTART_AFTER, MAX_RESTART_DELAY};

/// A run that has ended without being asked to.
#[derive(Debug, Clone, Copy)]
pub struct EndedRun {
    /// Whether it failed.
    pub failed: bool,
    /// How long it ran.
    pub duration: Duration,
    /// Restarts in place before it.
    pub restarts: u32,
}

/// How long after the end of `run` the task is restarted in place; none if its policy forbids that.
pub fn local_restart_delay(template: &v1::Template, run: EndedRun) -> Option<Duration> {
    let policy = template.task.as_ref().and_then(|task| task.restart).unwrap_or_default();
    let is_wanted = match policy.condition() {
        RestartCondition::Any => run.failed || !template.mode().is_job(),
        RestartCondition::OnFailure => run.failed,
        RestartCondition::None => false,
    };
    let outlasted_window = policy.window_ms != 0 && run.duration >= Duration::from_millis(policy.window_ms);
    let has_attempts = policy.max_attempts == 0 || u64::from(run.restarts) < policy.max_attempts || outlasted_window;
    let crashes = if run.duration < MAX_RESTART_DELAY { run.restarts } else { 0 };
    let delay = Duration::from_millis(policy.delay_after_ms(crashes));
    (is_wanted && has_attempts).then(|| delay.max(LOCAL_RESTART_AFTER))
}

#[cfg(test)]
mod tests {
    use rcon_proto::v1::{ServiceMode, TaskRestartPolicy};

    use super::*;

    const CRASH: EndedRun = EndedRun { failed: true, duration: Duration::from_secs(1), restarts: 0 };

    fn delay_s(mode: ServiceMode, policy: TaskRestartPolicy, run: EndedRun) -> Option<u64> {
        let task = Some(v1::TaskSpec { restart: Some(policy), ..Default::default() });
        local_restart_delay(&v1::Template { task, mode: mode.into(), ..Default::default() }, run).map(|delay| delay.as_secs())
    }

    #[test]
    fn the_condition_decides_and_a_completed_job_is_never_restarted() {
        for (mode, condition, failed, expected) in [
            (ServiceMode::Replicated, RestartCondition::Any, false, true),
            (ServiceMode::Replicated, RestartCondition::OnFailure, false, false),
            (ServiceMode::Replicated, RestartCondition::OnFailure, true, true),
            (ServiceMode::Global, RestartCondition::None, true, false),
            (ServiceMode::ReplicatedJob, RestartCondition::Any, false, false),
            (ServiceMode::GlobalJob, RestartCondition::Any, true, true),
        ] {
            let policy = TaskRestartPolicy { condition: condition.into(), ..Default::default() };
            assert_eq!(delay_s(mode, policy, EndedRun { failed, ..CRASH }).is_some(), expected, "{mode:?} {condition:?} {failed}");
        }
    }

    #[test]
    fn the_default_delay_doubles_while_the_task_keeps_crashing() {
        let delay = |run| delay_s(ServiceMode::Replicated, TaskRestartPolicy::default(), run).unwrap();
        assert_eq!([0, 1, 3, 4, 99].map(|restarts| delay(EndedRun { restarts, ..CRASH })), [5, 10, 40, 60, 60]);
        assert_eq!(delay(EndedRun { restarts: 9, duration: MAX_RESTART_DELAY, ..CRASH }), 5);
    }

    #[test]
    fn attempts_are_limited_and_the_managers_get_their_time_first() {
        let policy = TaskRestartPolicy { delay_ms: Some(0), max_attempts: 2, window_ms: 10_000, ..Default::default() };
        let delay = |run| delay_s(ServiceMode::Replicated, policy, run);
        assert_eq!(delay(EndedRun { restarts: 1, ..CRASH }), Some(LOCAL_RESTART_AFTER.as_secs()));
        assert_eq!(delay(EndedRun { restarts: 2, ..CRASH }), None);
        assert!(delay(EndedRun { restarts: 2, duration: Duration::from_secs(10), ..CRASH }).is_some());
    }
}
