//! Finds running containers whose files were moved or replaced, without opening the data directory.
//!
//! A container keeps its bind mounts when their sources are moved, hidden or deleted. Its mount table has the original path of each
//! source, and the mounted file is compared with the one that the data directory has there now.

use std::{fs, io, path::Path};

use rcon_oci::shim::RunDirectory;
use rcon_types::ContainerId;
use rustix::fs::{AtFlags, CWD, Statx, StatxFlags, statx};

use crate::{
    paths::{ContainerPaths, containers},
    shim::is_running,
    summary::Summary,
    unrecorded::names,
    volume::{VolumePaths, is_empty},
};

/// What was replaced under a running container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplacedFiles {
    /// The container's own directory, and perhaps its volumes.
    Container,
    /// Only one or more of its volumes.
    Volumes,
}

/// Has an entry for each running container that does not use the files in `data_dir`. Changes nothing. Blocks.
#[must_use]
pub fn find_replaced_files(data_dir: &Path, run_dir: &Path) -> Vec<ReplacedFiles> {
    let ids = names(&containers(data_dir)).unwrap_or_default().into_iter().filter_map(|name| name.parse::<ContainerId>().ok());
    ids.filter_map(|id| replaced_files(data_dir, id, &MountTable::of(&RunDirectory::of_container(run_dir, &id.to_string()))?)).collect()
}

fn replaced_files(data_dir: &Path, id: ContainerId, mounts: &MountTable) -> Option<ReplacedFiles> {
    let paths = ContainerPaths::new(data_dir, id);
    // A container has either the file or its hard link mounted.
    if ["hostname", "config/hostname"].iter().any(|file| mounts.is_replaced(&format!("/{id}/{file}"), &paths.dir().join(file))) {
        return Some(ReplacedFiles::Container);
    }
    // Release 4c19c85 wrote no summary.
    let all = || names(&data_dir.join("volumes")).unwrap_or_default().iter().filter_map(|name| name.parse().ok()).collect();
    let volumes = Summary::read(&paths).map_or_else(all, |summary| summary.volumes);
    let is_replaced = |name| mounts.is_replaced(&format!("/{name}/_data"), &VolumePaths::new(data_dir).data(name));
    volumes.iter().any(is_replaced).then_some(ReplacedFiles::Volumes)
}

/// The mounts of a running container.
struct MountTable {
    pid: u32,
    mounts: Vec<Mount>,
}

impl MountTable {
    fn of(run: &RunDirectory) -> Option<Self> {
        let pid: u32 = fs::read_to_string(is_running(run).then(|| run.init_pid_file())?).ok()?.trim().parse().ok()?;
        let table = fs::read(format!("/proc/{pid}/mountinfo")).ok()?;
        Some(Self { pid, mounts: String::from_utf8_lossy(&table).lines().filter_map(Mount::parse).collect() })
    }

    /// Whether a source with the path `…suffix` is mounted, wholly or in part, and is not `current`. One match is enough: the container
    /// may also have a directory of the host with such a path, such as Docker's volume of the same name.
    fn is_replaced(&self, suffix: &str, current: &Path) -> bool {
        let matches: Vec<bool> = self.mounts.iter().filter_map(|mount| self.compare(mount, suffix, current)).collect();
        !matches.is_empty() && !matches.contains(&true)
    }

    /// Whether the mount shows `current` or a part of it. `None` if the mount does not tell.
    fn compare(&self, mount: &Mount, suffix: &str, current: &Path) -> Option<bool> {
        let subpath = mount.subpath_after(suffix)?;
        // An application may delete a subdirectory. A volume that was deleted and not restored is lost, which the engine reports.
        if mount.is_deleted && (!subpath.is_empty() || !current.exists() || is_empty(current).unwrap_or(false)) {
            return None;
        }
        // A privileged container can hide the mount with one of its own.
        let mounted =
            stat(Path::new(&format!("/proc/{}/root{}", self.pid, mount.point))).ok().filter(|file| file.stx_mnt_id == mount.id)?;
        let identity = |file: &Statx| (file.stx_dev_major, file.stx_dev_minor, file.stx_ino);
        match stat(&if subpath.is_empty() { current.to_owned() } else { current.join(subpath) }) {
            Ok(current) => Some(identity(&current) == identity(&mounted)),
            Err(error) => (error.kind() == io::ErrorKind::NotFound).then_some(false),
        }
    }
}

fn stat(path: &Path) -> io::Result<Statx> {
    Ok(statx(CWD, path, AtFlags::STATX_DONT_SYNC, StatxFlags::INO | StatxFlags::MNT_ID)?)
}

/// A line of proc_pid_mountinfo(5).
#[derive(Debug, PartialEq, Eq)]
struct Mount {
    id: u64,
    /// The source's path within its file system.
    root: String,
    is_deleted: bool,
    point: String,
}

impl Mount {
    fn parse(line: &str) -> Option<Self> {
        let mut fields = line.splitn(4, ' ');
        let id = fields.next()?.parse().ok()?;
        // The root and the mount point come next, and are escaped like the first two fields of fstab.
        let paths = rcon_disk::mounts::parse(fields.nth(2)?).pop()?;
        let deleted = paths.source.strip_suffix("//deleted");
        let root = deleted.unwrap_or(&paths.source).to_owned();
        Some(Self { id, root, is_deleted: deleted.is_some(), point: paths.point.to_str()?.to_owned() })
    }

    /// The relative path that follows the whole components `suffix` in the root.
    fn subpath_after(&self, suffix: &str) -> Option<&str> {
        if self.root.ends_with(suffix) { Some("") } else { Some(self.root.rsplit_once(&format!("{suffix}/"))?.1) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_has_escaped_paths_and_may_have_a_deleted_root() {
        let mount = Mount::parse(r"71 64 0:52 /my\040data/volumes/db/_data//deleted /my\040files rw master:3 - tmpfs var rw");
        assert_eq!(mount, Some(Mount { id: 71, root: "/my data/volumes/db/_data".into(), is_deleted: true, point: "/my files".into() }));
    }

    #[test]
    fn a_suffix_matches_whole_components() {
        for (root, subpath) in [("/db/_data", Some("")), ("/v/db/_data/a/b", Some("a/b")), ("/mydb/_data", None), ("/db/_data.old", None)] {
            let mount = Mount { id: 1, root: root.into(), is_deleted: false, point: "/".into() };
            assert_eq!(mount.subpath_after("/db/_data"), subpath, "{root}");
        }
    }
}
