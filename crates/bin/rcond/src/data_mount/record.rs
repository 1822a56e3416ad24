//! What the daemon remembers about a directory on a separate file system. It is stored as JSON.

use std::{
    fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use anyhow::Context;
use nix::sys::statvfs::statvfs;
use rcon_disk::{Replace, ignore_missing};
use serde::{Deserialize, Serialize};

/// No volume can have these names, and `mv *` takes them along. The daemon alternates between them, so the recorded marker stays until
/// the record names the next one. A rename could not do that, because it changes the ctime.
const MARKERS: [&str; 2] = ["@mount-record", "@mount-record.2"];

#[derive(Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) mount_point: PathBuf,
    /// The directory at the mount point, which identifies the file system.
    pub(super) root: Marker,
    pub(super) marker: Marker,
}

impl Record {
    /// A damaged record reads as none.
    pub(super) fn read(path: &Path) -> anyhow::Result<Option<Self>> {
        let parsed = read(path)?.map(|bytes| serde_json::from_slice(&bytes)).transpose();
        Ok(parsed.inspect_err(|error| tracing::warn!(path = %path.display(), %error, "a mount record is damaged")).unwrap_or(None))
    }

    pub(super) fn write(&self, path: &Path) -> anyhow::Result<()> {
        let records = path.with_file_name("");
        fs::create_dir_all(&records).with_context(|| format!("could not create `{}`", records.display()))?;
        write(path, &serde_json::to_vec(self)?)
    }
}

/// The content of a record's file, or its absence.
#[derive(PartialEq, Eq)]
pub struct SavedRecord {
    path: PathBuf,
    bytes: Option<Vec<u8>>,
}

impl SavedRecord {
    pub(super) fn of(path: &Path) -> anyhow::Result<Self> {
        Ok(Self { path: path.to_owned(), bytes: read(path)? })
    }

    pub fn restore(&self) {
        if let Err(error) = self.bytes.as_ref().map_or_else(|| remove(&self.path), |bytes| write(&self.path, bytes)) {
            tracing::warn!(error = format!("{error:#}"), "could not restore the previous mount record");
        }
    }
}

/// Set if the file system has been found missing or replaced since it last passed the check.
///
/// It is a hard link to the record, so setting it is one system call, which writes no data.
#[derive(Clone)]
pub(super) struct MissingFlag {
    record: PathBuf,
    link: PathBuf,
}

impl MissingFlag {
    pub(super) fn of(record: &Path) -> Self {
        Self { record: record.to_owned(), link: record.with_extension("missing") }
    }

    pub(super) fn is_set(&self) -> bool {
        self.link.exists()
    }

    /// Does nothing if there is no record.
    pub(super) fn set(&self) {
        if let Err(error) = ignore_missing(fs::hard_link(&self.record, &self.link))
            && error.kind() != io::ErrorKind::AlreadyExists
        {
            tracing::warn!(%error, "could not record the missing disk; stop rcond before you restore a backup");
        }
    }

    pub(super) fn clear(&self) -> anyhow::Result<()> {
        remove(&self.link)
    }
}

/// A marker file in the directory. A directory itself stands in for one that is not written yet, and identifies a file system.
#[derive(PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Marker {
    /// A file's content, which is random and changes at each start. For a directory, the id of its file system.
    pub(super) id: String,
    /// The birth time, or the ctime on a file system without one. `cp`, `tar` and `rsync` cannot preserve either.
    created: Duration,
}

impl Marker {
    /// No copy of the directory matches this. Without a birth time the original does not either once its entries change.
    /// That can only cause a refusal.
    pub(super) fn of_directory(directory: &Path) -> anyhow::Result<Self> {
        let file_system = statvfs(directory).with_context(|| format!("could not read `{}`", directory.display()))?;
        Self::of(directory, format!("file system {:x}", file_system.filesystem_id()))
    }

    pub(super) fn read_all(directory: &Path) -> anyhow::Result<Vec<Self>> {
        MARKERS.iter().filter_map(|name| Self::read(&directory.join(name)).transpose()).collect()
    }

    /// Writes a new marker, without replacing the `recorded` one.
    pub(super) fn create(directory: &Path, recorded: &Self) -> anyhow::Result<Self> {
        let [first, second] = MARKERS.map(|name| directory.join(name));
        let is_first_recorded = Self::read(&first)?.is_some_and(|found| found.id == recorded.id);
        let path = if is_first_recorded { second } else { first };
        let id = format!("{:016x}", getrandom::u64().map_err(anyhow::Error::msg)?);
        write(&path, id.as_bytes())?;
        Self::of(&path, id)
    }

    pub(super) fn remove_all(directory: &Path) -> anyhow::Result<()> {
        MARKERS.iter().try_for_each(|name| remove(&directory.join(name)))
    }

    pub(super) fn is_newer_than(&self, time: SystemTime) -> bool {
        self.created > time.duration_since(UNIX_EPOCH).unwrap_or_default()
    }

    fn read(path: &Path) -> anyhow::Result<Option<Self>> {
        read(path)?.map(|id| Self::of(path, String::from_utf8_lossy(&id).into_owned())).transpose()
    }

    fn of(path: &Path, id: String) -> anyhow::Result<Self> {
        let metadata = fs::metadata(path).with_context(|| format!("could not read `{}`", path.display()))?;
        let born = metadata.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        let changed = Duration::from_secs(metadata.ctime().unsigned_abs()) + Duration::from_nanos(metadata.ctime_nsec().unsigned_abs());
        Ok(Self { id, created: born.unwrap_or(changed) })
    }
}

/// Looks first, because a read-only file system refuses to remove even a file that does not exist.
pub(super) fn remove(path: &Path) -> anyhow::Result<()> {
    if path.exists() { fs::remove_file(path).with_context(|| format!("could not remove `{}`", path.display())) } else { Ok(()) }
}

fn read(path: &Path) -> anyhow::Result<Option<Vec<u8>>> {
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some).with_context(|| format!("could not read `{}`", path.display())),
    }
}

fn write(path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    Replace::file(path).write(bytes).with_context(|| format!("could not write `{}`", path.display()))
}
