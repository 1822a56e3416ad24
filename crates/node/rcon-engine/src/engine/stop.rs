//! Stopping a container, and sending it signals.

use std::{sync::Arc, time::Duration};

use nix::sys::signal::Signal;
use rcon_oci::shim::Request;
use rcon_spawn::BoxFuture;
use rcon_types::{ContainerId, FailureKind};
use tokio::time::timeout;

use crate::{
    engine::{Engine, Inner, container::Container, now_ms},
    error::EngineError,
    event::EventKind,
    limits::KILL_DEADLINE,
    record::{ContainerRecord, ContainerState},
    request::StopRequest,
    restart::{RestartPolicy, Restarts},
    shim::{ShimConnection, ShimError},
    signal::parse_signal,
};

/// The signal that nobody can ignore.
pub(super) const SIGKILL: i32 = Signal::SIGKILL as i32;

/// What is to become of a container that is stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Next {
    Rest,
    /// The same, but its work is not done.
    Interrupted,
    Run,
    /// Nobody has asked for this stop.
    Unchanged,
}

impl Engine {
    /// Asks a container to end, and kills it when it does not, also when the caller gives up waiting, and when this daemon dies meanwhile. One
    /// that does not run is no error.
    ///
    /// # Errors
    /// When it is gone, the signal is none, or it outlives SIGKILL.
    pub fn stop(&self, id: ContainerId, request: StopRequest) -> BoxFuture<'_, Result<(), EngineError>> {
        Box::pin(async move { self.stop_and(Next::Rest, id, request).await })
    }

    /// The same for one that its caller starts again at once: it stays also where it would be removed after its end, and when this daemon
    /// dies before the start, the next one has it among those that are to run ([`crate::Restarts::pending`]).
    ///
    /// # Errors
    /// As [`Engine::stop`].
    pub fn stop_to_restart(&self, id: ContainerId, request: StopRequest) -> BoxFuture<'_, Result<(), EngineError>> {
        Box::pin(async move { self.stop_and(Next::Run, id, request).await })
    }

    /// Stops a container because one of its volumes cannot be written to. Its record says so until its next start.
    ///
    /// # Errors
    /// As [`Engine::stop`].
    pub fn interrupt(&self, id: ContainerId) -> BoxFuture<'_, Result<(), EngineError>> {
        Box::pin(async move { self.stop_and(Next::Interrupted, id, StopRequest::default()).await })
    }

    /// Refuses every start from now on, because the host is going down.
    pub fn begin_host_shutdown(&self) {
        self.inner.host_stopping.cancel();
    }

    /// Stops a container with its own signal and timeout, but within `limit`, because the host is going down. It does not count as stopped
    /// by a user: with a restart policy it runs again after the boot, whatever its exit code.
    ///
    /// # Errors
    /// As [`Engine::stop`].
    pub fn stop_for_host_shutdown(&self, id: ContainerId, limit: Duration) -> BoxFuture<'_, Result<(), EngineError>> {
        Box::pin(async move {
            let record = self.inner.container(id)?.record();
            let runs_again = record.restarts.policy != RestartPolicy::No && !record.restarts.was_stopped();
            let timeout_s = record.stop_timeout_s.min(u32::try_from(limit.as_secs()).unwrap_or(u32::MAX));
            let request = StopRequest { timeout_s: Some(timeout_s), signal: String::new() };
            self.stop_and(if runs_again { Next::Run } else { Next::Unchanged }, id, request).await
        })
    }

    async fn stop_and(&self, next: Next, id: ContainerId, request: StopRequest) -> Result<(), EngineError> {
        let inner = self.inner.clone();
        let container = inner.container(id)?;
        let signal = stop_signal(&container, &request)?;
        self.inner.unhurried(async move { inner.stop(&container, signal, request.timeout_s, next).await }).await
    }

    /// Sends a signal (name with or without SIG, or a number; empty: KILL) to a running container's first process. After SIGKILL
    /// the container has ended when this returns.
    ///
    /// # Errors
    /// When it does not run, or the signal is none.
    pub fn kill<'a>(&'a self, id: ContainerId, signal: &'a str) -> BoxFuture<'a, Result<(), EngineError>> {
        Box::pin(async move {
            let container = self.inner.container(id)?;
            let signal = if signal.is_empty() { SIGKILL } else { parse_signal(signal)? };
            if signal == SIGKILL || signal == container.record().stop_signal {
                self.inner.give_up(&container).await?;
            }
            let run = container.record().run;
            self.inner.signal(&container, signal).await?;
            if signal == SIGKILL {
                self.inner.await_death(&container, run).await?;
                container.over(run).await;
            }
            Ok(())
        })
    }

    /// Somebody at the container's own streams sends it a signal. Who asks it to end there, be it by Ctrl-C, does not want its restart policy to
    /// begin it anew.
    pub fn heed_signal(&self, id: ContainerId, signal: i32) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let Ok(container) = self.inner.container(id) else { return };
            let asks_to_end = [SIGKILL, Signal::SIGINT as i32, Signal::SIGTERM as i32, container.record().stop_signal].contains(&signal);
            if asks_to_end && let Err(error) = self.inner.give_up(&container).await {
                tracing::warn!(container = %container.name(), %error, "could not record that a container is being killed");
            }
        })
    }
}

fn stop_signal(container: &Container, request: &StopRequest) -> Result<i32, EngineError> {
    if request.signal.is_empty() { Ok(container.record().stop_signal) } else { parse_signal(&request.signal) }
}

