//! Follows the engine's events, and keeps one task for each container whose log may have something to send.

use std::{collections::HashMap, sync::Arc};

use rcon_engine::{Engine, Event, EventKind};
use rcon_types::ContainerId;
use tokio::{
    sync::{
        broadcast::{self, error::RecvError},
        watch,
    },
    task::{JoinHandle, JoinSet},
    time::{sleep, timeout},
};
use tokio_util::sync::DropGuard;
use tracing::{error, warn};

use crate::{
    blocking,
    counters::LogCounters,
    limits::{LONGEST_RETRY, STOP_GRACE},
    session::{self, End, Shared, Status},
};

/// Forwards the logs of an engine's containers until it is shut down or dropped.
pub struct LogForwarder {
    shared: Arc<Shared>,
    task: JoinHandle<()>,
    _stop: DropGuard,
}

struct Supervisor {
    engine: Engine,
    shared: Arc<Shared>,
    statuses: HashMap<ContainerId, watch::Sender<Status>>,
    /// Each task returns its receiver, which tells whether it has missed a change.
    tasks: JoinSet<(ContainerId, watch::Receiver<Status>)>,
}

impl LogForwarder {
    /// Resumes every log at its cursor, and follows containers as they start.
    #[must_use]
    pub fn start(engine: Engine) -> Self {
        let (shared, events) = (Arc::new(Shared::new()), engine.events());
        let supervisor = Supervisor { engine, shared: shared.clone(), statuses: HashMap::new(), tasks: JoinSet::new() };
        Self { task: rcon_spawn::task(supervisor.run(events)), _stop: shared.stopped.clone().drop_guard(), shared }
    }

    /// The counts for metrics.
    #[must_use]
    pub fn counters(&self) -> LogCounters {
        self.shared.counters.clone()
    }

    /// Sends for up to two more seconds, and stores every cursor.
    pub async fn shut_down(mut self) {
        self.shared.stopping.cancel();
        if timeout(STOP_GRACE, &mut self.task).await.is_err() {
            self.shared.stopped.cancel();
            // Only a disk that hangs makes this take long.
            let _ = timeout(STOP_GRACE, &mut self.task).await;
        }
    }
}

impl Supervisor {
    async fn run(mut self, mut events: broadcast::Receiver<Event>) {
        self.update_all().await;
        loop {
            tokio::select! {
                event = events.recv() => match event {
                    Ok(event) => self.handle(&event),
                    Err(RecvError::Lagged(_)) => self.update_all().await,
                    Err(RecvError::Closed) => break,
                },
                Some(ended) = self.tasks.join_next() => match ended {
                    Ok((id, status)) if status.has_changed().unwrap_or(false) => self.spawn(id, status),
                    Ok((id, _)) => drop(self.statuses.remove(&id)),
                    Err(error) => error!(%error, "the forwarding of a log has failed; it resumes when its container starts or stops"),
                },
                () = self.shared.stopping.cancelled() => break,
            }
        }
        while self.tasks.join_next().await.is_some() {}
    }

    fn handle(&mut self, Event { record, kind }: &Event) {
        if record.log.driver.forwards() && matches!(kind, EventKind::Started | EventKind::Exited(_) | EventKind::Removed) {
            // As in Docker, a new name takes effect at the next start.
            self.update(record.id, (*kind == EventKind::Started).then(|| record.name.to_string()));
        }
    }

    async fn update_all(&mut self) {
        let engine = self.engine.clone();
        let listed = blocking(move || engine.forwarded_containers()).await;
        let mut ids = listed.inspect_err(|error| error!(%error, "could not list the logs to forward")).unwrap_or_default();
        ids.extend(self.statuses.keys());
        ids.into_iter().for_each(|id| self.update(id, None));
    }

    /// Tells a container's task the current state, and starts one if there is none.
    fn update(&mut self, id: ContainerId, name: Option<String>) {
        let is_alive = self.engine.inspect(id).is_ok_and(|record| record.is_alive());
        match self.statuses.get(&id).filter(|sender| !sender.is_closed()) {
            Some(sender) => sender.send_modify(|status| *status = Status { is_alive, name: name.or(status.name.take()) }),
            None => {
                let (sender, receiver) = watch::channel(Status { is_alive, name });
                self.statuses.insert(id, sender);
                self.spawn(id, receiver);
            }
        }
    }

    fn spawn(&mut self, id: ContainerId, mut status: watch::Receiver<Status>) {
        let (engine, shared) = (self.engine.clone(), self.shared.clone());
        self.tasks.spawn(rcon_spawn::boxed(async move {
            follow(&engine, &shared, id, &mut status).await;
            (id, status)
        }));
    }
}

/// Runs sessions for a container until nothing is left to send.
async fn follow(engine: &Engine, shared: &Shared, id: ContainerId, status: &mut watch::Receiver<Status>) {
    loop {
        status.mark_unchanged();
        let engine = engine.clone();
        let end = match blocking(move || engine.forwarded_log(id)).await {
            Ok(None) => return,
            Ok(Some(log)) => Box::pin(session::run(shared, log, status)).await,
            Err(error) => Err(error),
        };
        match end {
            Ok(End::Delivered | End::Interrupted) => return,
            // Another container may have the id by now.
            Ok(End::Deleted) => {}
            Err(error) => {
                warn!(%id, %error, "could not read a container's log to forward it");
                if shared.stopping.run_until_cancelled(sleep(LONGEST_RETRY)).await.is_none() {
                    return;
                }
            }
        }
    }
}
