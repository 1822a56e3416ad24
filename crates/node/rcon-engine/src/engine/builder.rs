//! What an image builder borrows from the engine: its OCI runtime, a cgroup, and the safe handling of untrusted trees of files.

use std::{
    io,
    path::{Path, PathBuf},
};

use rcon_image::Unpacker;

use crate::{
    cgroup,
    engine::Engine,
    host::{CGROUP_ROOT, cgroup_version},
    remove_tree::remove_tree,
    volume::size_of,
};

/// The OCI runtime of this engine's containers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OciRuntime {
    /// `rcon-shim oci`. The path leads to the sealed copy in this process, so it ends with the process.
    BuiltIn(PathBuf),
    /// The configured program.
    Other(PathBuf),
}

impl Engine {
    /// The runtime for the steps of a build.
    #[must_use]
    pub fn oci_runtime(&self) -> OciRuntime {
        self.inner.options.runtime.clone().map_or_else(|| OciRuntime::BuiltIn(self.inner.shim.path()), OciRuntime::Other)
    }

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

    /// Removes the cgroup that a killed step has left. Blocks.
    ///
    /// # Errors
    /// When a process is still in it.
    pub fn remove_build_cgroup(&self, build: &str) -> io::Result<()> {
        cgroup::remove(&cgroup::directories(Path::new(CGROUP_ROOT), cgroup_version(), &self.build_cgroup(build)))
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
