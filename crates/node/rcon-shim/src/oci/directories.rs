//! Creating directories from inside a container, before its program runs.

use std::{
    os::fd::OwnedFd,
    path::{Component, Path},
};

use nix::{
    errno::Errno,
    fcntl::{AtFlags, OFlag, open, openat},
    sys::stat::{Mode, mkdirat},
    unistd::{Gid, Uid, fchdir, fchownat, getuid},
};

/// Creates what is missing of an absolute path as root's, with mode 755, and opens it.
///
/// Follows no link: this process still has descriptors of the host, which `/proc/self/fd` leads to (CVE-2024-21626).
pub fn create(path: &Path) -> Result<OwnedFd, String> {
    let walk = || {
        let flags = OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
        let mut directory = open("/", flags, Mode::empty())?;
        for component in path.components() {
            let Component::Normal(name) = component else { continue };
            match mkdirat(&directory, name, Mode::from_bits_truncate(0o755)) {
                Ok(()) if !getuid().is_root() => {
                    // Some file systems have no owners, or refuse root (NFS).
                    let _ = fchownat(&directory, name, Some(Uid::from_raw(0)), Some(Gid::from_raw(0)), AtFlags::AT_SYMLINK_NOFOLLOW);
                }
                Ok(()) | Err(Errno::EEXIST) => {}
                Err(errno) => return Err(errno),
            }
            directory = openat(&directory, name, flags, Mode::empty())?;
        }
        Ok(directory)
    };
    walk().map_err(|errno| format!("could not create the directory `{}`: {}", path.display(), errno.desc()))
}

/// Creates a directory and makes it the working directory.
pub fn enter(path: &Path) -> Result<(), String> {
    fchdir(create(path)?).map_err(|errno| format!("could not enter the directory `{}`: {}", path.display(), errno.desc()))
}
