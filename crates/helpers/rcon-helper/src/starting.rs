//! One start at a time.

use std::{
    fs::{File, OpenOptions},
    io,
    os::{fd::AsFd, unix::fs::OpenOptionsExt},
    path::Path,
    time::Duration,
};

use rustix::fs::{FlockOperation, flock};
use tokio::time::timeout;

/// How long another start is waited for; every step of it has its deadline.
const LOCK_TIMEOUT: Duration = Duration::from_secs(30);

/// Held while a process starts, so that of two that start at once one takes over from the other. Released when it is dropped.
#[derive(Debug)]
pub struct Starting {
    _file: File,
}

impl Starting {
    /// Waits for its turn at the control socket `socket`.
    ///
    /// # Errors
    /// When the file beside the socket cannot be made, or another start takes too long.
    pub async fn lock(socket: &Path) -> io::Result<Self> {
        let file = open(socket)?;
        let locking = tokio::task::spawn_blocking(move || {
            flock(file.as_fd(), FlockOperation::LockExclusive)?;
            Ok(Self { _file: file })
        });
        timeout(LOCK_TIMEOUT, locking).await?.map_err(io::Error::other)?
    }

    /// The same without waiting; `None` while another one starts.
    #[must_use]
    pub fn try_lock(socket: &Path) -> Option<Self> {
        let file = open(socket).ok()?;
        flock(file.as_fd(), FlockOperation::NonBlockingLockExclusive).ok()?;
        Some(Self { _file: file })
    }
}

fn open(socket: &Path) -> io::Result<File> {
    OpenOptions::new().create(true).truncate(false).write(true).mode(0o600).open(socket.with_extension("lock"))
}
