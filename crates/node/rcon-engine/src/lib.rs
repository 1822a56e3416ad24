//! The containers of this host: create, start, stop, exec, attach, logs, remove.
//!
//! In: requests of the agent, and what shims say of the containers they hold. Out: records, streams and [`Event`]s.
//! A container lives below a shim that outlives this process; the engine's store says what ought to be, the shims say
//! what is, and [`Engine::open`] makes the two agree again after whatever happened.
//!
//! The engine never touches a network: the agent makes the namespace, hands over its path at the start, and removes it
//! after the end. So it starts nothing by itself either: that a restart policy wants a container to run again is in its record
//! ([`Restarts`]), and the agent acts on it.

mod apparmor;
mod archive;
mod btrfs;
mod cdi;
mod cgroup;
mod confine;
mod device;
mod diff;
mod docker_layout;
mod engine;
mod error;
mod event;
mod file_id;
mod files;
mod health;
mod host;
mod idmapped;
mod late_limits;
mod layer_mounts;
mod layout;
mod limits;
mod lock;
mod log;
mod mounts;
mod names;
mod overlay;
mod paths;
mod plan;
pub mod plugin;
mod private_mounts;
mod processes;
mod propagation;
mod quota;
mod read_only_sockets;
mod record;
mod recovery;
mod removals;
mod replica;
mod request;
mod restart;
mod root;
mod rootfs;
mod running;
mod set_aside;
mod shared_memory;
mod shim;
mod signal;
mod snapshots;
mod socket_mount;
mod step;
mod store;
mod stream;
mod summary;
mod unrecorded;
mod usage;
mod volume;
mod zfs;

use rcon_image::remove_tree;

pub use archive::{ArchiveInput, ArchiveOutput};
pub use cdi::CdiDirs;
pub use diff::{ChangeKind, FileChange};
pub use engine::migrate;
pub use engine::{
    AnonymousVolume, CommitRequest, DiskUsage, Engine, EngineOptions, FileInfo, FileKind, FileOwner, ImageUsage, PrunedVolumes, ReadFiles,
    WaitCondition, directory_bytes, remove_directory,
};
pub use error::EngineError;
pub use event::{Event, EventKind, Recorder, VolumeEvent, VolumeEventKind};
pub use health::{Health, HealthCheck, HealthRequest, HealthStatus, Probe};
pub use idmapped::Remap;
pub use layer_mounts::{LayerMounts, with_layer_mounts};
pub use log::{Cursor, ForwardedLog, LogDriver, LogSettings, OpenLine, SequenceReader, log_drivers};
pub use mounts::{MountPoint, MountPointSource};
pub use paths::ContainerFiles;
pub use processes::Processes;
pub use rcon_oci::log::Rotation;
/// What a container may use, do and see; the same values that the runtime's specification is made of.
pub use rcon_oci::{
    BlockIoKind, BlockIoLimit, CapabilityChanges, Ceiling, CgroupNamespace, DeviceMapping, IpcNamespace, Limit, PidNamespace, Resources,
    SHM_SIZE_BYTES, SeccompChoice, Security, SpecError, seccomp::SeccompProfile,
};
pub use record::{ContainerRecord, ContainerState, Exit};
pub use replica::{HistoryEntry, IncomingSnapshot, ReplicaInfo, ReplicaSettings, ReplicaSnapshot, SnapshotReason, replica_support};
pub use request::{
    AttachRequest, CreateRequest, Created, ExecRequest, ListFilter, LogQuery, NetworkFiles, NetworkNamespace, StopRequest, WindowSize,
};
pub use restart::{RestartPolicy, Restarts};
pub use root::{Storage, StorageDriver};
pub use running::{ReplacedFile, find_replaced_files};
pub use set_aside::{SetAside, read_set_aside};
pub use signal::{parse_signal, signal_name};
pub use step::{StepLimits, StepMount, StepMountSource, StepRequest};
pub use stream::{InputFrame, IoSession, LogEntry, LogStream, OutputFrame, StreamKind};
pub use usage::Usage;
pub use volume::{
    PathContent, PathReader, VolumeContent, VolumeInfo, VolumeRecord, VolumeRequest, VolumeSummary, VolumeUse, labels as volume_labels,
    volume_drivers,
};
