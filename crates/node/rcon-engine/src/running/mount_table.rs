//! The mounts of a running container, read from `/proc`.

use std::{
    collections::HashMap,
    fs,
    path::{Path, PathBuf},
};

use rcon_oci::shim::RunDirectory;
use rustix::fs::{AtFlags, Mode, OFlags, ResolveFlags, StatxAttributes, StatxFlags, makedev, openat2, statx};

use crate::shim::is_running;

pub(super) struct MountTable {
    /// The root directory of the container's first process.
    root: fs::File,
    by_id: HashMap<u64, Mount>,
}

/// The file or directory at a mount point.
pub(super) struct Mounted {
    /// Its path within its file system.
    pub(super) root: String,
    pub(super) is_deleted: bool,
    pub(super) device: u64,
    pub(super) inode: u64,
}

/// A line of proc_pid_mountinfo(5).
#[derive(Debug, PartialEq, Eq)]
struct Mount {
    parent: u64,
    root: String,
    point: String,
}

impl MountTable {
    /// `None` unless the container is running.
    pub(super) fn of(run: &RunDirectory) -> Option<Self> {
        let pid: u32 = fs::read_to_string(is_running(run).then(|| run.init_pid_file())?).ok()?.trim().parse().ok()?;
        let root = fs::File::open(format!("/proc/{pid}/root")).ok()?;
        let table = fs::read(format!("/proc/{pid}/mountinfo")).ok()?;
        Some(Self { root, by_id: String::from_utf8_lossy(&table).lines().filter_map(parse).collect() })
    }

    /// `None` if nothing is mounted there, or if one mount hides another, as a privileged container can arrange.
    pub(super) fn at(&self, destination: &Path) -> Option<Mounted> {
        let resolve = ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS;
        let handle = openat2(&self.root, destination, OFlags::PATH | OFlags::CLOEXEC, Mode::empty(), resolve).ok()?;
        let file = statx(handle, "", AtFlags::EMPTY_PATH | AtFlags::STATX_DONT_SYNC, StatxFlags::INO | StatxFlags::MNT_ID).ok()?;
        let mount = self.by_id.get(&file.stx_mnt_id).filter(|_| file.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))?;
        if self.by_id.get(&mount.parent).is_some_and(|parent| parent.point == mount.point) {
            return None;
        }
        let deleted = mount.root.strip_suffix("//deleted");
        Some(Mounted {
            root: deleted.unwrap_or(&mount.root).to_owned(),
            is_deleted: deleted.is_some(),
            device: makedev(file.stx_dev_major, file.stx_dev_minor),
            inode: file.stx_ino,
        })
    }
}

/// This process's mount points in a directory.
pub(super) fn mount_points_in(directory: &Path) -> Vec<PathBuf> {
    let (Ok(directory), Ok(table)) = (directory.canonicalize(), fs::read("/proc/self/mountinfo")) else { return Vec::new() };
    let table = String::from_utf8_lossy(&table);
    table.lines().filter_map(parse).map(|(_, mount)| PathBuf::from(mount.point)).filter(|point| point.starts_with(&directory)).collect()
}

fn parse(line: &str) -> Option<(u64, Mount)> {
    let [id, parent, _device, root, point, ..] = line.split(' ').collect::<Vec<_>>()[..] else { return None };
    Some((id.parse().ok()?, Mount { parent: parent.parse().ok()?, root: unescape(root), point: unescape(point) }))
}

fn unescape(path: &str) -> String {
    path.replace(r"\040", " ").replace(r"\011", "\t").replace(r"\012", "\n").replace(r"\134", r"\")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_gives_a_mount_with_its_parent() {
        let mount = Mount { parent: 64, root: "/my data/db/_data//deleted".into(), point: "/data".into() };
        assert_eq!(parse(r"71 64 0:52 /my\040data/db/_data//deleted /data rw master:3 - tmpfs var rw"), Some((71, mount)));
        assert_eq!(parse("71 64 0:52 /"), None);
    }
}
