//! Writes the allocated blocks of an image once. The first write to a block changes the metadata of the host's file system, which makes
//! a synced write in the image slower.

use std::{fs::File, ops::Range, os::unix::fs::FileExt};

use rustix::fs::{Advice, FallocateFlags, fadvise, fallocate};

/// `FALLOC_FL_WRITE_ZEROES` of Linux 6.17, for disks that need no data for it.
const WRITE_ZEROES: FallocateFlags = FallocateFlags::from_bits_retain(0x80);
/// How much is written and synced at a time.
const SLICE_BYTES: usize = 8 << 20;

/// Writes zeros to a range that is not in use, from its start, for as long as `has_time`. A failure only costs speed. Blocks.
pub(super) fn write_zeros(file: &File, range: Range<u64>, has_time: impl Fn() -> bool) {
    if range.is_empty() || fallocate(file, WRITE_ZEROES, range.start, range.end - range.start).is_ok() {
        return;
    }
    let (zeros, end) = (vec![0_u8; SLICE_BYTES], range.end);
    for offset in range.step_by(SLICE_BYTES) {
        let length = usize::try_from(end - offset).map_or(SLICE_BYTES, |left| left.min(SLICE_BYTES));
        if !has_time() || file.write_all_at(&zeros[..length], offset).and_then(|()| file.sync_data()).is_err() {
            return;
        }
        let _ = fadvise(file, offset, None, Advice::DontNeed);
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn only_the_range_is_written() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(file.path(), [1_u8; 3 * 4096]).unwrap();
        write_zeros(file.as_file(), 4096..8192, || true);
        assert_eq!(fs::read(file.path()).unwrap(), [[1_u8; 4096], [0; 4096], [1; 4096]].concat());
    }
}
