//! Freezing containers while their files are copied, so that what is copied fits together.
//!
//! A mark in the run directory says that it was us: a daemon that was killed meanwhile leaves nobody frozen.

use std::{fs, path::PathBuf, sync::Arc};

use rcon_types::ContainerId;

use crate::{
    engine::{Inner, container::Container},
    error::EngineError,
    record::ContainerState,
};

impl Inner {
    /// Freezes those that run; whoever is paused already is left alone. [`Inner::wake`] ends it.
    pub(super) async fn calm(&self, containers: impl IntoIterator<Item = ContainerId>) -> Result<Vec<Arc<Container>>, EngineError> {
        let mut calmed = Vec::new();
        for container in containers.into_iter().filter_map(|id| self.container(id).ok()) {
            let record = container.record();
            if record.state != ContainerState::Running || record.paused {
                continue;
            }
            let mark = self.mark(record.id);
            let frozen = match fs::write(&mark, "") {
                Ok(()) => self.freeze(&container, true).await,
                Err(error) => Err(EngineError::io("write", mark)(error)),
            };
            calmed.push(container);
            if let Err(error) = frozen {
                self.wake(calmed).await;
                return Err(error);
            }
        }
        Ok(calmed)
    }

    /// Lets them go on.
    pub(super) async fn wake(&self, calmed: Vec<Arc<Container>>) {
        for container in calmed {
            if container.record().is_alive()
                && let Err(error) = self.freeze(&container, false).await
            {
                tracing::error!(container = %container.name(), error = %error.failure(), "a container is still paused: use `rconctl unpause`");
            }
            // It goes with the run directory at the latest.
            let _ = fs::remove_file(self.mark(container.id));
        }
    }

    /// Lets a container go on that a daemon before us has frozen for a copy.
    pub(super) async fn wake_if_left(&self, container: &Arc<Container>) {
        if self.mark(container.id).exists() {
            self.wake(vec![container.clone()]).await;
        }
    }

    fn mark(&self, id: ContainerId) -> PathBuf {
        self.run_directory(id).path().join("calmed")
    }
}
