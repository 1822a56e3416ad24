//! Finds the dataset that holds a directory.
//!
//! It does not ask `zfs list PATH`: with zfs-fuse, that fails if the mount's minor device number is above 255, as on a host with many mounts.

use std::{fs, io, os::unix::fs::MetadataExt, path::Path};

use rcon_disk::mounts;
use rustix::fs::{major, minor};

/// The types of OpenZFS and of zfs-fuse.
const FILE_SYSTEM_TYPES: [&str; 2] = ["zfs", "fuse.zfs"];

/// The full name of the dataset. Blocks.
pub(super) fn dataset_of(directory: &Path) -> io::Result<String> {
    let device = fs::metadata(directory)?.dev();
    find_dataset(mounts::read()?, &format!("{}:{}", major(device), minor(device)))
        .ok_or_else(|| io::Error::other("its file system is not a ZFS dataset"))
}

/// Goes by the device, because a mount point in the table may be hidden by a later mount above it.
fn find_dataset(table: Vec<mounts::Mount>, device: &str) -> Option<String> {
    let mount = table.into_iter().find(|mount| mount.device == device)?;
    FILE_SYSTEM_TYPES.contains(&mount.kind.as_str()).then_some(mount.source)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dataset_is_found_by_its_device() {
        let mountinfo = "\
            25 1 8:1 / / rw shared:1 - ext4 /dev/sda1 rw\n\
            30 25 0:40 / /var/lib/rcond rw - zfs tank/hidden rw,xattr\n\
            31 25 0:4 / /var rw shared:7 master:2 - zfs rpool/var rw,xattr\n\
            32 25 0:343 /data /srv rw - fuse.zfs my\\040pool/a rw,user_id=0\n";
        for (device, dataset) in [("0:4", Some("rpool/var")), ("0:343", Some("my pool/a")), ("8:1", None), ("0:34", None)] {
            assert_eq!(find_dataset(mounts::parse(mountinfo), device).as_deref(), dataset, "{device}");
        }
    }
}
