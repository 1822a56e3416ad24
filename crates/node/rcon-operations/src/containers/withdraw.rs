//! Withdraws a task before a user's command ends its container.

use std::time::Duration;

use nix::sys::signal::Signal;
use rcon_engine::parse_signal;
use rcon_session::withdrawals::Scope;
use rcon_types::{ContainerId, Failure, FailureKind};
use tokio::time::timeout;

use super::Containers;

impl Containers {
    /// Runs `end`. For the container of a task, waits first until it gets no new connections, and for at most `drain` for the open ones.
    pub(super) async fn after_withdrawal(
        &self,
        id: ContainerId,
        drain: Duration,
        end: impl Future<Output = Result<(), Failure>> + Send + 'static,
    ) -> Result<(), Failure> {
        let Some(task) = id.task() else { return end.await };
        let withdrawal = self.withdrawals.request(Scope::Task(task));
        // The engine goes on with a stop when its client hangs up, so the withdrawal has to as well.
        let ended = rcon_spawn::task(async move {
            withdrawal.wait(drain).await;
            let result = end.await;
            drop(withdrawal);
            result
        });
        ended.await.map_err(|error| Failure::from_error(FailureKind::Internal, &error))?
    }

    /// For a signal that asks a task to end, its grace period. Other signals, such as SIGHUP for a reload, withdraw nothing.
    pub(super) fn withdrawal_after_signal(&self, id: ContainerId, signal: &str) -> Option<Duration> {
        let record = self.engine.inspect(id).ok().filter(|_| id.task().is_some())?;
        let signal = if signal.is_empty() { Signal::SIGKILL as i32 } else { parse_signal(signal).ok()? };
        let ending = [Signal::SIGKILL as i32, Signal::SIGTERM as i32, Signal::SIGINT as i32, record.stop_signal];
        ending.contains(&signal).then(|| Duration::from_secs(record.stop_timeout_s.into()))
    }

    /// Keeps a task withdrawn until its container exits. If it ignores its signal for `grace`, it serves again.
    pub(super) fn keep_withdrawn(&self, id: ContainerId, grace: Duration) {
        let Some(task) = id.task() else { return };
        let (withdrawal, engine) = (self.withdrawals.request(Scope::Task(task)), self.engine.clone());
        rcon_spawn::task(async move {
            let _ = timeout(grace, engine.wait(id)).await;
            drop(withdrawal);
        });
    }
}
