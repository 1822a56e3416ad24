//! Unmounts the images of volumes with a standby, which outlive the daemon and would keep its data directory from being removed.

use std::path::{Path, PathBuf};

use anyhow::Context;
use nix::mount::{MntFlags, umount2};
use rcon_disk::mounts::{self, Mount};

/// The images keep their data, and the next daemon mounts them again.
pub fn unmount_all(data_dir: &Path) -> anyhow::Result<()> {
    let Ok(data_dir) = data_dir.canonicalize() else { return Ok(()) };
    for point in mount_points(&mounts::read().context("could not list the mounts")?, &data_dir) {
        umount2(&point, MntFlags::MNT_DETACH).with_context(|| format!("could not unmount `{}`", point.display()))?;
    }
    Ok(())
}

/// The images and their bind mounts in the data directory, the latest first.
fn mount_points(table: &[Mount], data_dir: &Path) -> Vec<PathBuf> {
    let replicas = data_dir.join("replicas");
    let is_image = |device: &str| table.iter().any(|mount| mount.source == device && mount.point.parent() == Some(replicas.as_path()));
    table
        .iter()
        .rev()
        .filter(|mount| mount.point.starts_with(data_dir) && is_image(&mount.source))
        .map(|mount| mount.point.clone())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_replicas_and_their_volumes_are_unmounted() {
        let table = r"2 1 0:40 / /a\040b rw - btrfs /dev/loop0 rw
3 2 8:16 / /a\040b/replicas rw - ext4 /dev/sdb rw
4 3 0:41 / /a\040b/replicas/01 rw - btrfs /dev/loop1 rw
5 2 0:41 /live /a\040b/volumes/db/_data rw - btrfs /dev/loop1 rw
6 1 0:41 / /mnt rw - btrfs /dev/loop1 rw
7 2 0:42 / /a\040b/volumes/own/_data rw - btrfs /dev/loop2 rw";
        assert_eq!(
            mount_points(&mounts::parse(table), Path::new("/a b")),
            ["/a b/volumes/db/_data", "/a b/replicas/01"].map(PathBuf::from)
        );
    }
}
