//! The automatic backups that this node stores. It cannot read them, and keeps them when it leaves the cluster.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use rcon_backup::BackupName;
use rcon_disk::Replace;
use rcon_proto::Bytes;
use rcon_session::file;
use rcon_types::{Failure, FailureKind};
use tokio::sync::Mutex;

use crate::limits;

/// The directory `backups`. Files with other names than those of backups are left alone.
#[derive(Clone)]
pub struct Backups(Arc<Mutex<PathBuf>>);

impl Backups {
    /// The backups in the directory `backups` of `data_dir`.
    pub fn new(data_dir: &Path) -> Self {
        Self(Arc::new(Mutex::new(data_dir.join("backups"))))
    }

    /// The oldest first.
    pub async fn list(&self) -> Result<Vec<BackupName>, Failure> {
        self.in_directory("list the backups", names).await
    }

    /// The contents of a backup's file.
    pub async fn read(&self, name: BackupName) -> Result<Bytes, Failure> {
        self.in_directory("read the backup", move |directory| fs::read(directory.join(name.to_string())).map(Bytes::from)).await
    }

    /// Expired backups are deleted first, so that their history gives way on a full disk. The newest of the others always stays.
    pub async fn store(&self, name: BackupName, contents: Bytes) -> Result<(), Failure> {
        let store = move |directory: &Path| {
            file::make_directory(directory)?;
            let with_size = |name: BackupName| fs::symlink_metadata(directory.join(name.to_string())).map(|file| (name, file.len()));
            let stored = names(directory)?.into_iter().map(with_size).collect::<io::Result<_>>()?;
            let history_bytes = limits::BACKUP_HISTORY_BYTES.min(rcon_disk::available_bytes(directory)? / 4);
            rcon_backup::expired(stored, &name, history_bytes).iter().try_for_each(|old| file::remove(&directory.join(old.to_string())))?;
            if rcon_disk::available_bytes(directory)? < contents.len() as u64 + limits::BACKUP_HEADROOM_BYTES {
                return Err(io::Error::other("the disk is almost full"));
            }
            Replace::file(&directory.join(name.to_string())).temporary(directory.join(".new")).write(&contents)?;
            Ok(())
        };
        self.in_directory("store the backup", store).await
    }

    async fn in_directory<T: Send + 'static>(
        &self,
        action: &str,
        work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Failure> {
        let directory = self.0.clone().lock_owned().await;
        let context = format!("could not {action} in `{}`", directory.display());
        let done =
            rcon_spawn::blocking(move || work(&directory)).await.map_err(|error| Failure::from_error(FailureKind::Internal, &error))?;
        done.map_err(|error| Failure::from_error(FailureKind::FailedPrecondition, &error).during(context))
    }
}

fn names(directory: &Path) -> io::Result<Vec<BackupName>> {
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        entries => entries?.collect::<io::Result<Vec<_>>>()?,
    };
    let mut names: Vec<BackupName> = entries.iter().filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect();
    names.sort();
    Ok(names)
}
