//! Finds running containers whose files were moved or replaced, without opening the data directory.
//!
//! A container keeps its bind mounts when their sources are moved, hidden or deleted. Each mounted file is compared with the one that the
//! data directory has in its place. A mount that does not tell counts as unchanged, because a finding keeps the daemon from starting.

mod bundle;
mod mount_table;

use std::{
    fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use rcon_oci::shim::RunDirectory;
use rcon_types::ContainerId;

use crate::{
    paths::{ContainerPaths, containers},
    summary::Summary,
    unrecorded::names,
    volume::{is_empty, is_mount_point},
};
use bundle::{Bundle, Source, data_of};
use mount_table::{MountTable, Mounted, mount_points_in};

/// A file or directory that is not the one which a running container uses.
#[derive(Debug, Clone)]
pub struct ReplacedFile {
    /// The container's name, or else its id.
    pub container: String,
    /// Relative to the data directory. It may not exist.
    pub path: PathBuf,
    /// Whether the original was deleted.
    pub is_original_deleted: bool,
}

/// Changes nothing. The iterator blocks, and may hang on a file system that a container has mounted.
pub fn find_replaced_files(data_dir: &Path, run_dir: &Path) -> impl Iterator<Item = ReplacedFile> {
    let ids = names(&containers(data_dir)).unwrap_or_default().into_iter().filter_map(|name| name.parse::<ContainerId>().ok());
    ids.filter_map(|id| replaced_files_of(id, data_dir, run_dir)).flatten()
}

fn replaced_files_of(id: ContainerId, data_dir: &Path, run_dir: &Path) -> Option<Vec<ReplacedFile>> {
    let table = MountTable::of(&RunDirectory::of_container(run_dir, &id.to_string()))?;
    let paths = ContainerPaths::new(data_dir, id);
    let bundle: Bundle = serde_json::from_slice(&fs::read(paths.specification()).ok()?).ok()?;
    let summary = Summary::read(&paths);
    let container = summary.as_ref().map_or_else(|| id.to_string(), |known| known.name.to_string());
    let volumes: Option<Vec<&str>> = summary.as_ref().map(|known| known.volumes.iter().map(|name| name.as_str()).collect());
    let replaced = bundle.sources(volumes.as_deref()).into_iter().filter_map(|(destination, source)| {
        let mounted = table.at(Path::new(destination))?;
        let path = match source {
            Source::Hostname(path) => {
                (mounted.root.contains(&id.to_string()) && is_replaced(&mounted, &data_dir.join(&path))).then_some(path)?
            }
            Source::Volume(path) => is_volume_replaced(&mounted, &data_dir.join(&path)).then_some(path)?,
            Source::VolumeOrSubpath(path) => {
                let path = path.or_else(|| guess_data(&mounted, data_dir))?;
                path.join(replaced_part(&mounted, &data_dir.join(&path))?).components().collect()
            }
        };
        Some(ReplacedFile { container: container.clone(), path, is_original_deleted: mounted.is_deleted })
    });
    Some(replaced.collect())
}

/// Leaves out the volumes of drivers and replicas, which may have been mounted anew. Their `data` is a mount point, or else empty.
fn is_volume_replaced(mounted: &Mounted, data: &Path) -> bool {
    let is_plain = subpaths(mounted, data).contains(&PathBuf::new()) || (!is_mount_point(data) && !is_empty(data).unwrap_or(true));
    is_plain && is_replaced(mounted, data)
}

/// The mount's subpath, which may be empty, if `data` has another file there.
fn replaced_part(mounted: &Mounted, data: &Path) -> Option<PathBuf> {
    let subpaths = subpaths(mounted, data);
    // An application may delete, or create anew, a subpath that another container has mounted.
    if mounted.is_deleted && subpaths != [PathBuf::new()] {
        return None;
    }
    let is_present = |subpath: &Path| subpath == Path::new("") || data.join(subpath).exists();
    let subpath = subpaths.into_iter().find(|subpath| is_present(subpath) && is_replaced(mounted, &data.join(subpath)))?;
    // The root misleads if the mount comes from a driver's volume, or from a mount point in the volume.
    (!contains(data, mounted)).then_some(subpath)
}

/// Whether the mounted file is in a volume's data, at an end of its root or at a mount point.
fn contains(data: &Path, mounted: &Mounted) -> bool {
    let mut paths = splits(&mounted.root).map(|(_, rest)| data.join(rest)).chain(mount_points_in(data));
    paths.any(|path| is_same(mounted, &path).unwrap_or(false))
}

/// What follows the volume's data in the mount's root, for each name in it that may be that directory.
fn subpaths(mounted: &Mounted, data: &Path) -> Vec<PathBuf> {
    let is_renamed = |name: &str, rest: &str| is_same(mounted, &data.with_file_name(name).join(rest)).unwrap_or(false);
    splits(&mounted.root).filter(|(name, rest)| is_data(name) || is_renamed(name, rest)).map(|(_, rest)| rest.into()).collect()
}

/// The data of the volume whose name is in the mount's root, unless some volume has the mounted file.
fn guess_data(mounted: &Mounted, data_dir: &Path) -> Option<PathBuf> {
    let volumes = names(&data_dir.join("volumes")).ok()?;
    let (name, _) = splits(&mounted.root).find(|(name, rest)| is_data(rest) && volumes.iter().any(|volume| volume == name))?;
    (!volumes.iter().any(|volume| contains(&data_dir.join(data_of(volume)), mounted))).then(|| data_of(name))
}

/// Each name in an absolute path, with the rest of the path.
fn splits(path: &str) -> impl Iterator<Item = (&str, &str)> {
    let tails = path.match_indices('/').map(|(slash, _)| &path[slash + 1..]);
    tails.map(|tail| tail.split_once('/').unwrap_or((tail, "")))
}

/// A mount's root follows renames, as to `_data.old`.
fn is_data(name: &str) -> bool {
    name.starts_with("_data")
}

fn is_replaced(mounted: &Mounted, current: &Path) -> bool {
    match is_same(mounted, current) {
        // The engine gives a lost volume an empty directory, and reports it.
        Ok(false) if mounted.is_deleted => !is_empty(current).unwrap_or(false),
        Ok(is_same) => !is_same,
        Err(error) => error.kind() == io::ErrorKind::NotFound && !mounted.is_deleted,
    }
}

fn is_same(mounted: &Mounted, path: &Path) -> io::Result<bool> {
    fs::metadata(path).map(|file| (file.dev(), file.ino()) == (mounted.device, mounted.inode))
}
