//! The slow work of a worker that must not delay a stop: `post_start` hooks, and checks of anonymous volumes.

use std::{future::pending, time::Duration};

use rcon_membership::limits::TASK_RETRY;
use rcon_operations::{Operations, TaskContainer, TaskRun};
use rcon_proto::v1;
use rcon_types::{Failure, FailureKind, TaskId};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};
use tracing::{Instrument, warn};

use super::inputs::{Observed, PostStart, VolumeCheck};
use crate::limits::{VOLUME_CHECK_COST_FACTOR, VOLUME_CHECK_PAUSE};

/// At most one job of each kind. Dropping it cancels them.
#[derive(Default)]
pub struct Background {
    hooks: JoinSet<Result<(), Failure>>,
    /// Each gives the time that it took.
    checks: JoinSet<(VolumeCheck, Duration)>,
    /// The check in `checks`, without its result.
    open_check: Option<VolumeCheck>,
    check_cost: Duration,
}

impl Background {
    /// Runs the hooks, unless that is in progress.
    pub fn run_post_start(&mut self, operations: &Operations, task: TaskId, hooks: &[v1::Hook]) {
        if self.hooks.is_empty() {
            let (containers, hooks) = (operations.containers.clone(), hooks.to_vec());
            self.hooks.spawn(async move { containers.run_post_start(task, &hooks).await });
        }
    }

    /// Starts no further hook.
    pub fn cancel_post_start(&mut self) {
        self.hooks = JoinSet::new();
    }

    /// Schedules the next check of a running container, if it has anonymous volumes that may yet change.
    pub fn watch_volumes(&mut self, operations: &Operations, task: TaskId, observed: &Observed) {
        let is_watched = |container: &&TaskContainer| container.has_volumes && matches!(container.run, TaskRun::Running { .. });
        let Some(container) = observed.container.as_ref().filter(is_watched) else { return };
        let pause = match &observed.volume_check {
            None => Duration::ZERO,
            Some(check) if check.volumes.iter().all(|volume| volume.is_changed) => return,
            Some(_) => (observed.since_start / 8).clamp(VOLUME_CHECK_PAUSE.0, VOLUME_CHECK_PAUSE.1),
        };
        self.check_volumes(operations, task, container, pause.max(self.check_cost * VOLUME_CHECK_COST_FACTOR));
    }

    /// Checks the anonymous volumes after a pause, unless a check of the container in this state is scheduled. Retries until it succeeds.
    pub fn check_volumes(&mut self, operations: &Operations, task: TaskId, container: &TaskContainer, pause: Duration) {
        if self.open_check.as_ref().is_some_and(|open| open.is_current(container)) {
            return;
        }
        (self.checks, self.open_check) = (JoinSet::new(), Some(VolumeCheck::new(container, Vec::new())));
        let (volumes, container) = (operations.volumes.clone(), container.clone());
        let check = async move {
            if !pause.is_zero() {
                sleep(pause).await;
            }
            loop {
                let (began, volumes) = (Instant::now(), volumes.clone());
                // A check that has begun runs to its end: the next one would not report the volumes that it has kept.
                let found = rcon_spawn::task(async move { volumes.anonymous_volumes(task).await }).await;
                match found.unwrap_or_else(|error| Err(Failure::from_error(FailureKind::Internal, &error))) {
                    Ok(found) => return (VolumeCheck::new(&container, found), began.elapsed()),
                    Err(failure) => warn!(%failure, "could not check the task's anonymous volumes; retrying"),
                }
                sleep(TASK_RETRY.max(pause)).await;
            }
        };
        self.checks.spawn(rcon_spawn::boxed(check.in_current_span()));
    }

    /// Waits for the end of a job, and notes its result. May be cancelled.
    pub async fn ended(&mut self, observed: &mut Observed) {
        tokio::select! {
            Some(Ok(result)) = self.hooks.join_next() => observed.post_start = PostStart::Ended(result),
            Some(Ok((mut check, cost))) = self.checks.join_next() => {
                // A container that a user has removed has none.
                if let Some(earlier) = observed.volume_check.take().filter(|_| check.volumes.is_empty()) {
                    check.volumes = earlier.volumes;
                }
                (observed.volume_check, self.open_check, self.check_cost) = (Some(check), None, cost);
            }
            else => pending::<()>().await,
        }
    }
}
