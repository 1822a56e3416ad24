//! Refuses to start while a file system with the daemon's data is not mounted. The daemon would come up empty, or with old files that the
//! mount usually hides.
//!
//! A record outside that file system names its mount point. The directory has a marker file, so data that was moved to another file
//! system on purpose is recognised. After a refusal only the original marker counts: systemd keeps starting the daemon, which must not open
//! a backup that is still being restored.

mod record;
mod watch;

use std::{
    collections::BTreeSet,
    fs,
    os::unix::{ffi::OsStrExt, fs::MetadataExt},
    path::{Path, PathBuf},
};

use anyhow::Context;
use rcon_disk::{ignore_missing, mounts};
use rcon_image::Digest;
use rcon_types::{Failure, FailureKind};

use record::{MARKER, Marker, Record};

/// Has a record for each directory on a separate file system, named by the hash of its configured path.
const RECORDS: &str = "/var/lib/rcond-mounts";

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
        let mount_points = mounts::read().context("could not list the mounts")?.into_iter().map(|mount| mount.point).collect();
        let directory: PathBuf = directory.components().collect();
        let record = Path::new(RECORDS).join(Digest::of(directory.as_os_str().as_bytes()).short());
        Ok(Self { directory, base: resolve(base), record, mount_points })
    }

    /// Goes on after a failure, so that each missing file system is recorded.
    pub fn check_all(mounts: &[Self]) -> anyhow::Result<()> {
        let outcomes: Vec<anyhow::Result<()>> = mounts.iter().map(Self::check).collect();
        outcomes.into_iter().collect()
    }

    /// Writes nothing to the directory, because some file systems cannot be mounted on one that has files.
    fn check(&self) -> anyhow::Result<()> {
        let Some(record) = Record::read(&self.record)? else { return self.check_without_record() };
        let is_accepted = |found: Marker| found == record.marker || (found.id == record.marker.id && !record.was_missing);
        if Marker::read(&self.directory)?.is_some_and(is_accepted) {
            return Ok(());
        }
        let (directory, point) = (self.directory.display(), &record.mount_point);
        let (problem, remedy) = if !self.has_separate_file_system(point) {
            ("which is not mounted", "mount it, or import its ZFS pool")
        } else if !resolve(&self.directory).starts_with(point) {
            ("but its path no longer leads there", "restore the symbolic link")
        } else if record.was_missing {
            ("which now has other or restored files", "mount the original")
        } else {
            tracing::warn!(%directory, "the directory was emptied or replaced since the last start");
            return Ok(());
        };
        let message = format!("`{directory}` belongs on a file system at `{}`, {problem}", point.display());
        Record::mark_missing(&self.record);
        Err(self.refusal(message, remedy))
    }

    /// Even a damaged record shows that the directory had a marker. One that is newer than the record comes from a restore.
    fn check_without_record(&self) -> anyhow::Result<()> {
        if let Ok(written) = fs::metadata(&self.record).and_then(|record| record.modified())
            && Marker::read(&self.directory)?.is_none_or(|marker| marker.is_newer_than(written))
        {
            let message = format!("`{}` belongs on a separate file system, which seems not to be mounted", self.directory.display());
            return Err(self.refusal(message, "mount it"));
        }
        Ok(())
    }

    fn refusal(&self, message: String, remedy: &str) -> anyhow::Error {
        let record = self.record.display();
        let hint = format!("{remedy}; if that file system is lost or replaced, finish restoring any backup, and then run `rm {record}`");
        Failure::new(FailureKind::FailedPrecondition, message).hint(hint).into()
    }

    pub fn exists(&self) -> bool {
        self.directory.exists()
    }

    /// From now on, the process exits if a mount replaces the directory, which must exist.
    pub fn watch(&self, all: &[Self]) -> anyhow::Result<()> {
        // One mount can replace both directories, and either watcher may be first.
        let records: Vec<PathBuf> = all.iter().map(|mount| mount.record.clone()).collect();
        watch::exit_if_replaced(&self.directory, move || records.iter().for_each(|record| Record::mark_missing(record)))
            .with_context(|| format!("could not watch `{}`", self.directory.display()))
    }

    /// Brings the record up to date. The caller must hold the data directory's lock.
    pub fn update(&self) -> anyhow::Result<()> {
        let directory = resolve(&self.directory);
        let point = directory.ancestors().find(|path| self.has_separate_file_system(path)).filter(|point| !self.base.starts_with(point));
        // Otherwise an interruption below could cause a false refusal.
        match Record::read(&self.record)?.filter(|old| Some(old.mount_point.as_path()) == point) {
            Some(old) if old.was_missing => Record { was_missing: false, ..old }.write(&self.record)?,
            None if self.record.exists() => {
                fs::remove_file(&self.record).with_context(|| format!("could not remove `{}`", self.record.display()))?;
            }
            _ => {}
        }
        let Some(point) = point else { return Ok(ignore_missing(fs::remove_file(self.directory.join(MARKER)))?) };
        fs::create_dir_all(RECORDS).with_context(|| format!("could not create `{RECORDS}`"))?;
        Record { mount_point: point.to_owned(), marker: Marker::renew(&self.directory)?, was_missing: false }.write(&self.record)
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
