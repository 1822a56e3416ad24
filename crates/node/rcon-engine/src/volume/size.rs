//! How much room a tree takes.

use std::{collections::HashSet, fs, os::unix::fs::MetadataExt, path::Path, time::Instant};

/// Bytes on disk of all files below a directory, those with several names once, other file systems left out. What cannot be read counts
/// nothing: it may just have been removed.
pub(crate) fn size_of(dir: &Path) -> u64 {
    size_until(dir, None).unwrap_or(0)
}

/// The same; none if the deadline passes first.
pub(crate) fn size_until(dir: &Path, deadline: Option<Instant>) -> Option<u64> {
    /// `st_blocks` counts in this unit whatever the file system's is (stat(2)).
    const BLOCK: u64 = 512;
    let Ok(root) = fs::symlink_metadata(dir) else { return Some(0) };
    let mut seen = HashSet::new();
    let mut waiting = vec![dir.to_owned()];
    let mut bytes = 0;
    while let Some(dir) = waiting.pop() {
        for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
            if deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                return None;
            }
            let Ok(metadata) = entry.metadata() else { continue };
            if metadata.dev() != root.dev() || (metadata.nlink() > 1 && !metadata.is_dir() && !seen.insert(metadata.ino())) {
                continue;
            }
            if metadata.is_dir() {
                waiting.push(entry.path());
            } else {
                bytes += metadata.blocks() * BLOCK;
            }
        }
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_with_two_names_takes_room_once() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("sub")).unwrap();
        fs::write(dir.path().join("file"), vec![1; 1 << 20]).unwrap();
        let once = size_of(dir.path());
        fs::hard_link(dir.path().join("file"), dir.path().join("sub/link")).unwrap();
        assert!(once >= 1 << 20);
        assert_eq!(size_of(dir.path()), once);
        assert_eq!(size_of(&dir.path().join("missing")), 0);
    }
}
