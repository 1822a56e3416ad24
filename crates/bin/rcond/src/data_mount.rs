//! Refuses to start while a file system with the daemon's data is not mounted. The daemon would come up empty, or with old files that the
//! mount usually hides.
//!
//! A record outside that file system names its mount point. The directory has a copy of the record, so data that was moved to another file
//! system on purpose is recognised. The format is a random ID that changes at each start, a newline and the mount point.

mod watch;

use std::{
    collections::BTreeSet,
    fs, io,
    os::unix::{ffi::OsStrExt, fs::MetadataExt},
    path::{Path, PathBuf},
};

use anyhow::Context;
use rcon_disk::{Replace, ignore_missing};
use rcon_image::Digest;
use rcon_types::{Failure, FailureKind};

use crate::mount_table;
pub use watch::exit_if_replaced;

/// Has a record for each directory on a separate file system, named by the hash of its configured path.
const RECORDS: &str = "/var/lib/rcond-mounts";
/// The copy's name. No volume can have it, and `mv *` takes it along.
const COPY: &str = "@mount-record";

/// A directory with data, its record, and the current mounts.
pub struct DataMount {
    directory: PathBuf,
    /// The mounts above this path need no record: they are there whenever the record is checked.
    base: PathBuf,
    record: PathBuf,
    mount_points: BTreeSet<PathBuf>,
}

impl DataMount {
    /// The directories that people put on a separate disk, in the order in which to check them.
    pub fn all(data_dir: &Path) -> anyhow::Result<[Self; 2]> {
        Ok([Self::of(data_dir, Path::new(RECORDS))?, Self::of(&data_dir.join("volumes"), data_dir)?])
    }

    fn of(directory: &Path, base: &Path) -> anyhow::Result<Self> {
        // This triggers an automount.
        let _ = fs::read_dir(directory);
        let mount_points = mount_table::parse(&mount_table::read()?).into_iter().map(|(_, point)| point).collect();
        let directory: PathBuf = directory.components().collect();
        let record = Path::new(RECORDS).join(Digest::of(directory.as_os_str().as_bytes()).short());
        Ok(Self { directory, base: resolve(base), record, mount_points })
    }

    /// Writes nothing, because some file systems cannot be mounted on a directory that has files.
    pub fn check(&self) -> anyhow::Result<()> {
        let record = read(&self.record)?;
        let Some(point) = mount_point_in(&record) else { return Ok(()) };
        if read(&self.directory.join(COPY))? == record {
            return Ok(());
        }
        let (directory, record) = (self.directory.display(), self.record.display());
        let (problem, remedy) = if !self.has_separate_file_system(point) {
            ("which is not mounted", "mount it, or import its ZFS pool")
        } else if !resolve(&self.directory).starts_with(point) {
            ("but its path no longer leads there", "restore the symbolic link")
        } else {
            tracing::warn!(%directory, "the directory was emptied or replaced since the last start");
            return Ok(());
        };
        let message = format!("`{directory}` belongs on a file system at `{}`, {problem}", point.display());
        let hint = format!("{remedy}; to go on without that data, stop rcond, restore any backup, and run `rm {record}`");
        Err(Failure::new(FailureKind::FailedPrecondition, message).hint(hint).into())
    }

    /// Brings the record up to date. The caller must hold the data directory's lock.
    pub fn update(&self) -> anyhow::Result<()> {
        let directory = resolve(&self.directory);
        let point = directory.ancestors().find(|path| self.has_separate_file_system(path)).filter(|point| !self.base.starts_with(point));
        // Otherwise an interruption below could cause a false refusal.
        if mount_point_in(&read(&self.record)?).is_some_and(|old| Some(old) != point) {
            fs::remove_file(&self.record).with_context(|| format!("could not remove `{}`", self.record.display()))?;
        }
        let copy = self.directory.join(COPY);
        let Some(point) = point else { return Ok(ignore_missing(fs::remove_file(copy))?) };
        let record = format!("{:016x}\n{}", getrandom::u64().map_err(anyhow::Error::msg)?, point.display());
        fs::create_dir_all(RECORDS).with_context(|| format!("could not create `{RECORDS}`"))?;
        [&copy, &self.record].into_iter().try_for_each(|path| {
            Replace::file(path).write(record.as_bytes()).with_context(|| format!("could not write `{}`", path.display()))
        })
    }

    /// A mount is not enough: a bind mount from a missing disk shows an empty directory of a file system further up.
    fn has_separate_file_system(&self, path: &Path) -> bool {
        let device = |path: &Path| fs::metadata(path).ok().map(|found| found.dev());
        self.mount_points.contains(path) && device(path).is_some_and(|own| path.ancestors().skip(1).all(|above| device(above) != Some(own)))
    }
}

/// The canonical path of the nearest ancestor that exists.
fn resolve(path: &Path) -> PathBuf {
    path.ancestors().find_map(|path| path.canonicalize().ok()).unwrap_or_default()
}

/// A missing file reads as empty.
fn read(path: &Path) -> anyhow::Result<String> {
    match fs::read(path) {
        Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
        Err(error) => Err(error).with_context(|| format!("could not read `{}`", path.display())),
    }
}

fn mount_point_in(record: &str) -> Option<&Path> {
    record.split_once('\n').map(|(_, point)| Path::new(point))
}
