//! What happens to containers and volumes, as it happens.

use std::sync::Arc;

use rcon_types::ContainerName;

use crate::{
    health::HealthStatus,
    record::{ContainerRecord, Exit},
    volume::VolumeRecord,
};

/// Something that happened to a container. The agent acts on these; one that lags re-reads [`crate::Engine::list`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// To which, as it was then.
    pub record: Arc<ContainerRecord>,
    /// What happened.
    pub kind: EventKind,
}

/// What happened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EventKind {
    /// It was created.
    Created,
    /// Its process runs.
    Started,
    /// Its processes are frozen.
    Paused,
    /// They go on.
    Unpaused,
    /// Its health is now judged to be this.
    Health(HealthStatus),
    /// It has another name than this one.
    Renamed {
        /// What it was called.
        from: ContainerName,
    },
    /// Somebody sends it a signal.
    Signalled(i32),
    /// The kernel has killed a process of it for lack of memory.
    OutOfMemory,
    /// Its limits were changed.
    Updated,
    /// Its process has ended; its network namespace is no longer needed.
    Exited(Exit),
    /// It has ended because somebody stopped it.
    Stopped,
    /// It is gone.
    Removed,
}

/// A volume that has come or gone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VolumeEvent {
    /// Which.
    pub record: VolumeRecord,
    /// What happened.
    pub kind: VolumeEventKind,
}

/// Receives each event before the operation that caused it returns. It must not block, or call the engine.
pub trait Recorder: Send + Sync {
    /// An event of a container.
    fn container(&self, event: &Event);
    /// An event of a volume.
    fn volume(&self, event: &VolumeEvent);
}

/// What happened to a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VolumeEventKind {
    /// It was made.
    Created,
    /// It is gone.
    Removed,
}
