//! `disk-reserve/` in the data directory: spare files that hold blocks and inodes.
//!
//! All state is in the directory, and every use holds its `flock`, so the daemon's threads and helper processes share one reserve.

use std::{
    fs::{self, DirBuilder, File, Permissions},
    io,
    os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt, PermissionsExt},
    path::{Path, PathBuf},
};

use rustix::{
    fs::{CWD, RenameFlags, renameat_with, statvfs},
    io::Errno,
};

use crate::{allocated_bytes, available_bytes, is_full, preallocate};

const DIRECTORY: &str = "disk-reserve";
/// The file that [`create_empty`] links to.
const EMPTY: &str = "empty";
/// The number of spare files.
pub(crate) const SPARES: usize = 32;
/// The smallest and the largest size of a spare file in bytes.
const SPARE_BYTES: (u64, u64) = (16 << 10, 256 << 10);
/// Within those sizes, the reserve is the disk divided by this.
const DISK_DIVISOR: u64 = 50;
/// How many spare files are released before each further attempt of [`Reserve::retry`].
const RELEASES: [usize; 4] = [1, 1, 2, 4];
/// How many directories above a file the reserve may be.
const DEPTH: usize = 3;

/// How much of the reserve a write may use up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Priority {
    /// Half of it: the write keeps the daemon's files current, and may recur without anybody asking.
    Background,
    /// All of it: the daemon cannot start or free space without the write.
    Essential,
}

/// The reserve of a data directory. All methods block.
#[derive(Debug, Clone)]
pub struct Reserve {
    directory: PathBuf,
}

struct Spare {
    path: PathBuf,
    bytes: u64,
    /// It is the previous version of a replaced file.
    is_recycled: bool,
}

/// Given the outcome of replacing `path` with `bytes` in the usual way, does it with a spare file if the disk was full. The replacement is
/// atomic and durable, and has mode 0600. The previous version becomes a spare file, so a file can be replaced any number of times.
///
/// # Errors
/// The original error, unless the disk was full and the reserve of a directory above `path` could help.
pub fn replace_if_full(outcome: io::Result<()>, path: &Path, bytes: &[u8], priority: Priority) -> io::Result<()> {
    match outcome {
        Err(error) if is_full(&error) => match Reserve::above(path) {
            Some(reserve) => reserve.replace(path, bytes, priority),
            None => Err(error),
        },
        other => other,
    }
}

/// Creates an empty file whose only purpose is its name. On a full disk it is a hard link, which needs no inode.
///
/// # Errors
/// When it cannot be created, even with the reserve of a directory above `path`.
pub fn create_empty(path: &Path) -> io::Result<()> {
    match File::create(path) {
        Err(error) if is_full(&error) => {
            let reserve = Reserve::above(path).filter(|reserve| reserve.directory.join(EMPTY).exists()).ok_or(error)?;
            reserve.retry(Priority::Essential, |error| is_full(error), || fs::hard_link(reserve.directory.join(EMPTY), path))
        }
        other => other.map(drop),
    }
}

impl Reserve {
    /// The reserve of a data directory. It is empty until [`Reserve::replenish`] finds room.
    #[must_use]
    pub fn of(data_dir: &Path) -> Self {
        Self { directory: data_dir.join(DIRECTORY) }
    }

    /// The reserve of the data directory that contains `path`, if it has one.
    fn above(path: &Path) -> Option<Self> {
        let owner = rustix::process::geteuid().as_raw();
        let is_ours = |reserve: &Self| fs::symlink_metadata(&reserve.directory).is_ok_and(|found| found.is_dir() && found.uid() == owner);
        path.ancestors().skip(1).take(DEPTH).map(Self::of).find(is_ours)
    }

    /// Creates the missing spare files, as long as the disk keeps as much free as the whole reserve takes.
    ///
    /// # Errors
    /// When the file system refuses. A lack of space is not an error.
    pub fn replenish(&self) -> io::Result<()> {
        match self.create_spares() {
            Err(error) if is_full(&error) => Ok(()),
            other => other,
        }
    }

