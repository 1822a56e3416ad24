//! Reads the directory of an `o=bind` volume with a deadline, because it may be on a file system that hangs.
//!
//! A system call cannot be cancelled, so each read has its own thread, and a volume has at most one. That thread writes no file.

use std::{
    io,
    path::Path,
    sync::{Arc, Mutex},
    thread,
    time::Duration,
};

use rcon_types::MutexExt;
use tokio::{
    sync::oneshot,
    time::{Instant, timeout_at},
};

use super::directory::{Listing, Location};

/// Reads the bound directory of one volume, or makes another `T` from bound directories.
#[derive(Debug, Default)]
pub(crate) struct BindReader<T = Snapshot> {
    lock: Arc<tokio::sync::Mutex<()>>,
    /// When the read in progress began.
    reading_since: Mutex<Option<Instant>>,
    last: Mutex<T>,
}

/// A bound directory as it was read.
#[derive(Debug, Default, Clone)]
pub(crate) struct Snapshot {
    pub(super) listing: Listing,
    pub(super) location: Option<Location>,
}

impl Snapshot {
    /// Blocks. The files of a file server are not read.
    pub(super) fn of(directory: &Path) -> Self {
        let located = Self { location: Location::of(directory), ..Self::default() };
        if located.is_shared() { located } else { Self { listing: Listing::of(directory), ..located } }
    }

    pub(super) fn is_shared(&self) -> bool {
        self.location.as_ref().is_some_and(|location| location.file_system.is_shared)
    }
}

impl BindReader {
    pub(crate) async fn read(self: &Arc<Self>, directory: &Path, limit: Duration) -> io::Result<()> {
        let directory = directory.to_owned();
        self.read_with(move || Snapshot::of(&directory), limit).await
    }
}

impl<T: Clone + Send + 'static> BindReader<T> {
    /// The result of the last read that has ended.
    pub(crate) fn last(&self) -> T {
        self.last.locked().clone()
    }

    /// Updates [`BindReader::last`]. Fails after `limit`, or at once if an earlier read has been hanging for that long.
    pub(crate) async fn read_with(self: &Arc<Self>, read: impl FnOnce() -> T + Send + 'static, limit: Duration) -> io::Result<()> {
        let late = |_| io::Error::new(io::ErrorKind::TimedOut, "its file system does not respond; repair or unmount it");
        let since = self.reading_since.locked().unwrap_or_else(Instant::now);
        let lock = timeout_at(since + limit, self.lock.clone().lock_owned()).await.map_err(late)?;
        let (reader, now, (sender, answer)) = (self.clone(), Instant::now(), oneshot::channel());
        // Not in the runtime's pool, for which the daemon waits when it exits.
        thread::Builder::new().name("volume-bind".to_owned()).spawn(move || {
            *reader.reading_since.locked() = Some(now);
            let snapshot = read();
            *reader.last.locked() = snapshot;
            *reader.reading_since.locked() = None;
            drop(lock);
            let _ = sender.send(());
        })?;
        timeout_at(now + limit, answer).await.map_err(late)?.map_err(io::Error::other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn no_second_read_begins_while_one_hangs() {
        let (short, long) = (Duration::from_millis(20), Duration::from_secs(60));
        let (reader, dir) = (Arc::<BindReader>::default(), tempfile::tempdir().unwrap());
        assert!(!reader.last().listing.is_empty);
        reader.read(dir.path(), long).await.unwrap();

        let (resume, hang) = std::sync::mpsc::channel();
        assert_eq!(reader.read_with(move || hang.recv().unwrap(), short).await.unwrap_err().kind(), io::ErrorKind::TimedOut);
        std::fs::write(dir.path().join("rows"), "").unwrap();
        assert_eq!(reader.read(dir.path(), short).await.unwrap_err().kind(), io::ErrorKind::TimedOut);
        assert!(reader.last().listing.is_empty);

        resume.send(reader.last()).unwrap();
        reader.read(dir.path(), long).await.unwrap();
        assert!(!reader.last().listing.is_empty);
    }
}
