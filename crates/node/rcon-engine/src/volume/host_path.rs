//! Looks at a path of the host that services bind. Nothing is created there.

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{
    baseline::hash,
    bind::{BindReader, Snapshot},
};
use crate::limits::BIND_REPORT;

/// What a host has at a path.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub enum PathContent {
    /// Nothing.
    Absent,
    /// A file, a socket or a device.
    NoDirectory,
    /// Something of a file server, which is not read.
    External,
    /// A directory without files.
    Empty,
    /// A directory with files, or something that cannot be read.
    #[default]
    Data,
}

/// Reads one path, again and again.
#[derive(Debug, Default)]
pub struct PathReader(Arc<BindReader<(PathContent, u64)>>);

impl PathReader {
    /// What is there, and a number that is equal on hosts that see the same one, or 0. A path that hangs is as it was read last.
    pub async fn read(&self, path: &str) -> (PathContent, u64) {
        let owned = PathBuf::from(path);
        if let Err(error) = self.0.read_with(move || look(&owned), BIND_REPORT).await {
            tracing::debug!(path, %error, "reporting a bound path as it was read last");
        }
        self.0.last()
    }
}

/// Blocks.
fn look(path: &Path) -> (PathContent, u64) {
    let snapshot = Snapshot::of(path);
    if snapshot.is_shared() {
        return (PathContent::External, 0);
    }
    match fs::metadata(path) {
        Ok(found) => {
            // Clones of a disk have equal numbers and times, but only hosts with one kernel can share a local directory.
            let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id");
            let identity = boot.map(|boot| format!("{boot} {} {} {:?}", found.dev(), found.ino(), found.created().ok()));
            let directory = if snapshot.listing.is_empty { PathContent::Empty } else { PathContent::Data };
            let content = if found.is_dir() { directory } else { PathContent::NoDirectory };
            (content, identity.map_or(0, |identity| hash(path, identity.as_bytes())))
        }
        Err(_) if snapshot.listing.is_gone => (PathContent::Absent, 0),
        Err(_) => (PathContent::Data, 0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_keeps_its_id_when_it_gets_files() {
        let dir = tempfile::tempdir().unwrap();
        let (rows, (content, id)) = (dir.path().join("rows"), look(dir.path()));
        assert_eq!((content, look(&rows)), (PathContent::Empty, (PathContent::Absent, 0)));
        fs::write(&rows, "").unwrap();
        assert_eq!((look(dir.path()), look(&rows).0), ((PathContent::Data, id), PathContent::NoDirectory));
        assert!(id != 0 && ![0, id].contains(&look(&rows).1));
    }
}
