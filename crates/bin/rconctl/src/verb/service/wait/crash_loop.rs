//! Ends a wait in which nothing happens any more but crashes. Pure: the caller supplies the time.

use std::time::Duration;

use rcon_proto::{
    services::DEFAULT_UPDATE_DEADLINE_MS,
    v1::{self, TaskState},
};
use rcon_types::{Failure, FailureKind};

use super::{
    convergence::Verdict,
    dependencies::awaits_dependencies,
    frame::{problems, slots},
};
use crate::verb::service::client;

/// Many applications crash until their database answers, so this time begins only when no other service makes progress.
const PATIENCE: Duration = Duration::from_secs(60);
/// Crashes in a row that are a loop.
const CRASHES: u32 = 3;

/// Whether a service only replaces crashed tasks, or waits for its dependencies. A slow start after a few crashes is progress.
pub fn is_stalled(view: &v1::ServiceView, tasks: &[v1::TaskView]) -> bool {
    current(tasks).any(|task| crashes(task) >= CRASHES || (crashes(task) > 0 && task.state() != TaskState::Starting))
        || awaits_dependencies(view, tasks)
}

/// The verdict on a service after all have been stalled for some time. An attempt that has begun may still succeed.
pub fn verdict(view: &v1::ServiceView, tasks: &[v1::TaskView], stalled_for: Duration) -> Option<Verdict> {
    if stalled_for < PATIENCE || !current(tasks).any(|task| crashes(task) >= CRASHES && is_between_attempts(task)) {
        return None;
    }
    let name = client::name(view);
    let mut failure = Failure::new(FailureKind::FailedPrecondition, format!("service `{name}` keeps failing"))
        .hint(format!("it is still being restarted; see `rconctl service logs {name}`, fix the cause and deploy again"));
    failure.causes.extend(problems(tasks).first().map(|problem| format!("{}: {}", problem.task, problem.error)));
    Some(Verdict::Failed(failure))
}

/// The verdict on a job in a script's deploy. It may be retrying until something outside the stack is ready, so it has as long as an update.
pub fn job_verdict(view: &v1::ServiceView, tasks: &[v1::TaskView], stalled_for: Duration) -> Option<Verdict> {
    let is_overdue = stalled_for >= Duration::from_millis(DEFAULT_UPDATE_DEADLINE_MS);
    verdict(view, tasks, stalled_for).filter(|_| is_overdue && client::spec(view).mode().is_job())
}

/// The newest task of each slot, if it has the current specification.
fn current(tasks: &[v1::TaskView]) -> impl Iterator<Item = &v1::Task> {
    slots(tasks).filter(|slot| slot[0].current).flat_map(|slot| &slot[0].task)
}

fn crashes(task: &v1::Task) -> u32 {
    task.origin.as_ref().map_or(0, |origin| origin.crashes)
}

fn is_between_attempts(task: &v1::Task) -> bool {
    task.state() < TaskState::Starting || matches!(task.state(), TaskState::Failed | TaskState::Rejected)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn in_a_script_only_a_job_ends_the_wait_and_only_after_the_update_deadline() {
        use v1::ServiceMode::{Replicated, ReplicatedJob};
        let task = Some(v1::Task { origin: Some(v1::TaskOrigin { crashes: 9, ..Default::default() }), ..Default::default() });
        let tasks = [v1::TaskView { task, current: true, ..Default::default() }];
        for (mode, seconds, ends) in [(ReplicatedJob, 600, true), (ReplicatedJob, 599, false), (Replicated, 600, false)] {
            let spec = Some(v1::ServiceSpec { mode: mode.into(), ..Default::default() });
            let view = v1::ServiceView { service: Some(v1::Service { spec, ..Default::default() }), ..Default::default() };
            assert_eq!(job_verdict(&view, &tasks, Duration::from_secs(seconds)).is_some(), ends, "{mode:?}, {seconds} s");
        }
    }

    #[test]
    fn a_crash_loop_ends_the_wait_after_a_minute_but_not_during_an_attempt() {
        for (state, crashes, seconds, ends) in [
            (TaskState::Ready, 3, 60, true),
            (TaskState::Rejected, 3, 60, true),
            (TaskState::Ready, 3, 59, false),
            (TaskState::Ready, 2, 60, false),
            (TaskState::Starting, 3, 60, false),
            (TaskState::Complete, 3, 60, false),
        ] {
            let status = Some(v1::TaskStatus { state: state.into(), ..Default::default() });
            let task = Some(v1::Task { status, origin: Some(v1::TaskOrigin { crashes, ..Default::default() }), ..Default::default() });
            let tasks = [v1::TaskView { task, current: true, ..Default::default() }];
            let found = verdict(&v1::ServiceView::default(), &tasks, Duration::from_secs(seconds));
            assert_eq!(found.is_some(), ends, "{state:?}, {crashes} crashes, {seconds} s");
        }
    }
}
