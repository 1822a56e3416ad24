//! Refuses to start while a file system with the daemon's data is not mounted. The daemon would come up empty, or with old files that the
//! mount usually hides.
//!
//! A record outside that file system names its mount point. The directory has a marker file, so data that was moved to another file
//! system on purpose is recognised. After a refusal only the original marker counts: systemd keeps starting the daemon, which must not open
//! a backup that is still being restored.

mod in_use;
mod record;
mod watch;

use std::{
    fs,
    os::unix::{ffi::OsStrExt, fs::MetadataExt},
    path::{Path, PathBuf},
    sync::Arc,
};

use anyhow::Context;
use rcon_disk::{mounts, sync_directory};
use rcon_image::Digest;
use rcon_types::{Failure, FailureKind};

pub use in_use::refuse_outdated_copy;
pub use record::SavedRecord;
use record::{Marker, MissingFlag, Record};
use watch::Watch;

/// Has a record for each directory on a separate file system, named by the hash of its configured path.
const RECORDS: &str = "/var/lib/rcond-mounts";

/// A directory with data, and its record.
pub struct DataMount {
    directory: PathBuf,
    /// The mounts above this path need no record: they are there whenever the record is checked.
    base: PathBuf,
    record: PathBuf,
    missing: MissingFlag,
    watch: Option<Arc<Watch>>,
}

impl DataMount {
    /// The directories that people put on a separate disk, in the order in which to check them.
    pub fn all(data_dir: &Path) -> [Self; 2] {
        [Self::of(data_dir, Path::new(RECORDS)), Self::of(&data_dir.join("volumes"), data_dir)]
    }

    fn of(directory: &Path, base: &Path) -> Self {
        // This triggers an automount.
        let _ = fs::read_dir(directory);
        let directory: PathBuf = directory.components().collect();
        let record = Path::new(RECORDS).join(Digest::of(directory.as_os_str().as_bytes()).short());
        Self { directory, base: resolve(base), missing: MissingFlag::of(&record), record, watch: None }
    }

    /// Goes on after a failure, so that each missing file system is recorded.
    pub fn check_all(mounts: &[Self]) -> anyhow::Result<()> {
        let outcomes: Vec<anyhow::Result<()>> = mounts.iter().map(Self::check).collect();
        outcomes.into_iter().collect::<anyhow::Result<()>>()?;
        mounts.iter().try_for_each(|mount| check_links(&mount.directory))
    }

    /// Writes nothing to the directory, because some file systems cannot be mounted on one that has files.
    fn check(&self) -> anyhow::Result<()> {
        let Some(record) = Record::read(&self.record)? else { return self.check_without_record() };
        let markers = Marker::read_all(&self.directory)?;
        let is_original = markers.contains(&record.marker) || Marker::of_directory(&self.directory).is_ok_and(|own| own == record.marker);
        let is_moved = !self.missing.is_set() && markers.iter().any(|found| found.id == record.marker.id);
        if is_original || is_moved {
            return Ok(());
        }
        let (directory, point) = (self.directory.display(), &record.mount_point);
        let (problem, remedy) = if nearest_separate_mount(point)? != Some(point) {
            ("which is not mounted", "mount it, or import its ZFS pool")
        } else if !resolve(&self.directory).starts_with(point) {
            ("but its path no longer leads there", "restore the symbolic link")
        } else if self.missing.is_set() || (!markers.is_empty() && !self.is_on_recorded_disk(&record)?) {
            ("which now has other or restored files", "mount the original")
        } else {
            tracing::warn!(%directory, "the directory was emptied or replaced since the last start; if that is a mistake, stop rcond and mount the right disk");
            return Ok(());
        };
        let message = format!("`{directory}` belongs on a file system at `{}`, {problem}", point.display());
        self.missing.set();
        // The refusal is the more useful error.
        let _ = sync_directory(Path::new(RECORDS));
        Err(self.refusal(message, remedy))
    }

    /// An unknown marker on that disk comes from a deliberate restore. On another disk it shows outdated data, or another host's.
    fn is_on_recorded_disk(&self, record: &Record) -> anyhow::Result<bool> {
        let root = nearest_separate_mount(&resolve(&self.directory))?.map(Marker::of_directory).transpose()?;
        Ok(root.as_ref() == Some(&record.root))
    }

