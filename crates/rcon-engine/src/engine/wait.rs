//! Waiting for a container to exit or to be removed.

use rcon_types::ContainerId;

use crate::{engine::Engine, error::EngineError, record::Exit};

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
}
