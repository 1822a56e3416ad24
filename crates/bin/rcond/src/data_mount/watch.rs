//! Ends the daemon when a mount or an unmount replaces a directory with its data.
//!
//! Its records would describe other files than it sees, so a prune would delete layers that are in use. An orderly end would write there too.

use std::{
    fs::{self, File, Metadata},
    io,
    os::{fd::AsFd, unix::fs::MetadataExt},
    path::Path,
    process,
    sync::Mutex,
    thread,
};

use nix::{
    errno::Errno,
    poll::{PollFd, PollFlags, PollTimeout, poll},
};

/// Keeps one watcher from exiting while another writes.
static EXITING: Mutex<()> = Mutex::new(());

/// Watches in a thread, for the life of the process.
pub(super) fn exit_if_replaced(directory: &Path, before_exit: impl FnOnce() + Send + 'static) -> io::Result<()> {
    let (mounts, original, path) = (File::open("/proc/self/mounts")?, File::open(directory)?, directory.to_owned());
    let watch = move || {
        while !is_replaced(&path, &original) {
            match poll(&mut [PollFd::new(mounts.as_fd(), PollFlags::POLLPRI)], PollTimeout::NONE) {
                Ok(_) | Err(Errno::EINTR) => {}
                Err(error) => return tracing::warn!(%error, path = %path.display(), "could not watch the mounts of a directory"),
            }
        }
        let _exiting = EXITING.lock();
        tracing::error!("the directory `{}` was replaced while rcond ran; check its mount, and start rcond again", path.display());
        before_exit();
        process::exit(1)
    };
    thread::Builder::new().name("rcon-mounts".into()).spawn(watch).map(drop)
}

fn is_replaced(path: &Path, original: &File) -> bool {
    let inode = |found: &Metadata| (found.dev(), found.ino());
    match fs::metadata(path) {
        Ok(current) => original.metadata().is_ok_and(|original| inode(&original) != inode(&current)),
        Err(error) => error.kind() == io::ErrorKind::NotFound,
    }
}
