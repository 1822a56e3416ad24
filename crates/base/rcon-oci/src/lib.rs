//! What a container is to the runtime, and how one talks to its shim: values and bytes, no I/O.
//!
//! In: a [`ContainerSpec`] (what the engine knows of a container) and [`HostFacts`] (what the host is able to do).
//! Out: an OCI runtime specification with Docker's defaults ([`runtime_spec`]), the shim's protocol ([`shim`]) and the
//! records of a container's log ([`log`]).
//! Nothing here opens a file or a socket, reads a clock, or knows the environment.

mod assemble;
mod capability;
mod device;
mod error;
mod host;
mod limit;
mod links;
mod mount;
mod path;
mod resource;
mod security;
mod spec;
mod sysctl;

pub mod log;
pub mod platform;
pub mod rules;
pub mod seccomp;
pub mod shim;
pub mod signal;
pub mod user;

pub use assemble::{DEFAULT_PATH, runtime_spec};
pub use capability::{DEFAULT_CAPABILITIES, EVERY_CAPABILITY, capabilities_of};
pub use device::{Device, DeviceKind, DeviceMapping, DeviceRule};
pub use error::SpecError;
pub use host::{Architecture, CgroupVersion, Controllers, HostFacts, IndexSet, IndexSetError, KernelVersion};
pub use limit::{Limit, LimitKind};
pub use links::resolve_links;
pub use mount::{INIT_DESTINATION, SHM_SIZE_BYTES};
pub use path::{MASKED_PATHS, READ_ONLY_PATHS};
pub use resource::{BlockIoKind, BlockIoLimit, Ceiling, CgroupWrite, MIN_MEMORY_BYTES, Resources, cgroup_writes};
pub use security::{CgroupNamespace, IpcNamespace, PidNamespace, Security};
pub use spec::{
    CapabilityChanges, ContainerSpec, EtcFiles, MountKind, MountSpec, Namespace, ProcessUser, RootFileSystem, SeccompChoice, SharedMemory,
    UserNamespace,
};

/// The OCI types that [`runtime_spec`] returns, so that callers need no second copy of the crate.
pub use oci_spec::runtime;
