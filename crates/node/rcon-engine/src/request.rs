//! What the agent asks of the engine.

use std::{collections::BTreeMap, net::IpAddr, path::PathBuf};

use rcon_oci::{Resources, Security};
use rcon_types::Mount;

use crate::{health::HealthRequest, log::LogSettings, restart::RestartPolicy};

/// A container to be made. Empty fields take the image's default.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CreateRequest {
    /// The task whose container this is. The container's id is then derived from the task's, and its name may be longer.
    pub task: Option<rcon_types::TaskId>,
    /// Empty: two random words.
    pub name: String,
    /// Name, id or start of an id.
    pub image: String,
    /// The machine that the image must be for; none: any.
    pub platform: Option<rcon_image::Platform>,
    /// The command, or the entrypoint's arguments; empty: the image's.
    pub command: Vec<String>,
    /// Replaces the image's entrypoint (and its command); an empty text takes the entrypoint away.
    pub entrypoint: Option<String>,
    /// How many of the first words of `command` belong to `entrypoint`.
    pub entrypoint_arguments: usize,
    /// Without a `hostname`, use the start of the id even if the container has a name.
    pub hostname_from_id: bool,
    /// Paths that get an anonymous volume unless something else is mounted there, like those that the image declares.
    pub declared_volumes: Vec<String>,
    /// `KEY=VALUE`; `KEY` alone takes the variable away.
    pub env: Vec<String>,
    /// Host name inside; empty: the first 12 digits of the id.
    pub hostname: String,
    /// The NIS domain name inside; empty: none.
    pub domainname: String,
    /// `USER[:GROUP]`.
    pub user: String,
    /// Working directory inside; made when it is not there.
    pub workdir: String,
    /// Free text by key, over the image's.
    pub labels: BTreeMap<String, String>,
    /// A pseudo-terminal instead of pipes.
    pub tty: bool,
    /// Keep standard input open.
    pub open_stdin: bool,
    /// Close it with the first client that leaves it.
    pub stdin_once: bool,
    /// Remove it as soon as it has ended.
    pub auto_remove: bool,
    /// Name with or without SIG, or a number; empty: the image's, else SIGTERM.
    pub stop_signal: String,
    /// Seconds; none: the engine's default.
    pub stop_timeout_s: Option<u32>,
    /// A small first process reaps orphans and passes signals on.
    pub init: bool,
    /// How its health is probed.
    pub health: HealthRequest,
    /// What is kept of its output.
    pub log: LogSettings,
    /// Whether it runs again by itself.
    pub restart: RestartPolicy,
    /// Volumes, binds and tmpfs.
    pub mounts: Vec<Mount>,
    /// Containers whose mounts it gets, too: `CONTAINER[:ro|rw]`.
    pub volumes_from: Vec<String>,
    /// The most that its root file system may hold, with btrfs its image included; none: as much as there is room.
    pub size_bytes: Option<u64>,
    /// Limits of its cgroup.
    pub resources: Resources,
    /// What it may do and see.
    pub security: Security,
    /// Whether it is to have the host's network.
    pub host_network: bool,
    /// The agent's own notes, kept with the record.
    pub notes: String,
}

/// A container that was made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Created {
    /// Its id.
    pub id: rcon_types::ContainerId,
    /// Its name.
    pub name: rcon_types::ContainerName,
    /// What the user should know.
    pub warnings: Vec<String>,
}

/// The handle of a network namespace that the agent has made, e.g. `/run/rcond/netns/<id>`. It stays the agent's to remove.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NetworkNamespace {
    /// Where the namespace is bound.
    pub path: PathBuf,
}

/// What a container finds about its networks, in `/etc/hosts`, `/etc/resolv.conf` and its environment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NetworkFiles {
    /// Addresses with their names, for `/etc/hosts`; loopback is added by the engine.
    pub hosts: Vec<(IpAddr, Vec<String>)>,
    /// The container's own names. An update drops their lines from `/etc/hosts` even if it has no address left.
    pub own_names: Vec<String>,
    /// An update leaves `/etc/resolv.conf` as it is: the settings have not changed, and the container may have edited the file.
    pub keep_resolv_conf: bool,
    /// `nameserver` lines; empty: the host's own file is copied.
    pub nameservers: Vec<IpAddr>,
    /// `search` line.
    pub search: Vec<String>,
    /// `options` line.
    pub options: Vec<String>,
    /// The container is in the host's own network: both files begin as the host's are.
    pub of_host: bool,
    /// IPv6 is turned off on its loopback, so `localhost` must not resolve to `::1`.
    pub without_ipv6: bool,
    /// `KEY=VALUE`; what the container has of its own goes over it. Read when it starts.
    pub env: Vec<String>,
}

/// Which containers to list.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ListFilter {
    /// Those that run.
    #[default]
    Running,
    /// All.
    All,
}

/// How to stop a container.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StopRequest {
    /// Seconds between the signal and SIGKILL; none: the container's own.
    pub timeout_s: Option<u32>,
    /// Name with or without SIG, or a number; empty: the container's own.
    pub signal: String,
}

/// Which part of a log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LogQuery {
    /// Go on with what is written from now on, until the container ends.
    pub follow: bool,
    /// The last lines only.
    pub tail: Option<u64>,
    /// Not before, in ms since 1970; 0: from the start.
    pub since_ms: u64,
    /// Not after, in ms since 1970; 0: no end.
    pub until_ms: u64,
}

/// A command to run in a running container.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ExecRequest {
    /// The program and its arguments.
    pub command: Vec<String>,
    /// `KEY=VALUE`, over the container's.
    pub env: Vec<String>,
    /// `USER[:GROUP]`; empty: the container's.
    pub user: String,
    /// Empty: the container's.
    pub workdir: String,
    /// A pseudo-terminal instead of pipes.
    pub tty: bool,
    /// With all capabilities that the daemon itself has.
    pub privileged: bool,
    /// Whether input will be sent.
    pub stdin: bool,
    /// The terminal's size at the start.
    pub size: Option<WindowSize>,
    /// Makes it run once in this run of the container: a later request with the same key gets the end of its output, and its exit.
    pub key: Option<String>,
}

/// How to attach to a container.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct AttachRequest {
    /// Whether input will be sent.
    pub stdin: bool,
    /// The terminal's size when the container starts.
    pub size: Option<WindowSize>,
    /// The container waits for this reader however slow it is; another one is left behind after a while.
    pub patient: bool,
}

/// The size of a terminal, in characters.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct WindowSize {
    /// Lines.
    pub rows: u16,
    /// Characters a line.
    pub columns: u16,
}
