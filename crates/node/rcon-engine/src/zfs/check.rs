//! Refuses a data directory in which the daemon would miss its data, or destroy that of another directory.

use std::{fs, io, os::unix::fs::MetadataExt, path::Path};

use super::{
    DIRECTORY, Datasets, ROOT,
    command::{exists, zfs},
    lookup::dataset_of,
};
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
    let dataset = dataset_of(data_dir).map_err(|error| {
        let path = data_dir.display();
        refused(format!("the storage driver zfs needs a data directory on ZFS, and `{path}` does not appear to be: {error}"))
    })?;
    let obstacle = find_obstacle(data_dir, &dataset).map_err(EngineError::io("list the ZFS datasets of", data_dir))?;
    obstacle.map(refused).map_or(Ok(()), Err)
}

/// For a daemon with another driver, which still mounts and destroys the datasets of older containers. It may have no ZFS. Blocks.
pub(crate) fn check_older_datasets(data_dir: &Path) -> Result<(), EngineError> {
    let (Ok(root), Ok(dataset)) = (fs::read_to_string(data_dir.join(DIRECTORY).join(ROOT)), dataset_of(data_dir)) else { return Ok(()) };
    match data_dir.canonicalize().and_then(|data_dir| check_not_a_copy(&data_dir, &dataset, &root)) {
        Ok(Some(reason)) => return Err(refused(reason)),
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            tracing::warn!(%error, "could not check whether another data directory uses the same ZFS datasets");
        }
        _ => {}
    }
    Ok(())
}

fn refused(reason: String) -> EngineError {
    EngineError::Invalid { what: "storage driver", reason }
}

fn find_obstacle(data_dir: &Path, dataset: &str) -> io::Result<Option<String>> {
    let data_dir = data_dir.canonicalize()?;
    let root = match fs::read_to_string(data_dir.join(DIRECTORY).join(ROOT)) {
        // Only at the first start: a backup of a dataset may have the same mount point as the dataset.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return check_mounted(&data_dir),
        other => other?,
    };
    let parent = format!("{dataset}/{}", root.trim());
    if exists(&parent)? {
        return check_not_a_copy(&data_dir, dataset, &root);
    }
    let needs_datasets = !Datasets::new(&data_dir).mount_points().is_empty();
    Ok(needs_datasets.then(|| missing_datasets_refusal(&data_dir.join(DIRECTORY), &parent)))
}

/// The refusal, if another directory has the same datasets. `root` is the content of the file that names their parent.
fn check_not_a_copy(data_dir: &Path, dataset: &str, root: &str) -> io::Result<Option<String>> {
    let own = &data_dir.join(DIRECTORY);
    let listing = zfs(&[&LIST[..], &["-r", &format!("{dataset}/{}", root.trim())]].concat())?;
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

fn missing_datasets_refusal(own: &Path, parent: &str) -> String {
    let own = own.display();
    format!(
        "the ZFS dataset `{parent}` with the layers and containers does not exist, as in a data directory that was copied without it; \
         stop rcond and move that dataset here with `zfs rename` or `zfs send -R`, or move the directory `{own}` aside, \
         which resets each container to its image and keeps the volumes"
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
