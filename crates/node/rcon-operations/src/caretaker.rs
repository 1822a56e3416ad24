//! What happens to containers when nobody asks: the networks of those that ended are taken down, and those whose restart policy wants it
//! are started again.
//!
//! Whether and when is decided by the engine's records ([`rcon_engine::Restarts`]). A rest before a start is no state of ours: whoever stops
//! the container meanwhile changes its record, and the start is refused. So a new daemon needs nothing but the records either.

use rcon_engine::{ContainerRecord, Engine, EventKind, ListFilter};
use rcon_types::{Backoff, ContainerId};
use tokio::{sync::broadcast::error::RecvError, time::sleep};
use tracing::{info, warn};

use crate::{
    limits,
    starter::{Cause, Starter},
};

/// Looks after containers.
#[derive(Clone)]
pub struct Caretaker {
    engine: Engine,
    starter: Starter,
}

impl Caretaker {
    /// Over an engine and who starts its containers.
    #[must_use]
    pub fn new(engine: Engine, starter: Starter) -> Self {
        Self { engine, starter }
    }

    /// Runs for as long as the agent.
    pub async fn run(self) {
        let mut events = self.engine.events();
        // Those that ended before we listened.
        self.restart_all();
        loop {
            match events.recv().await {
                Ok(event) if matches!(event.kind, EventKind::Exited(_) | EventKind::Removed) => {
                    let caretaker = self.clone();
                    rcon_spawn::task(async move {
                        caretaker.starter.clear(event.record.id).await;
                        caretaker.restart(event.record.id).await;
                    });
                }
                Ok(_) => {}
                Err(RecvError::Lagged(missed)) => {
                    warn!(missed, "missed container events; checking all containers");
                    self.restart_all();
                }
                Err(RecvError::Closed) => return,
            }
        }
    }

    fn restart_all(&self) {
        for record in self.engine.list(ListFilter::All).into_iter().filter(|record| record.restarts.pending) {
            let caretaker = self.clone();
            rcon_spawn::task(async move { caretaker.restart(record.id).await });
        }
    }

    /// Starts a container again after its rest, if its policy wants it. Where its networks cannot be made yet, the rests grow longer; a start
    /// that fails in the engine is an end of its own, with a new decision.
    async fn restart(&self, id: ContainerId) {
        let Some(mut record) = self.pending(id, None) else { return };
        let mut rest = Backoff::new(record.restarts.delay(), limits::RESTART_REST);
        loop {
            sleep(rest.advance()).await;
            match self.pending(id, Some(record.run)) {
                Some(now) => record = now,
                None => return,
            }
            let (name, run) = (&record.name, record.run);
            match self.starter.start(id, Cause::Policy).await {
                Ok(_) => return info!(container = %name, restarts = record.restarts.count + 1, "restarted by its restart policy"),
                Err(failure) => warn!(container = %name, %failure, "could not restart a container"),
            }
            if self.pending(id, Some(run)).is_none() {
                return;
            }
        }
    }

    /// The container if it waits for its next run, after that run where one is named.
    fn pending(&self, id: ContainerId, run: Option<u32>) -> Option<ContainerRecord> {
        let record = self.engine.inspect(id).ok()?;
        (record.restarts.pending && run.is_none_or(|run| run == record.run)).then_some(record)
    }
}
