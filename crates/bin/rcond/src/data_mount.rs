//! Refuses to start while the data directory's file system is not mounted. The daemon would come up empty, or with old files that the
//! mount usually hides.
//!
//! A record outside that file system names its mount point. The data directory has a copy of the record, so data that was moved to another
//! file system on purpose is recognised. The format is a random ID that changes at each start, a newline and the mount point.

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

/// Has a record for each data directory on a separate file system, named by the hash of its configured path.
const RECORDS: &str = "/var/lib/rcond-mounts";
/// The copy's name in the data directory.
const COPY: &str = "mount-record";

/// A data directory, its record, and the current mounts.
pub struct DataMount<'a> {
    data_dir: &'a Path,
    record: PathBuf,
    mount_points: BTreeSet<PathBuf>,
}

impl<'a> DataMount<'a> {
    pub fn of(data_dir: &'a Path) -> anyhow::Result<Self> {
        // This triggers an automount.
        let _ = fs::read_dir(data_dir);
        let mount_points = mount_table::parse(&mount_table::read()?).into_iter().map(|(_, point)| point).collect();
        let normalised: PathBuf = data_dir.components().collect();
        Ok(Self { data_dir, record: Path::new(RECORDS).join(Digest::of(normalised.as_os_str().as_bytes()).short()), mount_points })
    }

    /// Writes nothing, because some file systems cannot be mounted on a directory that has files.
    pub fn check(&self) -> anyhow::Result<()> {
        let record = read(&self.record)?;
        let Some(point) = mount_point_in(&record) else { return Ok(()) };
        if read(&self.data_dir.join(COPY))? == record {
            return Ok(());
        }
        let (data_dir, record) = (self.data_dir.display(), self.record.display());
        if self.has_separate_file_system(point) {
            tracing::warn!(%data_dir, "the data directory was emptied or replaced since the last start");
            return Ok(());
        }
        let message = format!("the data directory `{data_dir}` belongs on a file system at `{}`, which is not mounted", point.display());
        let hint = format!("mount it, or import its ZFS pool; if it is lost, stop rcond, restore any backup, and run `rm {record}`");
        Err(Failure::new(FailureKind::FailedPrecondition, message).hint(hint).into())
    }

    /// Brings the record up to date. The caller must hold the data directory's lock.
    pub fn update(&self) -> anyhow::Result<()> {
        let data_dir = self.data_dir.canonicalize()?;
        let point = data_dir.ancestors().find(|path| self.has_separate_file_system(path)).filter(|point| !self.record.starts_with(point));
        // Otherwise an interruption below could cause a false refusal.
        if mount_point_in(&read(&self.record)?).is_some_and(|old| Some(old) != point) {
            fs::remove_file(&self.record).with_context(|| format!("could not remove `{}`", self.record.display()))?;
        }
        let copy = data_dir.join(COPY);
        let Some(point) = point else { return Ok(ignore_missing(fs::remove_file(copy))?) };
        let record = format!("{:016x}\n{}", getrandom::u64().map_err(anyhow::Error::msg)?, point.display());
        fs::create_dir_all(RECORDS).with_context(|| format!("could not create `{RECORDS}`"))?;
        [&copy, &self.record].into_iter().try_for_each(|path| {
            Replace::file(path).write(record.as_bytes()).with_context(|| format!("could not write `{}`", path.display()))
        })
    }

    /// A mount is not enough: a bind mount from a missing disk shows an empty directory of the root file system.
    fn has_separate_file_system(&self, path: &Path) -> bool {
        let device = |path: &Path| fs::metadata(path).ok().map(|found| found.dev());
        self.mount_points.contains(path) && device(path).is_some_and(|own| Some(own) != path.parent().and_then(device))
    }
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
