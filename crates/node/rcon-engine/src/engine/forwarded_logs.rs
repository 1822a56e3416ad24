//! The engine's part in forwarding logs: it numbers their records, and keeps what is unsent when a container is removed.

use std::io;

use rcon_types::ContainerId;

use crate::{
    engine::{Engine, Inner, blocking},
    error::EngineError,
    log::{ForwardedLog, if_found, unsent_containers},
    record::ContainerRecord,
};

impl Engine {
    /// The containers whose logs are forwarded, including removed ones with unsent records. Blocks.
    ///
    /// # Errors
    /// When the logs of removed containers cannot be listed.
    pub fn forwarded_containers(&self) -> io::Result<Vec<ContainerId>> {
        let containers = self.inner.table().all();
        let existing = containers.iter().filter(|container| container.record().log.driver.forwards()).map(|container| container.id);
        Ok(existing.chain(unsent_containers(&self.inner.options.data_dir)?).collect())
    }

    /// Opens the log of one of these containers; `None` if there is none. Blocks.
    ///
    /// # Errors
    /// When it cannot be opened.
    pub fn forwarded_log(&self, id: ContainerId) -> io::Result<Option<ForwardedLog>> {
        let data_dir = &self.inner.options.data_dir;
        // A task's container may be created again with its id, and the older log goes first.
        if let Some(log) = ForwardedLog::open_unsent(data_dir, id)? {
            return Ok(Some(log));
        }
        let record = self.inspect(id).ok().filter(|record| record.log.driver.forwards());
        match record.map(|record| if_found(ForwardedLog::open(data_dir, record))).transpose()?.flatten() {
            Some(log) => Ok(Some(log)),
            // It may have been removed since the first look.
            None => ForwardedLog::open_unsent(data_dir, id),
        }
    }
}

impl Inner {
    /// The sequence number of the first record of the next run, if the container's log is forwarded.
    pub(super) async fn first_log_sequence(&self, record: &ContainerRecord) -> Result<Option<u64>, EngineError> {
        if !record.log.driver.forwards() {
            return Ok(None);
        }
        let (data_dir, path, record) = (self.options.data_dir.clone(), self.paths(record.id).log(), record.clone());
        let next = move || ForwardedLog::open(&data_dir, record)?.next_sequence();
        blocking(move || next().map(Some).map_err(EngineError::io("read the log", path))).await
    }

    /// Saves the unsent records of a container that is being removed. A failure does not stop the removal.
    pub(super) async fn keep_unsent_log(&self, record: &ContainerRecord) {
        if !record.log.driver.forwards() {
            return;
        }
        let (data_dir, path, copy) = (self.options.data_dir.clone(), self.paths(record.id).log_dir(), record.clone());
        let keep = move || if_found(ForwardedLog::open(&data_dir, copy.clone()))?.map_or(Ok(()), |log| log.keep_unsent());
        if let Err(error) = self.with_reserve(move || keep().map_err(EngineError::io("move", &path))).await {
            tracing::warn!(container = %record.name, error = %error.failure(), "the unsent log lines of a removed container are lost");
        }
    }
}
