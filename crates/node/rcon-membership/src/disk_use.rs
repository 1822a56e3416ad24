//! How full the disk of the data directory is.

use std::{io, path::Path};

use rcon_proto::alerts::{DISK_FILLING_PERCENT, DISK_FULL_PERCENT};
use rcon_types::{Failure, FailureKind};

/// Keeps a disk near a threshold from causing repeated Raft writes and alerts.
const HYSTERESIS_PERCENT: u8 = 2;

/// The use of a file system. As with `df`, what is reserved for root counts neither as used nor as available.
#[derive(Debug, Clone, Copy)]
pub struct DiskUse {
    /// The space, in bytes.
    pub bytes: Count,
    /// The number of inodes.
    pub inodes: Count,
}

/// The use of one resource of a file system.
#[derive(Debug, Clone, Copy)]
pub struct Count {
    /// The amount in use.
    pub used: u64,
    /// The amount that an unprivileged user can still get.
    pub available: u64,
}

impl DiskUse {
    /// Measures the file system that has `path`.
    pub fn of(path: &Path) -> Result<Self, Failure> {
        let disk = rustix::fs::statvfs(path).map_err(|error| Failure::from_error(FailureKind::Internal, &io::Error::from(error)))?;
        let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
        Ok(Self {
            bytes: Count { used: bytes(disk.f_blocks.saturating_sub(disk.f_bfree)), available: bytes(disk.f_bavail) },
            inodes: Count { used: disk.f_files.saturating_sub(disk.f_ffree), available: disk.f_favail },
        })
    }

    /// Whether more than `percent` of the bytes or of the inodes are used.
    pub fn exceeds(self, percent: u8) -> bool {
        self.bytes.exceeds(percent) || self.inodes.exceeds(percent)
    }

    /// The node's `disk_pressure_percent`, given the one that it has `reported` before.
    pub(crate) fn pressure_percent(self, reported: u32) -> u32 {
        let is_reached = |step: &u8| self.exceeds(if reported >= u32::from(*step) { step - HYSTERESIS_PERCENT } else { *step });
        [DISK_FULL_PERCENT, DISK_FILLING_PERCENT].into_iter().find(is_reached).map_or(0, u32::from)
    }
}

impl Count {
    /// Whether more than `percent` of it is used.
    pub fn exceeds(self, percent: u8) -> bool {
        u128::from(self.used) * 100 > (u128::from(self.used) + u128::from(self.available)) * u128::from(percent)
    }

    /// The use after `amount` has been freed.
    pub fn after_freeing(self, amount: u64) -> Self {
        Self { used: self.used.saturating_sub(amount), available: self.available.saturating_add(amount) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_pressure_ends_only_well_below_its_threshold() {
        let mut reported = 0;
        for (used, expected) in [(89, 0), (91, 90), (89, 90), (99, 98), (97, 98), (96, 90), (88, 0)] {
            let disk = DiskUse { bytes: Count { used, available: 100 - used }, inodes: Count { used: 0, available: 0 } };
            reported = disk.pressure_percent(reported);
            assert_eq!(reported, expected, "at {used}%");
        }
    }

    #[test]
    fn a_disk_exceeds_a_threshold_by_its_bytes_or_its_inodes() {
        let count = |used, available| Count { used, available };
        // btrfs has no count of inodes.
        let disk = |bytes| DiskUse { bytes, inodes: count(0, 0) };
        assert!(!disk(count(850, 150)).exceeds(85) && disk(count(851, 149)).exceeds(85));
        assert!(!disk(count(u64::MAX, 0)).exceeds(100));
        assert!(DiskUse { bytes: count(1, 9), inodes: count(9, 1) }.exceeds(85));
        assert_eq!([149, 150].map(|freed| disk(count(900, 100).after_freeing(freed)).exceeds(75)), [true, false]);
    }
}
