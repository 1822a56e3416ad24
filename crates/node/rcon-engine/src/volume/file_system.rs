//! The mounted file system that a directory is on.
//!
//! It is identified by its mount point: device numbers, and so the `f_fsid` of some file systems, may change with a reboot.

use std::{
    os::fd::AsFd,
    path::{Path, PathBuf},
};

use rcon_disk::mounts::{self, Mount};
use rcon_image::names;
use rustix::{
    fs::{CWD, Mode, openat},
    mount::{OpenTreeFlags, open_tree},
};

use super::copy::DIRECTORY;

/// The types of file systems that several hosts mount at once.
const SHARED: &str = "nfs nfs4 cifs smb3 ceph gfs2 ocfs2 lustre gpfs beegfs virtiofs 9p fuse.ceph-fuse fuse.gcsfuse fuse.glusterfs \
                      fuse.juicefs fuse.mfs fuse.rclone fuse.s3fs fuse.seaweedfs fuse.sshfs";

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct FileSystem {
    pub(super) mount_point: PathBuf,
    pub(super) is_shared: bool,
}

impl FileSystem {
    /// Blocks, but does not wait for a file server unless a symbolic link leads there.
    pub(super) fn of(directory: &Path) -> Option<Self> {
        let table = mounts::read().ok()?;
        Self::find(&table, directory).filter(|found| found.is_shared).or_else(|| Self::find(&table, &directory.canonicalize().ok()?))
    }

    /// Of several mounts on one point, the last is visible.
    fn find(table: &[Mount], directory: &Path) -> Option<Self> {
        let mount = table.iter().filter(|mount| directory.starts_with(&mount.point)).max_by_key(|mount| mount.point.as_os_str().len())?;
        Some(Self { mount_point: mount.point.clone(), is_shared: SHARED.split(' ').any(|shared| shared == mount.kind) })
    }
}

/// A mount point inside a directory. Blocks.
pub(crate) fn mount_below(directory: &Path) -> Option<PathBuf> {
    let (table, directory) = (mounts::read().ok()?, directory.canonicalize().ok()?);
    table.into_iter().map(|mount| mount.point).find(|point| *point != directory && point.starts_with(&directory))
}

/// Whether the subdirectory `point` has entries beneath what is mounted on it. Blocks.
pub(crate) fn covers_files(parent: &Path, point: &str) -> bool {
    // A clone that is not recursive lacks the mounts inside.
    let beneath = open_tree(CWD, parent, OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC);
    beneath.and_then(|parent| names(openat(&parent, point, DIRECTORY, Mode::empty())?.as_fd())).is_ok_and(|names| !names.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_is_on_the_last_of_the_nearest_mounts() {
        let table = r"1 0 8:1 / / rw - ext4 /dev/a rw
2 1 0:40 / /nas rw - autofs auto rw
3 2 0:41 / /nas rw - nfs4 nas:/x rw
4 1 8:2 / /big\040disk rw - xfs /dev/b rw";
        for (directory, point, is_shared) in [("/nasty", "/", false), ("/nas/db", "/nas", true), ("/big disk", "/big disk", false)] {
            assert_eq!(
                FileSystem::find(&mounts::parse(table), Path::new(directory)),
                Some(FileSystem { mount_point: point.into(), is_shared })
            );
        }
    }
}
