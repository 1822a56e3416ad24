//! A container in memory: its record, who waits for it, and who works on it.

use std::sync::{Arc, Mutex};

use rcon_types::{ContainerId, MutexExt};
use tokio::sync::watch;

use crate::{
    engine::WaitCondition,
    error::EngineError,
    limits::PENDING_ATTACHMENTS,
    record::{ContainerRecord, ContainerState, Exit},
    request::AttachRequest,
    shim::{ShimInput, ShimOutput},
};

/// What watchers see.
#[derive(Debug, Clone)]
struct Life {
    record: Arc<ContainerRecord>,
    /// What follows an end (the shim's leave, the removal where that is automatic) is done.
    settled: bool,
    /// It is not in the table any more.
    gone: bool,
    /// How many runs have ended since the engine was opened.
    exits: u64,
    /// How the last run ended; unlike the record's, it outlasts the next start.
    last_exit: Option<Exit>,
}

/// Somebody who attached before the start.
pub(super) struct PendingAttachment {
    pub(super) request: AttachRequest,
    pub(super) input: ShimInput,
    pub(super) output: ShimOutput,
}

/// A container of this host.
pub(super) struct Container {
    pub(super) id: ContainerId,
    life: watch::Sender<Life>,
    /// Held by whoever starts it, clears up after it, or removes it.
    pub(super) work: tokio::sync::Mutex<()>,
    /// Held while notes are written.
    pub(super) noting: tokio::sync::Mutex<()>,
    pending: Mutex<Vec<PendingAttachment>>,
}

impl Container {
    pub(super) fn new(record: ContainerRecord) -> Self {
        let life = Life { last_exit: record.exit.clone(), record: Arc::new(record), settled: true, gone: false, exits: 0 };
        Self {
            id: life.record.id,
            life: watch::Sender::new(life),
            work: tokio::sync::Mutex::new(()),
            noting: tokio::sync::Mutex::new(()),
            pending: Mutex::new(Vec::new()),
        }
    }

    pub(super) fn record(&self) -> Arc<ContainerRecord> {
        self.life.borrow().record.clone()
    }

    pub(super) fn name(&self) -> String {
        self.record().name.to_string()
    }

    /// Takes a step of its life; nothing changes when it is refused.
    pub(super) fn change(
        &self,
        step: impl FnOnce(&ContainerRecord) -> Result<ContainerRecord, EngineError>,
    ) -> Result<Arc<ContainerRecord>, EngineError> {
        let mut outcome = Err(EngineError::ShuttingDown);
        self.life.send_if_modified(|life| match step(&life.record) {
            Ok(next) => {
                // An end is not settled before what follows it is done.
                life.settled &= !next.is_alive();
                if life.record.is_alive() && !next.is_alive() {
                    life.exits += 1;
                    life.last_exit.clone_from(&next.exit);
                }
                life.record = Arc::new(next);
                outcome = Ok(life.record.clone());
                true
            }
            Err(error) => {
                outcome = Err(error);
                false
            }
        });
        outcome
    }

    /// What follows an end is done.
    pub(super) fn settle(&self) {
        self.life.send_modify(|life| life.settled = true);
    }

    /// It has left the table.
    pub(super) fn vanish(&self) {
        self.life.send_modify(|life| life.gone = true);
        self.pending.locked().clear();
    }

    /// Waits for the end of its run, and for what follows it. None when it goes without having run.
    pub(super) async fn ended(&self) -> Option<Exit> {
        let mut life = self.life.subscribe();
        let is_over = |life: &Life| life.gone || (life.settled && life.record.exit.is_some() && !life.record.is_alive());
        // The sender is ours.
        let life = life.wait_for(is_over).await.ok()?;
        life.record.exit.clone()
    }

    /// Completes with the last exit, if any, once `condition` holds or the container is gone. It counts from this call on.
    pub(super) fn wait_for(&self, condition: WaitCondition) -> impl Future<Output = Option<Exit>> + use<> {
        let mut life = self.life.subscribe();
        let exits = life.borrow().exits;
        let holds = move |life: &Life| match condition {
            _ if life.gone => true,
            WaitCondition::NotRunning => life.exits > exits || !(life.record.is_alive() || life.record.restarts.pending),
            WaitCondition::NextExit => life.exits > exits,
            WaitCondition::Removed => false,
        };
        async move { life.wait_for(holds).await.ok().and_then(|life| life.last_exit.clone()) }
    }

    /// Waits until the process of that run does not run any more. The next run may have begun before anybody looks.
    pub(super) fn stopped(&self, run: u32) -> impl Future<Output = ()> + Send + use<> {
        let mut life = self.life.subscribe();
        async move {
            let _ = life.wait_for(|life| life.gone || life.record.run != run || !life.record.is_alive()).await;
        }
    }

    pub(super) async fn paused(&self) {
        let _ = self.life.subscribe().wait_for(|life| life.record.paused).await;
    }

    /// Waits until a start that is under way has succeeded or failed.
    pub(super) async fn not_starting(&self) {
        let mut life = self.life.subscribe();
        let _ = life.wait_for(|life| life.gone || life.record.state != ContainerState::Starting).await;
    }

    /// Waits until what follows the end of that run is done.
    pub(super) async fn over(&self, run: u32) {
        let mut life = self.life.subscribe();
        let _ = life.wait_for(|life| life.gone || life.record.run != run || (life.settled && !life.record.is_alive())).await;
    }

    /// Waits until its process has run and ended: then its log is complete.
    pub(super) async fn log_complete(&self) {
        let mut life = self.life.subscribe();
        let is_over = |life: &Life| life.gone || (life.record.exit.is_some() && !life.record.is_alive());
        let _ = life.wait_for(is_over).await;
    }

    /// Keeps an attachment for the start. False when it is too late for that, or there are too many.
    pub(super) fn keep_for_start(&self, attachment: PendingAttachment) -> Result<(), EngineError> {
        let mut pending = self.pending.locked();
        let record = self.record();
        if record.state != ContainerState::Created && record.state != ContainerState::Exited {
            return Err(record.refusal("attach to"));
        }
        pending.retain(|kept| !kept.output.is_closed());
        if pending.len() >= PENDING_ATTACHMENTS {
            return Err(EngineError::TooMany { what: "clients attached before the start", limit: PENDING_ATTACHMENTS });
        }
        pending.push(attachment);
        Ok(())
    }

    /// Those who attached before the start.
    pub(super) fn take_pending(&self) -> Vec<PendingAttachment> {
        std::mem::take(&mut *self.pending.locked())
    }
}