    fn create_spares(&self) -> io::Result<()> {
        match DirBuilder::new().mode(0o700).create(&self.directory) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            _ => {}
        }
        let directory = self.lock()?;
        let create = |path: &Path| File::options().write(true).create(true).truncate(false).mode(0o600).open(path);
        create(&self.directory.join(EMPTY))?;
        let disk = statvfs(&self.directory)?;
        let bytes = (disk.f_blocks.saturating_mul(disk.f_frsize) / DISK_DIVISOR / SPARES as u64).clamp(SPARE_BYTES.0, SPARE_BYTES.1);
        let is_unused = |path: &Path| fs::metadata(path).is_ok_and(|found| found.len() == 0 && allocated_bytes(&found) >= bytes);
        let mut created = false;
        for path in self.paths().filter(|path| !is_unused(path)) {
            if available_bytes(&self.directory)? < bytes * (SPARES as u64 + 1) {
                break;
            }
            // Not reused: the previous version of a file may have other links, and its contents should not linger.
            drop(fs::remove_file(&path));
            preallocate(&create(&path)?, bytes).inspect_err(|_| drop(fs::remove_file(&path)))?;
            created = true;
        }
        if created { directory.sync_all() } else { Ok(()) }
    }

    /// Runs `attempt`, and while it fails with an error that `is_full` accepts, releases spare files and runs it again. Another process may
    /// take the space first, so the attempts are limited.
    ///
    /// # Errors
    /// The error of the last attempt.
    pub fn retry<T, E>(&self, priority: Priority, is_full: impl Fn(&E) -> bool, mut attempt: impl FnMut() -> Result<T, E>) -> Result<T, E> {
        let mut outcome = attempt();
        for count in RELEASES {
            if !outcome.as_ref().is_err_and(&is_full) || !self.lock().is_ok_and(|locked| self.release(&locked, count, priority, None)) {
                break;
            }
            outcome = attempt();
        }
        outcome
    }

    /// Deletes up to `count` spare files, largest first, but not `keep`. Returns whether it deleted any.
    fn release(&self, locked: &File, count: usize, priority: Priority, keep: Option<&Path>) -> bool {
        let spares = self.spares(priority);
        let candidates = spares.iter().rev().filter(|spare| Some(spare.path.as_path()) != keep);
        let released = candidates.take(count).filter(|spare| fs::remove_file(&spare.path).is_ok()).count();
        if released > 0 {
            // Journaling file systems reuse blocks only once their release is committed.
            drop(locked.sync_all());
            tracing::warn!(path = %self.directory.display(), files = released, "the disk is full; released reserved disk space");
        }
        released > 0
    }

    fn replace(&self, path: &Path, bytes: &[u8], priority: Priority) -> io::Result<()> {
        let directory = self.lock()?;
        // A process may have died after a swap. Until that is on disk, a power loss makes the spare file the current version again.
        directory.sync_all()?;
        let spares = self.spares(priority);
        let spare = spares.iter().find(|spare| spare.bytes >= bytes.len() as u64).or(spares.last()).ok_or(Errno::NOSPC)?;
        let swap = || {
            let file = File::options().write(true).open(&spare.path)?;
            file.set_permissions(Permissions::from_mode(0o600))?;
            file.write_all_at(bytes, 0)?;
            if file.metadata()?.len() > bytes.len() as u64 {
                file.set_len(bytes.len() as u64)?;
            }
            file.sync_all()?;
            match renameat_with(CWD, &spare.path, CWD, path, RenameFlags::EXCHANGE) {
                // There is no previous version, or the file system cannot swap.
                Err(Errno::NOENT | Errno::INVAL) => fs::rename(&spare.path, path),
                other => Ok(other?),
            }
        };
        let mut outcome = swap();
        for count in RELEASES {
            if !outcome.as_ref().is_err_and(|error| is_full(error)) || !self.release(&directory, count, priority, Some(&spare.path)) {
                break;
            }
            outcome = swap();
        }
        outcome?;
        File::open(path.parent().unwrap_or(path))?.sync_all()?;
        directory.sync_all()
    }

    /// The spare files that a write may use, smallest first.
    fn spares(&self, priority: Priority) -> Vec<Spare> {
        let describe = |path: PathBuf| {
            // Writing to a file with other links would change those too.
            let found = fs::symlink_metadata(&path).ok().filter(|found| found.is_file() && found.nlink() == 1)?;
            Some(Spare { path, bytes: allocated_bytes(&found), is_recycled: found.len() > 0 })
        };
        let (mut spares, unused): (Vec<_>, Vec<_>) = self.paths().filter_map(describe).partition(|spare| spare.is_recycled);
        let withheld = if priority == Priority::Background { SPARES / 2 } else { 0 };
        spares.extend(unused.into_iter().skip(withheld));
        spares.sort_by_key(|spare| spare.bytes);
        spares
    }

    fn paths(&self) -> impl Iterator<Item = PathBuf> {
        (0..SPARES).map(|number| self.directory.join(number.to_string()))
    }

    /// Opens the directory and locks it until the file is closed.
    fn lock(&self) -> io::Result<File> {
        let directory = File::open(&self.directory)?;
        directory.lock()?;
        Ok(directory)
    }
}
