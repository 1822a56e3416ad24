//! Lets another process read several volumes and directories as they are at one moment.
//!
//! A name that begins with `/` is a directory of the host. The futures clean up at their end, so they must not be dropped earlier.

use std::{
    fs::File,
    path::{Path, PathBuf},
};

use rcon_types::{Failure, FailureKind};
use tokio::time::timeout;

use crate::{
    engine::{Engine, blocking},
    error::EngineError,
    limits::BACKUP_PAUSE,
    mounts::{MountPoint, MountPointSource},
    volume::stamp::Stamp,
};

impl Engine {
    /// Gives `read` the directory of each name. The volumes are mounted meanwhile, and cannot be removed.
    pub async fn with_directories<F>(&self, names: &[String], read: impl FnOnce(Vec<PathBuf>) -> F) -> Result<(), Failure>
    where
        F: Future<Output = Result<(), Failure>>,
    {
        let (_delays_close, mut mounted, mut directories) = (self.inner.tasks.token(), Vec::new(), Vec::new());
        let reading = async {
            for name in names {
                if name.starts_with('/') {
                    directories.push(tokio::fs::canonicalize(name).await.map_err(EngineError::io("read", name))?);
                    continue;
                }
                let held = self.inner.hold_for_backup(name)?;
                self.inner.mount_volume(&held.volume, held.holder).await?;
                directories.push(held.data());
                mounted.push(held);
            }
            read(directories).await
        };
        let outcome = Box::pin(reading).await;
        for held in mounted {
            self.inner.unmount_volume(&held.volume, held.holder).await;
        }
        outcome
    }

    /// Runs `read` while the containers that mount `names` are paused. Fails if one of their `directories` changes meanwhile.
    pub async fn while_paused(
        &self,
        names: &[String],
        directories: Vec<PathBuf>,
        read: impl Future<Output = Result<(), Failure>>,
    ) -> Result<(), Failure> {
        let reading = async {
            let mut stamps = Vec::new();
            for directory in directories.clone() {
                stamps.push(blocking(move || sync(&directory).and_then(|()| Stamp::take(&directory))).await?);
            }
            // A change is the more useful error: it can also make the reading fail.
            let outcome = read.await;
            for ((volume, directory), stamp) in names.iter().cloned().zip(directories.clone()).zip(stamps) {
                if let Some(latest) = blocking(move || stamp.change(&directory)).await? {
                    return Err(EngineError::VolumeChangedWhileRead { volume, latest }
                        .failure()
                        .hint("stop the process that writes to it"));
                }
            }
            outcome
        };
        // So that little is left to sync during the pause.
        for directory in directories.clone() {
            blocking(move || sync(&directory)).await?;
        }
        let mut users = self.records();
        users.retain(|record| record.mounts.iter().any(|point| names.iter().any(|name| reaches(point, name))));
        let calmed = self.inner.calm(Vec::from_iter(users.iter().map(|record| record.id))).await?;
        let outcome = timeout(BACKUP_PAUSE, Box::pin(reading)).await;
        self.inner.wake(calmed).await;
        let late = format!("reading it needs a pause of more than {} s", BACKUP_PAUSE.as_secs());
        let remedy = "keep the data in a volume with `x-rcon: {size: SIZE}`, which is backed up from a snapshot";
        outcome.unwrap_or_else(|_| Err(Failure::new(FailureKind::FailedPrecondition, late).hint(remedy)))
    }
}

/// A write through a mapping changes a file's times only if the page is clean. A disk that fails writes must still be read. Blocks.
fn sync(directory: &Path) -> Result<(), EngineError> {
    File::open(directory).map(|root| _ = rustix::fs::syncfs(root)).map_err(EngineError::io("open", directory))
}

/// Whether a mount shows files of a volume or a directory. A read-only bind of a parent, as monitors have of `/`, does not count.
fn reaches(point: &MountPoint, name: &str) -> bool {
    match &point.source {
        MountPointSource::Volume { name: mounted, .. } => mounted.as_str() == name,
        MountPointSource::Bind(bind) => {
            Path::new(&bind.source).starts_with(name) || (!point.read_only && Path::new(name).starts_with(&bind.source))
        }
        MountPointSource::Tmpfs(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bind_reaches_a_directory_from_inside_or_as_a_writable_parent() {
        for (source, read_only, expected) in
            [("/srv/db", true, true), ("/srv/db/wal", false, true), ("/srv", false, true), ("/", true, false), ("/srv/db2", false, false)]
        {
            let point = serde_json::json!({"target": "/data", "read_only": read_only, "source": {"bind": {"source": source}}});
            let point: MountPoint = serde_json::from_value(point).unwrap();
            assert_eq!((reaches(&point, "/srv/db"), reaches(&point, "srv")), (expected, false), "{source}");
        }
    }
}
