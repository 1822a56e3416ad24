//! Refuses a data directory in which the daemon would miss its data, or destroy that of another directory.

use std::{fs, io, os::unix::fs::MetadataExt, path::Path};

use super::{DIRECTORY, ROOT, command::zfs, lookup::dataset_of};
use crate::error::EngineError;

const LIST: [&str; 6] = ["list", "-H", "-t", "filesystem", "-o", "name,canmount,mountpoint"];

/// A line of [`LIST`].
struct FileSystem<'a> {
    name: &'a str,
    /// Whether `zfs mount -a` mounts it.
    is_automatic: bool,
    mount_point: &'a Path,
}

/// Writes nothing: zfs-fuse does not mount a dataset on a directory that has files. Blocks.
pub(crate) fn check_data_dir(data_dir: &Path) -> Result<(), EngineError> {
    let refused = |reason| EngineError::Invalid { what: "storage driver", reason };
    let dataset = dataset_of(data_dir).map_err(|error| {
        let path = data_dir.display();
        refused(format!("the storage driver zfs needs a data directory on ZFS, and `{path}` does not appear to be: {error}"))
    })?;
    let obstacle = find_obstacle(data_dir, &dataset).map_err(EngineError::io("list the ZFS datasets of", data_dir))?;
    obstacle.map(refused).map_or(Ok(()), Err)
}

fn find_obstacle(data_dir: &Path, dataset: &str) -> io::Result<Option<String>> {
    let data_dir = data_dir.canonicalize()?;
    let own = data_dir.join(DIRECTORY);
    match fs::read_to_string(own.join(ROOT)) {
        Ok(root) => check_not_a_copy(&own, dataset, &root),
        // Only at the first start: a backup of a dataset may have the same mount point as the dataset.
        Err(error) if error.kind() == io::ErrorKind::NotFound => check_mounted(&data_dir),
        Err(error) => Err(error),
    }
}

/// The refusal, if another directory has the same datasets. `root` is the content of the file that names their parent.
fn check_not_a_copy(own: &Path, dataset: &str, root: &str) -> io::Result<Option<String>> {
    let listing = match zfs(&[&LIST[..], &["-r", &format!("{dataset}/{}", root.trim())]].concat()) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        other => other?,
    };
    // A dataset's mount point is in the directory that used it last.
    let mut users = listing.lines().filter_map(parse).filter_map(|found| found.mount_point.parent()).filter(|user| user.is_absolute());
    // `zfs send -R` keeps the mount points and the file, but its copy has its own datasets.
    let has_same_root = |user: &Path| {
        fs::read_to_string(user.join(ROOT)).is_ok_and(|other| other == root) && dataset_of(user).is_ok_and(|other| other == dataset)
    };
    Ok(users.find(|user| inode(user) != inode(own) && has_same_root(user)).map(|user| copy_refusal(own, user)))
}

/// The refusal, if the data directory belongs on a dataset that is not mounted.
fn check_mounted(data_dir: &Path) -> io::Result<Option<String>> {
    let listing = zfs(&LIST)?;
    let missing = listing.lines().filter_map(parse).find(|found| is_missing_above(found, data_dir));
    Ok(missing.map(|found| unmounted_refusal(data_dir, &found)))
}

fn parse(line: &str) -> Option<FileSystem<'_>> {
    let mut fields = line.splitn(3, '\t');
    Some(FileSystem { name: fields.next()?, is_automatic: fields.next()? == "on", mount_point: Path::new(fields.next()?) })
}

/// Whether the file system would hold the data directory if it were mounted, and nothing else is mounted in its place.
fn is_missing_above(file_system: &FileSystem<'_>, data_dir: &Path) -> bool {
    let device = |path: &Path| inode(path).map(|(device, _)| device);
    let is_on_same_mount = |parent: &Path| device(parent) == device(data_dir);
    file_system.is_automatic
        && data_dir.starts_with(file_system.mount_point)
        && file_system.mount_point.parent().is_some_and(is_on_same_mount)
}

/// The device and the number.
fn inode(path: &Path) -> Option<(u64, u64)> {
    fs::metadata(path).ok().map(|found| (found.dev(), found.ino()))
}

fn unmounted_refusal(data_dir: &Path, dataset: &FileSystem<'_>) -> String {
    let (path, name, point) = (data_dir.display(), dataset.name, dataset.mount_point.display());
    let word = shlex::try_quote(name).unwrap_or_default();
    format!(
        "`{path}` belongs on the ZFS dataset `{name}`, which is not mounted; \
         stop rcond, move anything in `{point}` away and run `zfs mount {word}`, \
         or, if the dataset is not meant to be mounted, run `zfs set canmount=noauto {word}`"
    )
}

/// Both are the `zfs` directories of data directories.
fn copy_refusal(own: &Path, other: &Path) -> String {
    let (own, other) = (own.display(), other.display());
    format!(
        "`{own}` and `{other}` are copies with the same ZFS datasets, so each could destroy the other's containers; \
         use the other data directory, or, to replace it, stop all containers, unmount the datasets in both, rename `{other}`, \
         and move the contents of the subdirectories of `{own}` away"
    )
}
