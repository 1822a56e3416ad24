//! The persistent directories of builds on disk: `ID/fs`, and `ID/record.json` while all of `fs` is known to be synced.
//!
//! The record is removed durably before a build may write, and written again after a `syncfs`. A directory without one is discarded at the
//! next start, as package managers and compilers trust the files that they find in their caches.

use std::{
    fs::{self, DirBuilder, File, Permissions},
    io,
    os::unix::fs::{DirBuilderExt, PermissionsExt},
    path::{Path, PathBuf},
    sync::Mutex,
};

use rcon_build::cache::{Directory, DirectoryTable, Grant};
use rcon_disk::{ignore_missing, sync_directory};
use rcon_engine::{directory_bytes, remove_directory};
use rcon_proto::v1;
use rcon_types::{Failure, MutexExt};
use tokio::sync::Notify;

use crate::build::file_error;

const RECORD: &str = "record.json";

/// The directories and their users. Methods that touch files block.
pub struct Directories {
    root: PathBuf,
    pub table: Mutex<DirectoryTable>,
    /// Wakes the steps that wait for a directory.
    pub changed: Notify,
}

impl Directories {
    pub fn load(root: PathBuf) -> Self {
        let mut table = DirectoryTable::default();
        for id in ids(&root).into_iter().filter(|id| root.join(id).join("fs").is_dir()) {
            if let Some(directory) = fs::read(root.join(&id).join(RECORD)).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()) {
                table.restore(id, directory);
            }
        }
        Self { root, table: Mutex::new(table), changed: Notify::new() }
    }

    pub fn path(&self, id: &str) -> PathBuf {
        self.root.join(id).join("fs")
    }

    /// Changes the table in a way that may let a waiting step continue.
    pub fn update(&self, change: impl FnOnce(&mut DirectoryTable)) {
        change(&mut self.table.locked());
        self.changed.notify_waiters();
    }

    /// Prepares a granted directory for writes.
    pub fn prepare(&self, grant: &Grant) -> Result<(), Failure> {
        let path = self.path(&grant.id);
        if !grant.is_new {
            return self.remove_record(&grant.id).map_err(file_error("open", &path));
        }
        // The parents are private: steps leave setuid files of any owner.
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&path);
        created.and_then(|()| fs::set_permissions(&path, Permissions::from_mode(0o755))).map_err(file_error("create", &path))
    }

    /// Syncs the directories that builds have finished with, and writes their records.
    pub fn flush(&self) -> Result<(), Failure> {
        let dirty = self.table.locked().to_flush();
        if dirty.is_empty() {
            return Ok(());
        }
        File::open(&self.root).and_then(|root| Ok(rustix::fs::syncfs(root)?)).map_err(file_error("sync", &self.root))?;
        for (id, directory) in dirty {
            let directory = Directory { size_bytes: directory_bytes(&self.path(&id)), ..directory };
            let (home, text) = (self.root.join(&id), serde_json::json!(directory).to_string());
            let path = home.join(RECORD);
            // Written under the lock, so that the next lease finds the record and removes it.
            let mut table = self.table.locked();
            if table.set_flushed(&id, &directory) {
                let file = fs::write(&path, text).and_then(|()| File::open(&path));
                drop(table);
                file.and_then(|file| file.sync_all()).and_then(|()| sync_directory(&home)).map_err(file_error("write", &path))?;
            }
        }
        Ok(())
    }

    /// Removes the directories that were discarded, or found without a record.
    pub fn remove_discarded(&self) -> Result<(), Failure> {
        self.table.locked().forget_discarded();
        let mut outcome = Ok(());
        for id in ids(&self.root).into_iter().filter(|id| !self.table.locked().contains(id)) {
            let home = self.root.join(&id);
            outcome = outcome.and(self.remove_record(&id).and_then(|()| remove_directory(&home)).map_err(file_error("remove", &home)));
        }
        outcome
    }

    /// Removes the parent of all directories if it is empty. No build may run.
    pub fn remove_empty_root(&self) {
        let _ = fs::remove_dir(&self.root);
    }

    pub fn records(&self) -> Vec<v1::BuildCacheRecord> {
        let listed = self.table.locked().list();
        let record = |(id, directory, is_measured): (String, Directory, bool)| v1::BuildCacheRecord {
            size_bytes: if is_measured { directory.size_bytes } else { directory_bytes(&self.path(&id)) },
            id,
            kind: directory.kind.name().to_owned(),
            description: directory.description,
            created_ms: directory.created_ms,
            last_used_ms: directory.last_used_ms,
            ..Default::default()
        };
        listed.into_iter().map(record).collect()
    }

    /// Syncs also if the record is gone: another step may be between these two calls.
    fn remove_record(&self, id: &str) -> io::Result<()> {
        let home = self.root.join(id);
        ignore_missing(fs::remove_file(home.join(RECORD)))?;
        sync_directory(&home)
    }
}

fn ids(root: &Path) -> Vec<String> {
    let entries = fs::read_dir(root).into_iter().flatten().flatten().filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    entries.filter_map(|entry| entry.file_name().into_string().ok()).collect()
}