impl Inner {
    async fn stop(&self, container: &Container, signal: i32, timeout_s: Option<u32>, next: Next) -> Result<(), EngineError> {
        let record = container.record();
        if !record.is_alive() {
            // One that rests between two runs has no next one.
            return if next == Next::Rest { self.give_up(container).await } else { Ok(()) };
        }
        let patience = Duration::from_secs(timeout_s.unwrap_or(record.stop_timeout_s).into());
        self.doom(container, patience, next).await;
        if container.record().paused {
            // Frozen, it could not hear the signal.
            self.freeze(container, false).await?;
        }
        match self.signal(container, signal).await {
            Ok(()) => self.see_off(container, record.run, patience).await,
            Err(_) if !container.record().is_alive() => Ok(()),
            Err(error) => {
                tracing::warn!(container = %record.name, %error, "could not send the stop signal; killing the container");
                self.see_off(container, record.run, Duration::ZERO).await
            }
        }
    }

    /// Has on disk what is to happen to a container, before anything does: if this daemon dies, the next one goes on with it.
    async fn doom(&self, container: &Container, patience: Duration, next: Next) {
        let kill_at_ms = now_ms().saturating_add(u64::try_from(patience.as_millis()).unwrap_or(u64::MAX));
        let doomed = container.change(|record| {
            let restarts = match next {
                Next::Rest => record.restarts.stopped_by_user(),
                Next::Interrupted => Restarts { interrupted: true, ..record.restarts.stopped_by_user() },
                Next::Run => record.restarts.restarted_by_user(),
                Next::Unchanged => record.restarts,
            };
            Ok(ContainerRecord { restarts, kill_at_ms: record.is_alive().then_some(kill_at_ms), ..record.clone() })
        });
        let noted = if doomed.is_ok() { self.note(container).await } else { Ok(()) };
        if let Err(error) = noted
            && container.record().is_alive()
        {
            // A full disk is no reason to let it run.
            tracing::warn!(container = %container.name(), %error, "could not record that a container is being stopped");
        }
    }

    /// Gives a container that was asked to end its time, then kills it; that run alone, for the next may follow at once.
    async fn see_off(&self, container: &Container, run: u32, patience: Duration) -> Result<(), EngineError> {
        let has_ended = tokio::select! {
            outcome = timeout(patience, container.stopped(run)) => outcome.is_ok(),
            // The next daemon kills it in time.
            () = self.stopping.cancelled() => return Err(EngineError::ShuttingDown),
        };
        if !has_ended {
            let killed = self.signal(container, SIGKILL).await;
            let record = container.record();
            if record.run == run && record.is_alive() {
                killed?;
            }
            self.await_death(container, run).await?;
        }
        container.over(run).await;
        self.tell(container, EventKind::Stopped);
        Ok(())
    }

    /// Goes on with a stop that the daemon before this one did not live to finish.
    pub(super) fn finish_stop(self: &Arc<Self>, container: &Arc<Container>) {
        let run = container.record().run;
        let Some(kill_at_ms) = container.record().kill_at_ms else { return };
        let (inner, container) = (self.clone(), container.clone());
        let left = Duration::from_millis(kill_at_ms.saturating_sub(now_ms()));
        self.tasks.spawn(rcon_spawn::boxed(async move {
            if let Err(error) = inner.see_off(&container, run, left).await {
                tracing::error!(container = %container.name(), error = %error.failure(), "a container that was being stopped is still running");
            }
        }));
    }

    pub(super) async fn signal(&self, container: &Container, signal: i32) -> Result<(), EngineError> {
        let mut record = container.record();
        if record.state == ContainerState::Starting {
            // Until it runs there is nobody to signal.
            drop(container.work.lock().await);
            record = container.record();
        }
        if record.state != ContainerState::Running {
            return Err(record.refusal("send a signal to"));
        }
        self.tell(container, EventKind::Signalled(signal));
        match ShimConnection::ask_once(&self.run_directory(container.id), &Request::Kill { signal }).await {
            // The process has just exited, and the record is about to say so.
            Err(ShimError::Refused { failure, .. }) if failure.kind == FailureKind::FailedPrecondition => return Ok(()),
            sent => sent.map_err(|error| error.of(&container.name()))?,
        };
        if record.paused && signal == SIGKILL {
            // Frozen, it would not even die (v1 of the freezer).
            self.freeze(container, false).await?;
        }
        Ok(())
    }

    /// Somebody wants a container not to run: its restart policy has no say any more. On disk when this returns, unless the disk is full.
    pub(super) async fn give_up(&self, container: &Container) -> Result<(), EngineError> {
        let before = container.record().restarts;
        container.change(|record| Ok(ContainerRecord { restarts: record.restarts.stopped_by_user(), ..record.clone() }))?;
        // Without a policy it matters only for one that it may get later: what follows its end writes it down.
        if before.policy == RestartPolicy::No && !before.again {
            return Ok(());
        }
        match self.note(container).await {
            // It may be the container that fills the disk.
            Err(error) if error.is_disk_full() => {
                tracing::warn!(container = %container.name(), %error, "could not record that a container is being stopped");
                Ok(())
            }
            noted => noted,
        }
    }

    /// Waits for the effect of SIGKILL.
    pub(super) async fn await_death(&self, container: &Container, run: u32) -> Result<(), EngineError> {
        timeout(KILL_DEADLINE, container.stopped(run)).await.map_err(|_| EngineError::Shim {
            container: container.name(),
            reason: format!("the container is still running {} s after SIGKILL", KILL_DEADLINE.as_secs()),
        })
    }
}
