//! The mounted file system that a directory is on.
//!
//! It is identified by its mount point: device numbers, and so the `f_fsid` of some file systems, may change with a reboot.

use std::{
    fs,
    path::{Path, PathBuf},
};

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
        let table = fs::read("/proc/self/mounts").ok()?;
        let table = String::from_utf8_lossy(&table);
        Self::find(&table, directory).filter(|found| found.is_shared).or_else(|| Self::find(&table, &directory.canonicalize().ok()?))
    }

    /// `table` is in the format of fstab(5). Of several mounts on one point, the last is visible.
    fn find(table: &str, directory: &Path) -> Option<Self> {
        let (point, kind) = mounts(table).filter(|(point, _)| directory.starts_with(point)).max_by_key(|(point, _)| point.len())?;
        Some(Self { mount_point: point.into(), is_shared: SHARED.split(' ').any(|shared| shared == kind) })
    }
}

/// A mount point inside a directory. Blocks.
pub(crate) fn mount_below(directory: &Path) -> Option<PathBuf> {
    let (table, directory) = (fs::read("/proc/self/mounts").ok()?, directory.canonicalize().ok()?);
    mounts(&String::from_utf8_lossy(&table))
        .map(|(point, _)| PathBuf::from(point))
        .find(|point| *point != directory && point.starts_with(&directory))
}

/// The mount points of a table, with the types of their file systems.
fn mounts(table: &str) -> impl Iterator<Item = (String, &str)> {
    table.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(1);
        let (point, kind) = (fields.next()?, fields.next()?);
        Some((point.replace(r"\040", " ").replace(r"\011", "\t").replace(r"\012", "\n").replace(r"\134", "\\"), kind))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_is_on_the_last_of_the_nearest_mounts() {
        let table = "/dev/a / ext4 rw 0 0\nauto /nas autofs rw 0 0\nnas:/x /nas nfs4 rw 0 0\n/dev/b /big\\040disk xfs rw 0 0\n";
        for (directory, point, is_shared) in [("/nasty", "/", false), ("/nas/db", "/nas", true), ("/big disk", "/big disk", false)] {
            assert_eq!(FileSystem::find(table, Path::new(directory)), Some(FileSystem { mount_point: point.into(), is_shared }));
        }
    }
}
