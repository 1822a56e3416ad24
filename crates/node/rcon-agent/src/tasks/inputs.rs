//! What the decisions about a task are made from: its assignment, and what the node has observed of it.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use rcon_operations::{TaskContainer, TaskRun};
use rcon_proto::v1::{self, TaskStatus};
use rcon_types::Failure;

use super::{markers::Started, sockets::Sockets};

/// What the ledger says of a task.
#[derive(Debug, Clone, PartialEq)]
pub enum Assignment {
    /// It is this node's.
    Assigned(Assigned),
    /// The ledger lacks it, but no manager has confirmed the ledger.
    Unknown,
    /// It is not this node's any more.
    Removed,
}

/// A task of this node.
#[derive(Debug, Clone, PartialEq)]
pub struct Assigned {
    /// The task as it is in the log.
    pub task: Arc<v1::Task>,
    /// Its template.
    pub template: Arc<v1::Template>,
    /// Whether a manager has confirmed the ledger since this process started.
    pub confirmed: bool,
}

impl Assigned {
    /// Whether the task is to stop, and no node sends it new traffic any more.
    pub fn is_released(&self) -> bool {
        self.confirmed && self.task.is_meant_to_stop() && self.task.withdrawn_revision == 0
    }

    /// The hooks that follow each start of its container.
    pub(super) fn post_start(&self) -> &[v1::Hook] {
        self.template.task.as_ref().map_or(&[], |spec| spec.post_start.as_slice())
    }

    /// Whether it runs in the network namespace of another task.
    pub(super) fn is_network_sidecar(&self) -> bool {
        self.template.task.as_ref().is_some_and(|spec| spec.network_primary().is_some())
    }

    /// Whether the sockets of its network namespace are those of the whole host.
    pub(super) fn is_on_host_network(&self) -> bool {
        let container = self.template.task.as_ref().and_then(|task| task.container.as_ref());
        container.is_some_and(|container| container.networks.iter().any(|attachment| attachment.network == "host"))
    }
}

/// What the node knows of a task.
#[derive(Debug, Clone)]
pub struct Observed {
    /// Its container.
    pub container: Option<TaskContainer>,
    /// Whether it was started.
    pub started: Started,
    /// Whether its secrets and configs were withdrawn, since this process started.
    pub secrets_withdrawn: bool,
    /// Whether the managers have stored the certificate that it has written; none until that is known.
    pub certificate_stored: Option<Result<(), Failure>>,
    /// A final status that the container does not show: preparing or starting has failed, or the container was removed after its exit.
    pub outcome: Option<TaskStatus>,
    /// Why its image may be outdated, or its volumes lack the snapshot of a deploy, if this process has found that.
    pub image_warning: Option<Failure>,
    /// The name of a container that has to end before this one may start ([`Footprint::rival`](super::Footprint::rival)).
    pub rival: Option<String>,
    /// Whether the host is shutting down.
    pub host: HostState,
    /// One of its replicated volumes awaits a remount, or is being handed over.
    pub awaits_volume: bool,
    /// Of a sidecar: a service whose container is not yet as its next creation or start needs it.
    pub awaited_primary: Option<String>,
    /// Of a sidecar: its last start has joined a namespace that a restart of the primary has replaced since.
    pub has_lost_namespace: bool,
    /// The `post_start` hooks of its current or last run.
    pub post_start: PostStart,
    /// The last check of its anonymous volumes.
    pub volume_check: Option<VolumeCheck>,
    /// Its sockets, where [`Action::ReadSockets`](super::Action::ReadSockets) has read them.
    pub sockets: Option<Sockets>,
    /// By port, how the last of its node's HEAD requests has ended.
    pub answers: BTreeMap<u32, Answer>,
    /// The requests on those sockets, since its release.
    pub requests: Requests,
    /// How long ago it was first seen running.
    pub since_start: Duration,
    /// Whether something on this node is stopping it, or is about to.
    pub withdrawal_requested: bool,
    /// For how long the node has been withdrawing it, on such a request or because it is unhealthy.
    pub since_withdrawal: Duration,
    /// For how long it has got no new connections.
    pub since_release: Duration,
    /// How long ago its exit was noticed.
    pub since_exit: Duration,
}

impl Observed {
    /// What is known of a task before anything has been noticed about it.
    #[must_use]
    pub const fn new(container: Option<TaskContainer>, started: Started) -> Self {
        Self {
            container,
            started,
            secrets_withdrawn: false,
            certificate_stored: None,
            outcome: None,
            image_warning: None,
            rival: None,
            host: HostState::Up,
            awaits_volume: false,
            awaited_primary: None,
            has_lost_namespace: false,
            post_start: PostStart::Unknown,
            volume_check: None,
            sockets: None,
            answers: BTreeMap::new(),
            requests: Requests::NONE,
            since_start: Duration::ZERO,
            withdrawal_requested: false,
            since_withdrawal: Duration::ZERO,
            since_release: Duration::ZERO,
            since_exit: Duration::ZERO,
        }
    }
}

/// How far the host's shutdown is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HostState {
    /// It has not begun.
    Up,
    /// It has begun, but the managers may still assign tasks to this node.
    Stopping,
    /// The managers know of it.
    Announced,
}

/// The state of a run's `post_start` hooks.
#[derive(Debug, Clone)]
pub enum PostStart {
    /// This process has not started the run, and has not asked for them yet.
    Unknown,
    /// Their result is awaited.
    Pending,
    /// All have succeeded, or one has failed.
    Ended(Result<(), Failure>),
}

/// What the anonymous volumes of a container were like.
#[derive(Debug, Clone, PartialEq)]
pub struct VolumeCheck {
    /// How often the container had been started when the check began.
    starts: u32,
    /// Whether it was running then.
    was_running: bool,
    /// Those that a status lists.
    pub volumes: Vec<v1::AnonymousVolume>,
}

impl VolumeCheck {
    /// A check that began when the container was in this state.
    #[must_use]
    pub const fn new(container: &TaskContainer, volumes: Vec<v1::AnonymousVolume>) -> Self {
        Self { starts: container.starts, was_running: matches!(container.run, TaskRun::Running { .. }), volumes }
    }

    /// Whether the container has neither started nor ended since it began.
    pub(super) const fn is_current(&self, container: &TaskContainer) -> bool {
        self.starts == container.starts && self.was_running == matches!(container.run, TaskRun::Running { .. })
    }
}

/// The end of a HEAD request to a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Answer {
    /// What the task has sent.
    pub reply: Reply,
    /// The time since the first request to its port began.
    pub after: Duration,
}

/// What a task has sent for a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reply {
    /// A response with this status.
    Status(u16),
    /// The connection has ended without one.
    Invalid,
    /// Nothing in time.
    Silence,
}

impl Reply {
    /// Whether it is a response, and no server error. 501 only says that the method is unknown.
    pub(super) const fn is_good(self) -> bool {
        matches!(self, Self::Status(0..=499 | 501))
    }
}

/// The requests of a released task, as of the last look at its sockets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Requests {
    /// Whether the stop signal should wait.
    pub is_awaited: bool,
    /// Whether it waits for a moment between requests, which may be short.
    pub awaits_quiet: bool,
    /// The connections on which a stop would now interrupt a request.
    pub(super) unfinished: usize,
    /// When the requests from before the release had ended, counted from the release.
    pub(super) answered_after: Option<Duration>,
}

impl Requests {
    /// Before the first look.
    pub const NONE: Self = Self { is_awaited: false, awaits_quiet: false, unfinished: 0, answered_after: None };
}
