//! Keeps the disk space reserved that the daemon needs on a full disk, and uses it for removals.

use std::{fs::File, io, path::Path, sync::Arc};

use rcon_disk::{Priority, Reserve};

use crate::{
    engine::{Inner, blocking},
    error::EngineError,
    limits::RESERVE_INTERVAL,
    store::reserve_headroom,
};

impl Inner {
    /// Reserves the space now, and again whenever some was used and the disk has room.
    pub(super) async fn keep_reserve(self: &Arc<Self>) {
        let (data_dir, stopping) = (self.options.data_dir.clone(), self.stopping.clone());
        let attempt = move || {
            let data_dir = data_dir.clone();
            tokio::task::spawn_blocking(move || replenish(&data_dir))
        };
        match attempt().await {
            Ok(Err(error)) if error.kind() == io::ErrorKind::Unsupported => {
                return tracing::info!("this file system cannot reserve disk space; removals may fail when it is full");
            }
            Ok(Err(error)) => tracing::warn!(%error, "could not reserve disk space; removals may fail when the disk is full"),
            _ => {}
        }
        self.tasks.spawn(rcon_spawn::boxed(async move {
            while stopping.run_until_cancelled(tokio::time::sleep(RESERVE_INTERVAL)).await.is_some() {
                if let Ok(Err(error)) = attempt().await {
                    tracing::debug!(%error, "could not reserve disk space");
                }
            }
        }));
    }

    /// Runs a blocking step of a removal, with reserved space if the disk is full. Even a rename may need a block for its directory.
    pub(super) async fn with_reserve<T: Send + 'static>(
        &self,
        step: impl FnMut() -> Result<T, EngineError> + Send + 'static,
    ) -> Result<T, EngineError> {
        let reserve = Reserve::of(&self.options.data_dir);
        blocking(move || reserve.retry(Priority::Essential, EngineError::is_disk_full, step)).await
    }
}

fn replenish(data_dir: &Path) -> io::Result<()> {
    let headroom = File::options().write(true).open(data_dir.join("engine.redb")).and_then(|store| reserve_headroom(&store));
    Reserve::of(data_dir).replenish()?;
    headroom.or_else(|error| if rcon_disk::is_full(&error) { Ok(()) } else { Err(error) })
}
