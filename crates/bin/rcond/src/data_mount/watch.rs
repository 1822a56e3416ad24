//! Ends the daemon when a mount or an unmount replaces a directory with its data.
//!
//! Its records would describe other files than it sees, so a prune would delete layers that are in use. An orderly end would write there too.

use std::{
    fs::{self, File, Metadata},
    io,
    os::{
        fd::{AsFd, AsRawFd},
        unix::fs::MetadataExt,
    },
    path::{Path, PathBuf},
    process,
    sync::{Arc, Mutex},
    thread,
};

use nix::{
    errno::Errno,
    poll::{PollFd, PollFlags, PollTimeout, poll},
};

use super::record::MissingFlag;

/// Held from setting the flags until the exit, so that no thread clears one in between.
static EXITING: Mutex<()> = Mutex::new(());

pub(super) struct Watch {
    path: PathBuf,
    original: File,
    /// Set before the exit. They are not synced, because other threads can write to the wrong directory for as long as that takes.
    flags: Vec<MissingFlag>,
}

impl Watch {
    /// Watches in a thread, for the life of the process.
    pub(super) fn start(directory: &Path, flags: Vec<MissingFlag>) -> io::Result<Arc<Self>> {
        let mounts = File::open("/proc/self/mounts")?;
        let watch = Arc::new(Self { path: directory.to_owned(), original: File::open(directory)?, flags });
        let shared = Arc::clone(&watch);
        thread::Builder::new().name("rcon-mounts".into()).spawn(move || shared.run(&mounts))?;
        Ok(watch)
    }

    fn run(&self, mounts: &File) {
        loop {
            self.exit_if_replaced_else(|| ());
            match poll(&mut [PollFd::new(mounts.as_fd(), PollFlags::POLLPRI)], PollTimeout::NONE) {
                Ok(_) | Err(Errno::EINTR) => {}
                Err(error) => return tracing::warn!(%error, path = %self.path.display(), "could not watch the mounts of a directory"),
            }
        }
    }

    /// `action` must be quick, because it delays an exit.
    pub(super) fn exit_if_replaced_else<T>(&self, action: impl FnOnce() -> T) -> T {
        // Outside the lock, so that a hung file system does not block the watcher of another.
        let is_replaced = is_replaced(&self.path, &self.original);
        let _exiting = EXITING.lock();
        if is_replaced {
            self.flags.iter().for_each(MissingFlag::set);
            tracing::error!("the directory `{}` was replaced while rcond ran; check its mount, and start rcond again", self.path.display());
            process::exit(1)
        }
        action()
    }

    /// Leads to the watched directory, whatever is mounted or unmounted.
    pub(super) fn original_path(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.original.as_raw_fd()).into()
    }
}

fn is_replaced(path: &Path, original: &File) -> bool {
    let inode = |found: &Metadata| (found.dev(), found.ino());
    match fs::metadata(path) {
        Ok(current) => original.metadata().is_ok_and(|original| inode(&original) != inode(&current)),
        Err(error) => error.kind() == io::ErrorKind::NotFound,
    }
}
