//! What images leave free on a disk.
//!
//! Whoever fills a disk to its last byte takes the host's logs and databases and the daemon's own records with it. So what comes from others
//! stops before that, whatever its headers promised.

use std::{io, os::fd::AsFd};

use rustix::fs::{StatVfs, fstatvfs};

/// Most that is left free, bytes; of a small disk a fiftieth.
const RESERVE_BYTES: u64 = 256 << 20;
/// Which part of a small disk, and of the files that a file system can have, is left free.
const RESERVE_PART: u64 = 50;
/// Most bytes written between two looks at the disk.
const LOOK_BYTES: u64 = 8 << 20;

/// Counts what is written, and looks at the disk now and then; the less is free, the more often.
#[derive(Debug, Default)]
pub(crate) struct Room {
    /// What may be written before the next look, bytes.
    known_bytes: u64,
}

impl Room {
    /// Says that so much will be written to the disk of a file or directory.
    ///
    /// # Errors
    /// As a full disk, when no more than the reserve would be left.
    pub(crate) fn take(&mut self, disk: impl AsFd, bytes: u64) -> io::Result<()> {
        if let Some(rest) = self.known_bytes.checked_sub(bytes) {
            self.known_bytes = rest;
            return Ok(());
        }
        let free = beyond_reserve(&fstatvfs(disk)?);
        if free < bytes {
            return Err(io::Error::new(io::ErrorKind::StorageFull, "the disk is full, apart from the space reserved for the host"));
        }
        // Others write, too.
        self.known_bytes = ((free - bytes) / 2).min(LOOK_BYTES);
        Ok(())
    }
}

/// Bytes that may still be written.
fn beyond_reserve(disk: &StatVfs) -> u64 {
    // A file system that makes its tables of files as it goes says 0.
    if disk.f_files > 0 && disk.f_favail <= disk.f_files / RESERVE_PART {
        return 0;
    }
    let reserve = (disk.f_blocks.saturating_mul(disk.f_frsize) / RESERVE_PART).min(RESERVE_BYTES);
    disk.f_bavail.saturating_mul(disk.f_frsize).saturating_sub(reserve)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_part_of_the_disk_and_of_its_files_stays_free() {
        let disk = |f_bavail, f_favail, f_files| StatVfs {
            f_bsize: 4096,
            f_frsize: 4096,
            f_blocks: 25_000,
            f_bfree: f_bavail,
            f_bavail,
            f_files,
            f_ffree: f_favail,
            f_favail,
            f_fsid: 0,
            f_flag: rustix::fs::StatVfsMountFlags::empty(),
            f_namemax: 255,
        };
        for (disk, expected) in [
            (disk(501, 1000, 5000), 4096),
            (disk(501, 0, 0), 4096),
            (disk(500, 1000, 5000), 0),
            (disk(501, 100, 5000), 0),
            (StatVfs { f_blocks: 1 << 40, ..disk(RESERVE_BYTES / 4096 + 2, 0, 0) }, 8192),
        ] {
            assert_eq!(beyond_reserve(&disk), expected);
        }
    }
}
