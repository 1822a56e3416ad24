//! One `RUN` step of a build: a container without a record or a log, which cannot outlive the daemon.
//!
//! In: layers, an empty upper directory and a process. Out: its output, its exit code, and its changes in the upper directory.
//! It is confined as a container with default settings is. Its bundle and secrets are on a tmpfs in its own mount namespace.

mod mounts;
mod process;
mod stubs;

use std::path::PathBuf;

use rcon_oci::{Limit, Resources};

pub use self::mounts::{StepMount, StepMountSource};
pub(crate) use self::process::{Pipes, StepRuntime};
use crate::request::NetworkFiles;

/// What to run. It has secrets, and so no `Debug`.
pub struct StepRequest {
    /// The name of the build, as for [`crate::Engine::build_cgroup`].
    pub build: String,
    /// As for [`crate::with_layer_mounts`].
    pub scratch: PathBuf,
    /// The root file system, bottom first.
    pub layers: Vec<PathBuf>,
    /// An empty directory of the caller, which gets the changes. They are not synced.
    pub upper: PathBuf,
    /// The program and its arguments.
    pub args: Vec<String>,
    /// `NAME=VALUE`. `PATH` and `HOME` are added if they are missing.
    pub env: Vec<String>,
    /// Absolute. It is created for the user if it is missing.
    pub workdir: PathBuf,
    /// `USER[:GROUP]`; empty: root.
    pub user: String,
    /// The host name. It is not put into the environment.
    pub hostname: String,
    /// Of several with one target, the last counts.
    pub mounts: Vec<StepMount>,
    /// The file that holds the network namespace; none: the host's.
    pub network: Option<PathBuf>,
    /// For `/etc/hosts` and `/etc/resolv.conf`, which are read-only.
    pub network_files: NetworkFiles,
    /// What the step may use.
    pub limits: StepLimits,
}

/// The limits of each step of a build.
#[derive(Debug, Clone, Default)]
pub struct StepLimits {
    /// Of its cgroup, after [`Resources::checked`].
    pub resources: Resources,
    /// Of its processes.
    pub ulimits: Vec<Limit>,
    /// Of `/dev/shm`; none: 64 MiB.
    pub shm_size_bytes: Option<u64>,
}