    /// Even a damaged record shows that there was a separate file system. A marker that is newer than the record comes from a restore.
    fn check_without_record(&self) -> anyhow::Result<()> {
        if let Ok(written) = fs::metadata(&self.record).and_then(|record| record.modified())
            && Marker::read_all(&self.directory)?.iter().all(|marker| marker.is_newer_than(written))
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

    /// From now on, the process exits if a mount replaces one of the directories that exist. It exits at once if that has happened.
    pub fn watch_existing(mounts: &mut [Self]) -> anyhow::Result<()> {
        mounts.iter().flat_map(|mount| &mount.watch).for_each(|watch| watch.exit_if_replaced_else(|| ()));
        // One mount can replace both directories, and either watcher may be first.
        let flags: Vec<MissingFlag> = mounts.iter().map(|mount| mount.missing.clone()).collect();
        for mount in mounts.iter_mut().filter(|mount| mount.watch.is_none() && mount.directory.exists()) {
            let watch = Watch::start(&mount.directory, flags.clone());
            mount.watch = Some(watch.with_context(|| format!("could not watch `{}`", mount.directory.display()))?);
        }
        Ok(())
    }

    /// Records a new mount point before the data is used, so that its absence is detected even if this start never writes a marker.
    /// Writes nothing to the directory, and needs no lock. Returns the previous record if it was changed.
    pub fn record_before_use(&self) -> anyhow::Result<Option<SavedRecord>> {
        let Some(watch) = &self.watch else { return Ok(None) };
        // An empty directory has nothing to lose, and may be waiting for its mount.
        if fs::read_dir(watch.original_path())?.next().is_none() {
            return Ok(None);
        }
        let before = SavedRecord::of(&self.record)?;
        self.record_mount_point(watch)?;
        Ok((SavedRecord::of(&self.record)? != before).then_some(before))
    }

    /// Brings the record up to date. The caller must hold the data directory's lock.
    pub fn update(&self) -> anyhow::Result<()> {
        let watch = self.watch.as_ref().with_context(|| format!("`{}` does not exist", self.directory.display()))?;
        let original = watch.original_path();
        let Some(record) = self.record_mount_point(watch)? else { return self.forget(&original) };
        let marker = Marker::create(&original, &record.marker).with_context(|| format!("could not mark `{}`", self.directory.display()))?;
        Record { marker, ..record }.write(&self.record)
    }

    /// Returns the record, after replacing one that is absent, damaged or for another mount point. `None` if the directory needs none.
    fn record_mount_point(&self, watch: &Watch) -> anyhow::Result<Option<Record>> {
        let directory = resolve(&self.directory);
        let point = nearest_separate_mount(&directory)?.filter(|point| !self.base.starts_with(point));
        let root = point.map(Marker::of_directory).transpose()?;
        // After this check, `point` is known to belong to the watched directory.
        watch.exit_if_replaced_else(|| self.missing.clear())?;
        let Some((point, root)) = point.zip(root) else { return Ok(None) };
        if let Some(record) = Record::read(&self.record)?.filter(|record| record.mount_point == point) {
            return Ok(Some(Record { root, ..record }));
        }
        let record = Record { mount_point: point.to_owned(), root, marker: Marker::of_directory(&watch.original_path())? };
        record.write(&self.record)?;
        Ok(Some(record))
    }

    fn forget(&self, original: &Path) -> anyhow::Result<()> {
        if self.record.exists() {
            record::remove(&self.record)?;
            // A record without its marker would cause a false refusal after a power failure.
            sync_directory(Path::new(RECORDS)).with_context(|| format!("could not sync `{RECORDS}`"))?;
        }
        Marker::remove_all(original)
    }
}

fn check_links(directory: &Path) -> anyhow::Result<()> {
    let mut dangling = directory.ancestors().filter(|path| path.try_exists().is_ok_and(|exists| !exists));
    let Some((link, target)) = dangling.find_map(|path| Some((path, path.read_link().ok()?))) else { return Ok(()) };
    let message = format!("`{}` is a symbolic link to `{}`, which does not exist", link.display(), target.display());
    Err(Failure::new(FailureKind::FailedPrecondition, message).hint("mount its disk, or create that directory to start empty").into())
}

/// The mount point of a separate file system at or above `path`.
///
/// A mount is not enough: a bind mount from a missing disk shows an empty directory of a file system further up.
fn nearest_separate_mount(path: &Path) -> anyhow::Result<Option<&Path>> {
    let mounts = mounts::read().context("could not list the mounts")?;
    let device = |path: &Path| fs::metadata(path).ok().map(|found| found.dev());
    let is_separate = |path: &Path| device(path).is_some_and(|own| path.ancestors().skip(1).all(|above| device(above) != Some(own)));
    Ok(path.ancestors().find(|path| mounts.iter().any(|mount| mount.point == *path) && is_separate(path)))
}

/// The canonical path of the nearest ancestor that exists.
fn resolve(path: &Path) -> PathBuf {
    path.ancestors().find_map(|path| path.canonicalize().ok()).unwrap_or_default()
}
