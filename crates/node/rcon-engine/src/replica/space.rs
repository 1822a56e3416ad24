//! When an image grows, and when its snapshots give way to the service. Pure.

use crate::limits::{REPLICA_DROP_PERCENT, REPLICA_GROW_PERCENT, REPLICA_HOST_MARGIN_BYTES, REPLICA_PAUSE_PERCENT, REPLICA_STEP_BYTES};

/// The usage of a file system, in bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Space {
    pub(crate) size: u64,
    pub(crate) used: u64,
    /// btrfs has set nearly all space aside for data. Snapshots and new files then fail, however little of that is used.
    pub(super) lacks_metadata: bool,
}

impl Space {
    /// The size that an image should have if `incoming` bytes are about to be written. It is at least `least`.
    pub(super) fn desired_size(self, least: u64, incoming: u64) -> u64 {
        let least = least.max(if self.lacks_metadata { self.size + self.size / 4 } else { 0 });
        let expected =
            Self { size: self.size.max(whole_steps(least.saturating_add(REPLICA_STEP_BYTES - 1))), used: self.used + incoming, ..self };
        if expected.reaches(REPLICA_GROW_PERCENT) { whole_steps(expected.used * 2) } else { expected.size }
    }

    /// The size to grow to if the disk allows at most `limit`. An image never shrinks, so a `least` that does not fit is not approached:
    /// a mistyped size would take the whole disk for good.
    pub(super) fn attainable_size(self, least: u64, incoming: u64, limit: u64) -> u64 {
        self.desired_size(if least > limit { 0 } else { least }, incoming).min(limit)
    }

    /// How much of a host's disk images may still take.
    pub(super) fn spare(self) -> u64 {
        whole_steps(self.size.saturating_sub(self.used).saturating_sub((self.size / 10).min(REPLICA_HOST_MARGIN_BYTES)))
    }

    pub(super) fn allows_snapshot(self) -> bool {
        !self.reaches(REPLICA_PAUSE_PERCENT)
    }

    /// A standby keeps the room that its promotion needs.
    pub(super) fn allows_receiving(self) -> bool {
        !self.lacks_metadata && !self.must_drop_snapshots()
    }

    /// With a snapshot, even overwriting a file needs free space.
    pub(crate) fn must_drop_snapshots(self) -> bool {
        self.reaches(REPLICA_DROP_PERCENT)
    }

    fn reaches(self, percent: u64) -> bool {
        self.used >= self.size / 100 * percent
    }
}

fn whole_steps(bytes: u64) -> u64 {
    bytes - bytes % REPLICA_STEP_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_grows_until_it_is_half_full_and_never_shrinks() {
        for (used, least, incoming, expected) in [(700, 256, 0, 1024), (720, 256, 0, 1440), (720, 2040, 0, 2048), (0, 0, 2048, 4096)] {
            assert_eq!(
                Space { size: 1 << 30, used: used << 20, lacks_metadata: false }.desired_size(least << 20, incoming << 20) >> 20,
                expected
            );
        }
        assert_eq!(Space { size: 1 << 30, used: 0, lacks_metadata: true }.desired_size(0, 0) >> 20, 1280);
    }

    #[test]
    fn usage_takes_what_the_disk_has_and_a_requested_size_all_or_nothing() {
        for (used, least, expected) in [(0, 1200, 1200), (0, 9000, 1024), (720, 0, 1200), (720, 9000, 1200)] {
            let space = Space { size: 1 << 30, used: used << 20, lacks_metadata: false };
            assert_eq!(space.attainable_size(least << 20, 0, 1200 << 20) >> 20, expected);
        }
    }

    #[test]
    fn images_leave_a_margin_on_the_disk_of_the_host() {
        assert_eq!(Space { size: 100 << 30, used: 90 << 30, lacks_metadata: false }.spare(), 8 << 30);
        assert_eq!(Space { size: 1000 << 20, used: 950 << 20, lacks_metadata: false }.spare(), 0);
    }
}
