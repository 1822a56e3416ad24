//! What the disk has left, and the ballast that is given up when it has nothing.

use std::{
    fs::{self, File, OpenOptions},
    io,
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    sync::{
        Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use nix::fcntl::{FallocateFlags, fallocate};
use rcon_disk::Replace;
use rcon_types::MutexExt;

use crate::{DiskLimits, RaftError, admission::Purpose, log::last_chunk};

/// How old an observation of the free space may be.
const OBSERVED_FOR: Duration = Duration::from_millis(250);
/// The space that is preallocated beyond the end of the log is `ballast_bytes` divided by this.
const HEADROOM_DIVISOR: u64 = 4;

/// The file system of the Raft directory.
#[derive(Debug)]
pub(crate) struct Disk {
    directory: PathBuf,
    limits: DiskLimits,
    free: AtomicU64,
    observed: Mutex<Option<Instant>>,
    /// Whether a failure to reserve space was logged.
    has_warned: AtomicBool,
}

impl Disk {
    /// Lays the ballast where there is room for it.
    pub(crate) fn open(directory: &Path, limits: DiskLimits) -> Self {
        let disk = Self {
            directory: directory.to_owned(),
            limits,
            free: AtomicU64::new(u64::MAX),
            observed: Mutex::new(None),
            has_warned: false.into(),
        };
        disk.restore_ballast();
        disk
    }

    /// How much is left, in bytes, if that is too little to take more proposals.
    pub(crate) fn refuses(&self) -> Option<u64> {
        self.observe();
        let free = self.free.load(Ordering::Relaxed);
        (free < self.limits.refuse_below_bytes).then_some(free)
    }

    /// Whether a transaction is written even though [`Self::refuses`].
    pub(crate) fn admits(&self, purpose: Purpose) -> bool {
        match purpose {
            Purpose::Growth => false,
            Purpose::Maintenance => {
                let log = last_chunk(&self.directory).and_then(|path| fs::metadata(path).ok());
                let headroom = log.map_or(0, |log| rcon_disk::allocated_bytes(&log).saturating_sub(log.len()));
                headroom.saturating_add(self.free.load(Ordering::Relaxed)) > self.limits.ballast_bytes / HEADROOM_DIVISOR / 2
            }
            Purpose::Recovery => true,
        }
    }

    /// Preallocates space beyond the end of the log. Unlike space that is released, no other process can take it.
    pub(crate) fn reserve_headroom(&self) {
        let Some(path) = last_chunk(&self.directory) else { return };
        let headroom = self.limits.ballast_bytes / HEADROOM_DIVISOR;
        let reserved = OpenOptions::new().write(true).open(&path).and_then(|log| {
            // In steps, so that most calls allocate nothing.
            let end = log.metadata()?.len().next_multiple_of((headroom / 4).max(1));
            if headroom == 0 { Ok(()) } else { rcon_disk::preallocate(&log, end + headroom) }
        });
        if let Err(error) = reserved {
            tracing::debug!(path = %path.display(), %error, "could not preallocate the Raft log");
        }
    }

    /// Gives the ballast up, so that the log can be closed and opened again.
    pub(crate) fn drop_ballast(&self) {
        let path = self.ballast();
        match fs::remove_file(&path) {
            Ok(()) => {
                tracing::warn!(path = %path.display(), "released the reserved disk space, so that the Raft log can grow on a full disk")
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => tracing::error!(path = %path.display(), %error, "the disk is full and the reserved space cannot be released"),
        }
    }

    /// Lays the ballast again when there is room for it and for what proposals need.
    pub(crate) fn restore_ballast(&self) {
        self.reserve_headroom();
        let path = self.ballast();
        let size = self.limits.ballast_bytes;
        let laid = fs::metadata(&path).is_ok_and(|meta| meta.len() == size);
        if laid || size == 0 || free_bytes(&self.directory).is_none_or(|free| free < size + self.limits.refuse_below_bytes) {
            return;
        }
        let result =
            OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(&path).and_then(|file| allocate(&file, size));
        if let Err(error) = result {
            if !self.has_warned.swap(true, Ordering::Relaxed) {
                tracing::warn!(path = %path.display(), %error, "could not reserve disk space for the Raft log");
            }
            drop(fs::remove_file(&path));
        }
    }

    fn ballast(&self) -> PathBuf {
        self.directory.join("ballast")
    }

    fn observe(&self) {
        let Ok(mut observed) = self.observed.try_lock() else { return };
        if observed.is_some_and(|at| at.elapsed() < OBSERVED_FOR) {
            return;
        }
        *observed = Some(Instant::now());
        if let Some(free) = free_bytes(&self.directory) {
            self.free.store(free, Ordering::Relaxed);
            if free < self.limits.refuse_below_bytes {
                self.reserve_headroom();
            }
        }
    }

    /// Forgets the last observation, so that the next question looks again.
    pub(crate) fn look_again(&self) {
        *self.observed.locked() = None;
    }
}

fn allocate(file: &File, size: u64) -> io::Result<()> {
    let length = libc::off_t::try_from(size).map_err(io::Error::other)?;
    fallocate(file, FallocateFlags::empty(), 0, length).map_err(io::Error::from)?;
    file.sync_all()
}

fn free_bytes(directory: &Path) -> Option<u64> {
    rcon_disk::available_bytes(directory).ok()
}

/// Makes the entry of `path` in its directory durable.
pub(crate) fn sync_directory(path: &Path) -> Result<(), RaftError> {
    let parent = path.parent().unwrap_or(path);
    rcon_disk::sync_directory(parent).map_err(|source| RaftError::Io { what: "sync", path: parent.to_owned(), source })
}

/// Replaces a file as a whole: temporary file, fsync, rename, fsync of the directory.
pub(crate) fn replace_file(path: &Path, mut write: impl FnMut(&mut File) -> io::Result<()>) -> Result<(), RaftError> {
    Replace::file(path).write_with(&mut write).map_err(|source| RaftError::Io { what: "write", path: path.to_owned(), source })
}
