//! Makes an export or a clone show a volume at one moment, or fail.

use std::{
    fs::File,
    os::fd::{AsFd, BorrowedFd},
    path::Path,
};

use rcon_types::VolumeName;

use super::stamp::Stamp;
use crate::error::EngineError;

/// Runs `read` on a volume's directory, and fails if anything in that changes meanwhile. Blocks.
///
/// With `is_paused`, only processes of the host can write, and the pause is not prolonged by a sync.
pub(crate) fn read_at_one_moment<T>(
    name: &VolumeName,
    data: &Path,
    is_paused: bool,
    read: impl FnOnce(BorrowedFd<'_>) -> Result<T, EngineError>,
) -> Result<T, EngineError> {
    let root = File::open(data).map_err(EngineError::io("open", data))?;
    let stamp = Stamp::take(data)?;
    if !is_paused {
        // A write through a mapping changes a file's times only if the page is clean. A disk that fails writes must still be exported.
        let _ = rustix::fs::syncfs(&root);
    }
    // A change is the more useful error: it can also make the reading fail.
    let outcome = read(root.as_fd());
    match stamp.change(data) {
        Ok(Some(latest)) => Err(EngineError::VolumeChangedWhileRead { volume: name.to_string(), latest }),
        unchanged => outcome.and_then(|value| unchanged.map(|_| value)),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::volume::tests::volume;

    #[test]
    fn a_change_of_a_file_that_has_been_read_fails_the_reading() {
        let (dir, name) = (tempfile::tempdir().unwrap(), volume("data").name);
        let rows = dir.path().join("rows");
        fs::write(&rows, "old").unwrap();
        for is_paused in [false, true] {
            read_at_one_moment(&name, dir.path(), is_paused, |_| Ok(fs::read(&rows).unwrap())).unwrap();
            let write = |_: BorrowedFd<'_>| fs::write(&rows, "new").map_err(EngineError::io("write to", &rows));
            let failure = read_at_one_moment(&name, dir.path(), is_paused, write).unwrap_err().failure();
            assert!(failure.message.contains("`rows`") && failure.hint.unwrap().contains("--pause"));
        }
    }
}
