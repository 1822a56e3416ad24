//! Waiting for a container to exit or to be removed.

use rcon_types::ContainerId;

use crate::{engine::Engine, error::EngineError, limits::START_PATIENCE, record::Exit};

/// What to wait for. The removal of the container satisfies every condition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WaitCondition {
    /// It neither runs nor is about to be restarted, or it exits.
    NotRunning,
    /// It exits, after a start if it is not running.
    NextExit,
    /// It is removed.
    Removed,
}

impl Engine {
    /// Registers a waiter, which misses nothing that happens after this call. It yields the last exit, if the container ever ran.
    ///
    /// # Errors
    /// When there is no such container.
    pub fn wait_for(&self, id: ContainerId, condition: WaitCondition) -> Result<impl Future<Output = Option<Exit>> + use<>, EngineError> {
        Ok(self.inner.container(id)?.wait_for(condition))
    }

    /// A container once a start that is under way is over, or has taken five seconds.
    ///
    /// # Errors
    /// When it is gone.
    pub async fn inspect_after_start(&self, id: ContainerId) -> Result<crate::record::ContainerRecord, EngineError> {
        let container = self.inner.container(id)?;
        let _ = tokio::time::timeout(START_PATIENCE, container.not_starting()).await;
        self.inspect(id)
    }
}
