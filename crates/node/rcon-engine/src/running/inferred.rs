//! The sources of a container that an older release started, inferred from its `config.json` and the roots of its mounts.
//!
//! A mount that does not tell counts as unchanged, because a finding keeps the daemon from starting.

use std::{
    fs,
    path::{Path, PathBuf},
};

use rcon_oci::shim::RunDirectory;
use rcon_types::{ContainerId, VolumeName};

use super::{
    Finding,
    bundle::{Bundle, Source},
    data_of, has_own_files,
    mount_table::{MountTable, Mounted},
};
use crate::{paths::ContainerPaths, summary::Summary, unrecorded::names, volume::VolumePaths};

pub(super) fn replaced<'dir>(
    id: ContainerId,
    summary: Option<Summary>,
    data_dir: &'dir Path,
    run: &RunDirectory,
) -> Option<impl Iterator<Item = Finding> + use<'dir>> {
    let table = MountTable::of(run)?;
    let bundle: Bundle = serde_json::from_slice(&fs::read(ContainerPaths::new(data_dir, id).specification()).ok()?).ok()?;
    let sources = bundle.sources(summary.map(|known| known.volumes).as_deref());
    Some(sources.into_iter().filter_map(move |(destination, source)| {
        let mounted = table.at(Path::new(&destination))?;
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
        Some((path, mounted.is_deleted))
    }))
}

/// Leaves out the volumes of drivers and replicas, which may have been mounted anew.
fn is_volume_replaced(mounted: &Mounted, data: &Path) -> bool {
    let is_plain = subpaths(mounted, data).contains(&PathBuf::new()) || has_own_files(data);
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
    let Ok(data) = data.canonicalize() else { return false };
    let points = rcon_disk::mounts::read().unwrap_or_default().into_iter().map(|mount| mount.point);
    let mut paths = splits(&mounted.root).map(|(_, rest)| data.join(rest)).chain(points.filter(|point| point.starts_with(&data)));
    paths.any(|path| mounted.file.is_at(&path))
}

/// What follows the volume's data in the mount's root, for each name in it that may be that directory.
fn subpaths(mounted: &Mounted, data: &Path) -> Vec<PathBuf> {
    let is_renamed = |name: &str, rest: &str| mounted.file.is_at(&data.with_file_name(name).join(rest));
    splits(&mounted.root).filter(|(name, rest)| is_data(name) || is_renamed(name, rest)).map(|(_, rest)| rest.into()).collect()
}

/// The data of the volume whose name is in the mount's root, unless some volume has the mounted file.
fn guess_data(mounted: &Mounted, data_dir: &Path) -> Option<PathBuf> {
    let paths = VolumePaths::new(data_dir);
    let volumes: Vec<VolumeName> = names(paths.root()).ok()?.iter().filter_map(|name| name.parse().ok()).collect();
    let mut before_data = splits(&mounted.root).filter(|(_, rest)| is_data(rest));
    let volume = before_data.find_map(|(name, _)| volumes.iter().find(|volume| volume.as_str() == name))?;
    (!volumes.iter().any(|volume| contains(&paths.data(volume), mounted))).then(|| data_of(volume))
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
    mounted.file.is_replaced_at(current, mounted.is_deleted)
}
