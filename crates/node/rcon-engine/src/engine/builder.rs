//! What an image builder borrows from the engine: a cgroup, and the safe handling of untrusted trees of files.

use std::{
    io,
    path::{Path, PathBuf},
};

use rcon_image::Unpacker;

use crate::{
    cgroup,
    engine::Engine,
    host::{CGROUP_ROOT, cgroup_version},
    limits::KILL_DEADLINE,
    remove_tree::remove_tree,
    volume::size_of,
};

impl Engine {
    /// Who unpacks archives.
    #[must_use]
    pub fn unpacker(&self) -> Unpacker {
        self.inner.options.unpacker.clone()
    }

    /// The cgroup for the steps of a build, beside those of containers.
    #[must_use]
    pub fn build_cgroup(&self, build: &str) -> PathBuf {
        self.inner.options.cgroup_parent.join(format!("build-{build}"))
    }

    /// Removes the cgroup of a build. The steps of a killed daemon may still be exiting, and are waited for. Blocks.
    ///
    /// # Errors
    /// When a process is still in it.
    pub fn remove_build_cgroup(&self, build: &str) -> io::Result<()> {
        cgroup::remove_when_empty(&cgroup::directories(Path::new(CGROUP_ROOT), cgroup_version(), &self.build_cgroup(build)), KILL_DEADLINE)
    }
}

/// Removes a directory of any depth, if it exists.
///
/// # Errors
/// When something in it cannot be removed.
pub fn remove_directory(path: &Path) -> io::Result<()> {
    if path.exists() { remove_tree(path) } else { Ok(()) }
}

/// The bytes of the files below a directory.
#[must_use]
pub fn directory_bytes(path: &Path) -> u64 {
    size_of(path)
}
