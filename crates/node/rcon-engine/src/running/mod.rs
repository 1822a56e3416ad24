//! Finds running containers whose files were moved or replaced, without opening the data directory.
//!
//! A container keeps its bind mounts when their sources are moved, hidden or deleted. Its OCI bundle says which of them come from the data
//! directory, and each mounted file is compared with the one that is there now. A mount that does not tell counts as unchanged, because
//! a finding keeps the daemon from starting.

mod mount_table;

use std::{
    fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use rcon_oci::shim::RunDirectory;
use rcon_types::ContainerId;
use serde::Deserialize;

use crate::{
    paths::{ContainerPaths, containers},
    summary::Summary,
    unrecorded::names,
    volume::is_empty,
};
use mount_table::{MountTable, Mounted};

/// A file or directory that is not the one which a running container uses.
#[derive(Debug, Clone)]
pub struct ReplacedFile {
    /// The container's name, or else its id.
    pub container: String,
    /// Relative to the data directory. It may not exist.
    pub path: PathBuf,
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
    // The setting may have changed since. The root is `containers/ID/merged` in it.
    let data_dir_at_start = bundle.root.path.ancestors().nth(3)?;
    let (container, volumes) = match Summary::read(&paths) {
        Some(summary) => (summary.name.to_string(), summary.volumes.iter().map(ToString::to_string).collect()),
        // Release 4c19c85 wrote no summary.
        None => (id.to_string(), names(&data_dir.join("volumes")).unwrap_or_default()),
    };
    let replaced = bundle.mounts.iter().filter_map(|mount| {
        let source = mount.source.strip_prefix(data_dir_at_start).ok()?;
        let mounted = table.at(&mount.destination)?;
        let path = origin(source.to_str()?, &mounted.root, &volumes)?;
        is_replaced(&mounted, &data_dir.join(&path)).then(|| ReplacedFile { container: container.clone(), path })
    });
    Some(replaced.collect())
}

/// The path in the data directory that a mount must show. `source` is relative to that directory, and `root` is from the mount table.
///
/// `root` follows renames, as to `db.old` or `_data.old`. It has another name if a driver or a replica provides the volume. Those are not compared.
fn origin(source: &str, root: &str, volumes: &[String]) -> Option<PathBuf> {
    let root: Vec<&str> = root.split('/').collect();
    match source.split('/').collect::<Vec<_>>()[..] {
        ["containers", id, .., "hostname"] if root.contains(&id) => Some(source.into()),
        ["volumes", name, "_data"] if volumes.iter().any(|own| own == name) && root.last()?.starts_with("_data") => Some(source.into()),
        // A subpath, or a volume with remapped owners. Only the root tells which volume it is.
        ["containers", _, "subpaths", _] => {
            let (name, subpath) = (1..root.len()).filter(|&at| root[at].starts_with("_data")).find_map(|at| {
                let name = volumes.iter().filter(|name| root[at - 1].starts_with(*name)).max_by_key(|name| name.len())?;
                Some((name, &root[at + 1..]))
            })?;
            Some(["volumes", name, "_data"].iter().chain(subpath).collect())
        }
        _ => None,
    }
}

fn is_replaced(mounted: &Mounted, current: &Path) -> bool {
    // An application may delete, or create anew, a subpath that another container has mounted.
    let is_subpath = !current.ends_with("_data") && !current.ends_with("hostname");
    match fs::metadata(current) {
        // The engine gives a lost volume an empty directory, and reports it.
        Ok(_) if mounted.is_deleted && (is_subpath || is_empty(current).unwrap_or(false)) => false,
        Ok(file) => (file.dev(), file.ino()) != (mounted.device, mounted.inode),
        Err(error) => error.kind() == io::ErrorKind::NotFound && !mounted.is_deleted && !is_subpath,
    }
}

/// The fields of `config.json` that are needed here.
#[derive(Deserialize)]
struct Bundle {
    root: BundleRoot,
    mounts: Vec<BundleMount>,
}

#[derive(Deserialize)]
struct BundleRoot {
    path: PathBuf,
}

#[derive(Deserialize)]
struct BundleMount {
    #[serde(default)]
    source: PathBuf,
    destination: PathBuf,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_hostname_and_plain_volumes_of_the_container_are_compared() {
        for (source, root, expected) in [
            ("containers/1/config/hostname", "/lib/containers/1/config/hostname", Some("containers/1/config/hostname")),
            ("containers/1/hostname", "/etc/hostname", None),
            ("volumes/db/_data", "/db.old/_data", Some("volumes/db/_data")),
            ("volumes/db/_data", "/lib/volumes/db/_data.old", Some("volumes/db/_data")),
            ("volumes/db/_data", "/live/db", None),
            ("volumes/other/_data", "/lib/volumes/other/_data", None),
            ("containers/1/subpaths/0", "/lib/volumes/db/_data", Some("volumes/db/_data")),
            ("containers/1/subpaths/0", "/lib/volumes/db/_data/a/b", Some("volumes/db/_data/a/b")),
            ("containers/1/subpaths/0", "/db.old/_data.old/a", Some("volumes/db/_data/a")),
            ("containers/1/subpaths/0", "/export/a", None),
            ("volumes", "/lib/volumes", None),
        ] {
            assert_eq!(origin(source, root, &["d".into(), "db".into()]), expected.map(PathBuf::from), "{source} {root}");
        }
    }
}
