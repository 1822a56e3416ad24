//! Finds the dataset that holds a directory.
//!
//! It does not ask `zfs list PATH`: with zfs-fuse, that fails if the mount's minor device number is above 255, as on a host with many mounts.

use std::{fs, io, os::unix::fs::MetadataExt, path::Path};

use rustix::fs::{major, minor};

/// The types of OpenZFS and of zfs-fuse.
const FILE_SYSTEM_TYPES: [&str; 2] = ["zfs", "fuse.zfs"];

/// The full name of the dataset. Blocks.
pub(super) fn dataset_of(directory: &Path) -> io::Result<String> {
    let device = fs::metadata(directory)?.dev();
    let mountinfo = fs::read("/proc/self/mountinfo")?;
    find_dataset(&String::from_utf8_lossy(&mountinfo), &format!("{}:{}", major(device), minor(device)))
        .ok_or_else(|| io::Error::other("its file system is not a ZFS dataset"))
}

/// Goes by the device, because a mount point in the table may be hidden by a later mount above it.
fn find_dataset(mountinfo: &str, device: &str) -> Option<String> {
    let line = mountinfo.lines().find(|line| line.split(' ').nth(2) == Some(device))?;
    let mut fields = line.split_once(" - ")?.1.split(' ');
    let (kind, source) = (fields.next()?, fields.next()?);
    // Of the characters that the kernel escapes, a dataset's name can have only the space.
    FILE_SYSTEM_TYPES.contains(&kind).then(|| source.replace(r"\040", " "))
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
            assert_eq!(find_dataset(mountinfo, device).as_deref(), dataset, "{device}");
        }
    }
}
