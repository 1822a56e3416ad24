//! When an image grows or shrinks, and when its snapshots give way to the service. Pure.

use crate::limits::{
    REPLICA_DROP_PERCENT, REPLICA_GROW_PERCENT, REPLICA_HOST_MARGIN_BYTES, REPLICA_LIVE_PERCENT, REPLICA_PAUSE_PERCENT,
    REPLICA_SHRINK_BYTES, REPLICA_STEP_BYTES,
};

/// The usage of a file system, in bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Space {
    pub(crate) size: u64,
    pub(crate) used: u64,
    /// What btrfs has set aside for data, and needs for metadata. Beyond `size`, snapshots and new files fail, however little is used.
    pub(super) allocated: u64,
    pub(super) has_history: bool,
}

impl Space {
    /// The size that an image should have if `incoming` bytes are about to be written. It is at least `least`.
    /// Usage that may be history adds only a quarter, and only when a writer is faster than its deletion.
    pub(super) fn desired_size(self, least: u64, incoming: u64) -> u64 {
        let is_urgent = self.allocated > self.size || (self.has_history && self.must_drop_snapshots());
        let least = least.max(if is_urgent { self.size + self.size / 4 } else { 0 });
        let expected = Self { size: self.size.max(round_up(least)), used: self.used + incoming, ..self };
        let is_due = expected.reaches(REPLICA_GROW_PERCENT) && (incoming > 0 || !self.has_history);
        if is_due { whole_steps(expected.used * 2) } else { expected.size }
    }

    /// The size to grow to if the disk allows at most `limit`. A `least` that does not fit is not approached: it may be mistyped.
    pub(super) fn attainable_size(self, least: u64, incoming: u64, limit: u64) -> u64 {
        self.desired_size(if least > limit { 0 } else { least }, incoming).min(limit)
    }

    /// Of a host's disk: what an image leaves free when it grows to its requested size, or beyond that.
    pub(super) fn margin(self, is_requested: bool) -> u64 {
        if is_requested { (self.size / 10).min(REPLICA_HOST_MARGIN_BYTES) } else { self.size / 5 }
    }

    /// How much of a host's disk images may still take.
    pub(super) fn spare(self, is_requested: bool) -> u64 {
        whole_steps(self.size.saturating_sub(self.used).saturating_sub(self.margin(is_requested)))
    }

    /// The size after one step of shrinking. An image shrinks until it is a third full, which is far from growing again.
    pub(crate) fn shrunk_size(self, least: u64) -> u64 {
        round_up(least.max(self.used * 3).max(self.size.saturating_sub(REPLICA_SHRINK_BYTES)))
    }

    /// The least size that leaves btrfs room beside its chunks.
    pub(super) fn size_for_chunks(self) -> u64 {
        round_up(self.allocated + self.allocated / 4)
    }

    /// Whether an image with history must grow or lose some of that. One that cannot grow keeps it for as long as it takes snapshots.
    pub(super) fn is_crowded(self, can_grow: bool) -> bool {
        self.has_history && self.reaches(if can_grow { REPLICA_GROW_PERCENT } else { REPLICA_PAUSE_PERCENT })
    }

    /// Whether the files of the volumes alone call for a larger image.
    pub(super) fn is_outgrown_by(self, live: u64) -> bool {
        Self { used: live, ..self }.reaches(REPLICA_LIVE_PERCENT)
    }

    pub(super) fn allows_snapshot(self) -> bool {
        !self.reaches(REPLICA_PAUSE_PERCENT)
    }

    /// A standby keeps the room that its promotion needs.
    pub(super) fn allows_receiving(self) -> bool {
        self.allocated <= self.size && !self.must_drop_snapshots()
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

pub(super) fn round_up(bytes: u64) -> u64 {
    whole_steps(bytes.saturating_add(REPLICA_STEP_BYTES - 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn space(size_mib: u64, used_mib: u64) -> Space {
        Space { size: size_mib << 20, used: used_mib << 20, ..Space::default() }
    }

    #[test]
    fn an_image_grows_until_it_is_half_full() {
        for (used, least, incoming, expected) in [(700, 256, 0, 1024), (720, 256, 0, 1440), (720, 2040, 0, 2048), (0, 0, 2048, 4096)] {
            assert_eq!(space(1024, used).desired_size(least << 20, incoming << 20) >> 20, expected);
        }
        assert_eq!(Space { allocated: 1025 << 20, ..space(1024, 0) }.desired_size(0, 0) >> 20, 1280);
    }

    #[test]
    fn an_image_with_history_grows_only_for_files_or_to_stay_writable() {
        let with_history = |used| Space { has_history: true, ..space(1024, used) };
        for (used, incoming, expected) in [(720, 0, 1024), (900, 0, 1024), (930, 0, 1280), (720, 16, 1472)] {
            assert_eq!(with_history(used).desired_size(0, incoming << 20) >> 20, expected);
        }
        for (used, expected) in [(700, [false, false]), (720, [true, false]), (880, [true, true])] {
            assert_eq!([true, false].map(|can_grow| with_history(used).is_crowded(can_grow)), expected);
        }
        assert!(!space(1024, 1000).is_crowded(true));
        assert_eq!([600, 620].map(|live: u64| with_history(720).is_outgrown_by(live << 20)), [false, true]);
    }

    #[test]
    fn usage_takes_what_the_disk_has_and_a_requested_size_all_or_nothing() {
        for (used, least, expected) in [(0, 1200, 1200), (0, 9000, 1024), (720, 0, 1200), (720, 9000, 1200)] {
            assert_eq!(space(1024, used).attainable_size(least << 20, 0, 1200 << 20) >> 20, expected);
        }
    }

    #[test]
    fn images_leave_a_margin_on_the_disk_of_the_host_and_a_fifth_beyond_their_requested_size() {
        for (size, used, expected) in [(102_400, 92_160, [8192, 0]), (102_400, 51_200, [49_152, 30_720]), (1000, 950, [0, 0])] {
            assert_eq!([true, false].map(|is_requested| space(size, used).spare(is_requested) >> 20), expected);
        }
    }

    #[test]
    fn an_image_shrinks_in_steps_to_its_requested_size_and_does_not_grow_again_at_once() {
        for (size, used, least, expected) in [(688, 10, 256, 256), (688, 10, 300, 304), (1024, 160, 256, 480), (8192, 10, 256, 7168)] {
            assert_eq!(space(size, used).shrunk_size(least << 20) >> 20, expected);
            assert_eq!(space(expected, used * 2).desired_size(least << 20, 0) >> 20, expected);
        }
        let grown = space(space(1024, 720).desired_size(0, 0) >> 20, 500);
        assert!(grown.shrunk_size(0) >= grown.size);
    }
}
