//! A mount that is taken out of the host's namespace, and put into the container's from inside.
//!
//! In between it is attached nowhere; a descriptor holds it.

use std::{
    os::fd::{AsFd, OwnedFd},
    path::{Path, PathBuf},
};

use libcontainer::syscall::{
    linux::{AT_EMPTY_PATH, AT_RECURSIVE, MOVE_MOUNT_F_EMPTY_PATH, MOVE_MOUNT_T_EMPTY_PATH, MountAttr},
    syscall::create_syscall,
};
use nix::{
    fcntl::{OFlag, open},
    sys::stat::Mode,
};

/// What to take of a source.
#[derive(Debug, Default, Clone, Copy)]
pub struct Wanted {
    /// Also what is mounted below it.
    pub recursive: bool,
    /// `MOUNT_ATTR_*` of mount_setattr(2) to set.
    pub attributes: u64,
    /// Whether what is below gets them, too.
    pub attributes_below: bool,
    /// `MS_PRIVATE` and its like; 0 leaves what the host has.
    pub propagation: u64,
}

/// The mount, and where it belongs in the container.
#[derive(Debug)]
pub struct TakenMount {
    mount: OwnedFd,
    destination: PathBuf,
}

impl TakenMount {
    /// Takes it; to be called in the host's mount namespace.
    pub fn take(source: &Path, destination: PathBuf, wanted: Wanted) -> Result<Self, String> {
        let failed = |error: &dyn std::fmt::Display| format!("could not clone the mount of `{}`: {error}", source.display());
        let below = if wanted.recursive { AT_RECURSIVE } else { 0 };
        let syscall = create_syscall();
        let mount = syscall.open_tree(libc::AT_FDCWD, source.to_str(), libc::OPEN_TREE_CLOEXEC | libc::OPEN_TREE_CLONE | below);
        let mount = mount.map_err(|error| failed(&error))?;
        if wanted.attributes != 0 || wanted.propagation != 0 {
            let attributes = MountAttr { attr_set: wanted.attributes, attr_clr: 0, propagation: wanted.propagation, userns_fd: 0 };
            let which = AT_EMPTY_PATH | if wanted.attributes_below { AT_RECURSIVE } else { 0 };
            let set = syscall.mount_setattr(mount.as_fd(), Path::new(""), which, &attributes, size_of::<MountAttr>());
            set.map_err(|error| failed(&error))?;
        }
        Ok(Self { mount, destination })
    }

    /// Where it belongs.
    pub fn destination(&self) -> &Path {
        &self.destination
    }

    /// Puts it over whatever is there; to be called in the container.
    pub fn attach(&self) -> Result<(), String> {
        let failed = |error: &dyn std::fmt::Display| format!("could not mount on `{}`: {error}", self.destination.display());
        let place = open(&self.destination, OFlag::O_PATH | OFlag::O_CLOEXEC, Mode::empty()).map_err(|error| failed(&error))?;
        let flags = MOVE_MOUNT_F_EMPTY_PATH | MOVE_MOUNT_T_EMPTY_PATH;
        create_syscall().move_mount(self.mount.as_fd(), None, place.as_fd(), None, flags).map_err(|error| failed(&error))
    }
}
