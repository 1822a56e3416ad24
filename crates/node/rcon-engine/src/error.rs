//! What can go wrong with a container, and how to mend it.

use std::{collections::BTreeMap, io, path::PathBuf};

use rcon_image::ImageError;
use rcon_oci::{SpecError, rules};
use rcon_types::{
    Failure, FailureKind, NameError,
    failure::{Reason, untyped},
};
use thiserror::Error;

use crate::record::ContainerState;

/// The `what` of [`EngineError::Invalid`] for a subpath that leads nowhere.
pub(crate) const VOLUME_SUBPATH: &str = "volume-subpath";
/// The `action` of [`EngineError::State`] for joining a container's namespaces.
pub(crate) const SHARE_NAMESPACES: &str = "share the namespaces of";
const SET_ASIDE: &str = "`rconctl doctor` shows how to recover or delete a container that is set aside";

/// Whether `rconctl rm` accepts all these users. Backups, and containers that are set aside or being created, have a description instead.
fn are_names(users: &[String]) -> bool {
    users.iter().all(|user| rcon_types::ContainerName::parse_long(user).is_ok())
}

/// A failed operation on containers.
#[derive(Debug, Error)]
pub enum EngineError {
    /// A file, directory or mount could not be handled.
    #[error("could not {action} `{}`", path.display())]
    Io {
        /// What was attempted.
        action: &'static str,
        /// On what.
        path: PathBuf,
        /// Why not.
        #[source]
        source: io::Error,
    },
    /// Another daemon has the data directory.
    #[error("another rcond (process {pid}) is using the data directory `{}`", data_dir.display())]
    Locked {
        /// The directory.
        data_dir: PathBuf,
        /// The process that holds it.
        pid: String,
    },
    /// The images failed.
    #[error(transparent)]
    Image(#[from] ImageError),
    /// No container of that name or id.
    #[error("no such container: `{0}`")]
    Unknown(String),
    /// The start of an id fits several containers.
    #[error("`{prefix}` is ambiguous: it is a prefix of {count} container ids")]
    Ambiguous {
        /// What was asked for.
        prefix: String,
        /// How many fit.
        count: usize,
    },
    /// The name is taken.
    #[error("the name `{name}` is already in use by container {holder}")]
    NameTaken {
        /// The name.
        name: String,
        /// Short id of who has it.
        holder: String,
    },
    /// A name that is none.
    #[error("invalid container name")]
    Name(#[from] NameError),
    /// Limits or rights that make no sense, or that this host cannot grant.
    #[error(transparent)]
    Confinement(#[from] SpecError),
    /// The kernel refused a limit of a running container.
    #[error("the kernel refused `{value}` for `{}`", file.display())]
    Limit {
        /// The cgroup's file.
        file: PathBuf,
        /// What was written.
        value: String,
        /// Why not.
        #[source]
        source: io::Error,
    },
    /// The host's ps failed.
    #[error("could not list processes with ps: {reason}")]
    Ps {
        /// What it said.
        reason: String,
    },
    /// A part of a request that cannot be.
    #[error("invalid {what}: {reason}")]
    Invalid {
        /// Which part.
        what: &'static str,
        /// Why.
        reason: String,
    },
    /// A container cannot get the CDI devices that it requests.
    #[error("{reason}")]
    Devices {
        /// Why, and what to do.
        reason: String,
    },
    /// Something that only the host's own users may have.
    #[error("{reason}")]
    Users {
        /// What.
        reason: &'static str,
    },
    /// The container runs already.
    #[error("container `{0}` is already running")]
    Running(String),
    /// The container was made to keep no log.
    #[error("container `{0}` has no log")]
    NoLog(String),
    /// The host's journal cannot be written or read.
    #[error("the host's journal cannot be used: {reason}")]
    Journal {
        /// Why.
        reason: String,
    },
    /// The container's processes are frozen.
    #[error("container `{0}` is paused")]
    Paused(String),
    /// The container is in a state in which this cannot be done.
    #[error("cannot {action} container `{container}`: it is {state}")]
    State {
        /// What was attempted.
        action: &'static str,
        /// Its name.
        container: String,
        /// What it is.
        state: ContainerState,
    },
    /// The container could not be started.
    #[error("could not start container `{container}`: {reason}")]
    Start {
        /// Its name.
        container: String,
        /// What the runtime said.
        reason: String,
        /// 125, 126 or 127, as `docker run` exits.
        exit_code: i32,
        /// The typed reason, if the engine refused before the runtime ran.
        cause: Option<Reason>,
    },
    /// A command could not be started in a container.
    #[error("could not run `{command}` in container `{container}`: {reason}")]
    Exec {
        /// Its name.
        container: String,
        /// The program.
        command: String,
        /// What the runtime said.
        reason: String,
        /// 126 or 127, as `docker exec` exits.
        exit_code: i32,
    },
    /// A step of a build could not be run.
    #[error("could not run the step: {reason}")]
    Step {
        /// What the runtime or the kernel reported.
        reason: String,
    },
    /// The container's shim did not answer as it should.
    #[error("the shim of container `{container}` failed: {reason}")]
    Shim {
        /// The container's name.
        container: String,
        /// In which way.
        reason: String,
    },
    /// The store failed.
    #[error("could not {action} the engine's store")]
    Store {
        /// What was attempted.
        action: &'static str,
        /// Why not.
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// No volume of that name.
    #[error("no such volume: `{0}`")]
    UnknownVolume(String),
    /// A volume of that name is there already, and another one.
    #[error("a volume named `{name}` already exists, with driver `{driver}` and {}", describe(options))]
    VolumeDiffers {
        /// The name.
        name: String,
        /// The driver of the one that is there.
        driver: String,
        /// Its options.
        options: BTreeMap<String, String>,
    },
    /// Containers have the volume among their mounts.
    #[error("volume `{volume}` is in use by {}", users.join(", "))]
    VolumeInUse {
        /// The volume.
        volume: String,
        /// Names of the containers.
        users: Vec<String>,
    },
    /// Running containers have a mount that the daemon has lost: it is in a new mount namespace, or its data was mounted anew.
    #[error("rcond no longer sees the mount at `{}` that running containers ({}) use", path.display(), users.join(", "))]
    MountLost {
        /// The mount point.
        path: PathBuf,
        /// Names of the containers.
        users: Vec<String>,
    },
    /// There is a directory of that name, but no record.
    #[error("volume `{0}` is set aside: its directory exists, but rcond has no record of it")]
    VolumeSetAside(String),
    /// Only an empty volume can be filled.
    #[error("volume `{0}` is not empty")]
    VolumeHasFiles(String),
    /// A volume was to go only as it had been seen.
    #[error("volume `{0}` has been used in the meantime")]
    VolumeUsedSince(String),
    /// The files of a volume have changed since they were copied.
    #[error("volume `{volume}` has been written to in the meantime; the latest change was to `{latest}`")]
    VolumeChanged {
        /// The volume.
        volume: String,
        /// A path in it.
        latest: String,
    },
    /// A copy of a volume would miss what a process writes later.
    #[error("a process of the host has `{file}` open for writing in volume `{volume}`")]
    VolumeOpenForWriting {
        /// The volume.
        volume: String,
        /// A path in it.
        file: String,
    },
    /// An export or a clone would show a state that the volume never had.
    #[error("volume `{volume}` changed while it was read; the latest change was to `{latest}`")]
    VolumeChangedWhileRead {
        /// The volume.
        volume: String,
        /// A path in it.
        latest: String,
    },
    /// No driver of that name.
    #[error("unknown volume driver `{0}`")]
    UnknownDriver(String),
    /// A volume plugin refused, or did not answer.
    #[error("the volume plugin `{plugin}` failed: {reason}")]
    Plugin {
        /// Its name.
        plugin: String,
        /// What it said.
        reason: String,
    },
    /// What `--mount` is to bind is not there.
    #[error("bind source path does not exist: {0}")]
    NoBindSource(String),
    /// Nothing is at that path of the container.
    #[error("there is no `{0}` in the container")]
    NoFile(String),
    /// A limit of this host is reached.
    #[error("this host has reached its limit of {limit} {what}")]
    TooMany {
        /// Of what.
        what: &'static str,
        /// The limit.
        limit: usize,
    },
    /// The state of a replica, or of one of its volumes, does not allow the operation.
    #[error("{0}")]
    Replica(String),
    /// `btrfs send` or `btrfs receive` has failed by itself, as with a parent snapshot that it cannot use.
    #[error("btrfs could not transfer the snapshot")]
    SnapshotStream(#[source] io::Error),
    /// The engine is being shut down.
    #[error("the engine is shutting down")]
    ShuttingDown,
}

impl EngineError {
    /// Makes an I/O error one of this crate; for `map_err`.
    pub(crate) fn io(action: &'static str, path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| Self::Io { action, path, source }
    }

    /// The same for an action on a step of a build that concerns no file.
    pub(crate) fn step(action: &'static str) -> impl FnOnce(io::Error) -> Self {
        move |error| Self::Step { reason: format!("failed to {action}: {error}") }
    }

    pub(crate) fn replica(reason: impl Into<String>) -> Self {
        Self::Replica(reason.into())
    }

    /// Whether the disk (or the quota) was full.
    #[must_use]
    pub fn is_disk_full(&self) -> bool {
        match self {
            Self::Io { source, .. } => matches!(source.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded),
            Self::Image(image) => image.is_disk_full(),
            Self::SnapshotStream(source) => source.to_string().contains(DISK_FULL),
            Self::Store { source, .. } => [DISK_FULL, OVER_QUOTA].iter().any(|text| source.to_string().contains(text)),
            _ => false,
        }
    }

    /// What a command that ran a program ends with when the program could not be run.
    pub(crate) fn exit_code(&self) -> Option<u8> {
        match self {
            Self::Start { exit_code, .. } | Self::Exec { exit_code, .. } => u8::try_from(*exit_code).ok(),
            _ => None,
        }
    }

    /// The failure as it crosses processes.
    #[must_use]
    pub fn failure(&self) -> Failure {
        match self {
            Self::Image(image) => {
                let failure = image.failure();
                return Failure { hint: self.hint().or(failure.hint), ..failure };
            }
            Self::Confinement(error) => return error.failure(),
            _ => {}
        }
        if self.is_disk_full() {
            let hint = "the disk is full; free some space and try again, nothing half-written was kept";
            return Failure::from_error(FailureKind::ResourceExhausted, self).hint(hint);
        }
        let failure = Failure::from_error(self.kind(), self).exit_code(self.exit_code());
        Failure { reason: self.reason(), hint: self.hint(), ..failure }
    }

    fn reason(&self) -> Option<Reason> {
        match self {
            Self::UnknownDriver(_) => Some(Reason::UnknownDriver),
            Self::Invalid { what: VOLUME_SUBPATH, .. } => Some(Reason::MissingSubpath),
            Self::State { action: SHARE_NAMESPACES, .. } => Some(Reason::NamespaceOwnerNotRunning),
            Self::Start { cause: Some(cause), .. } => Some(*cause),
            Self::Start { reason, .. } | Self::Exec { reason, .. } => untyped::runtime_reason(reason),
            _ => None,
        }
    }

    /// What a caller can do about it.
    fn kind(&self) -> FailureKind {
        match self {
            Self::Io { .. } | Self::Image(_) | Self::Store { .. } | Self::Shim { .. } => FailureKind::Internal,
            Self::Limit { .. }
            | Self::Ps { .. }
            | Self::Devices { .. }
            | Self::Journal { .. }
            | Self::Locked { .. }
            | Self::Running(_)
            | Self::Paused(_)
            | Self::VolumeInUse { .. }
            | Self::MountLost { .. }
            | Self::VolumeHasFiles(_)
            | Self::VolumeUsedSince(_)
            | Self::VolumeChanged { .. }
            | Self::VolumeOpenForWriting { .. }
            | Self::VolumeChangedWhileRead { .. }
            | Self::Plugin { .. }
            | Self::NoLog(_)
            | Self::Replica(_)
            | Self::State { .. }
            | Self::Start { .. }
            | Self::Step { .. }
            | Self::Exec { .. } => FailureKind::FailedPrecondition,
            Self::Unknown(_) | Self::UnknownVolume(_) | Self::VolumeSetAside(_) | Self::UnknownDriver(_) | Self::NoFile(_) => {
                FailureKind::NotFound
            }
            Self::Users { .. }
            | Self::Ambiguous { .. }
            | Self::Name(_)
            | Self::Invalid { .. }
            | Self::NoBindSource(_)
            | Self::SnapshotStream(_)
            | Self::Confinement(_) => FailureKind::InvalidArgument,
            Self::NameTaken { .. } | Self::VolumeDiffers { .. } => FailureKind::AlreadyExists,
            Self::TooMany { .. } => FailureKind::ResourceExhausted,
            Self::ShuttingDown => FailureKind::Unavailable,
        }
    }

    /// How to mend it.
    fn hint(&self) -> Option<String> {
        Some(match self {
            Self::Ps { .. } => "the host's ps is used: install the package procps if it is missing, and check the options".into(),
            Self::Limit { source, .. } if source.raw_os_error() == Some(nix::libc::EBUSY) => {
                "the container uses more than that; stop it, or set a higher limit".into()
            }
            Self::Limit { .. } => {
                "a limit of a parent cgroup may prevent it; nothing was changed".into()
            }
            Self::Store { action: "open", .. } => {
                "restore engine.redb in the data directory, or move it away: volumes and containers are then kept, and `rconctl doctor` shows how to recover them"
                    .into()
            }
            Self::Io { path, source, .. } if source.kind() == io::ErrorKind::ReadOnlyFilesystem && path.ends_with("lock") => {
                "look for disk errors with `dmesg`, and then mount the data directory's file system read-write".into()
            }
            Self::Locked { .. } => "stop it first, or give this one another --data-dir and --run-dir".into(),
            Self::Unknown(_) => "`rconctl ps -a` lists the containers of this host".into(),
            Self::Ambiguous { .. } => "give more digits of the id".into(),
            Self::NameTaken { name, .. } => format!("remove that container with `rconctl rm {name}`, or choose another name"),
            Self::State { action: "remove", container, .. } => format!("stop it first with `rconctl stop {container}`, or use --force"),
            Self::State {
                action: "run a command in" | "send a signal to" | SHARE_NAMESPACES | "list the processes of",
                container,
                ..
            } => {
                format!("start it with `rconctl start {container}`")
            }
            Self::Start { exit_code: 127, .. } | Self::Exec { exit_code: 127, .. } => {
                "the program is not in the container's file system; check its name and PATH".into()
            }
            Self::Start { exit_code: 126, .. } | Self::Exec { exit_code: 126, .. } => {
                "the program exists but cannot be executed; check its mode and format".into()
            }
            Self::NoLog(container) => {
                format!("it was created with --log-driver none; `rconctl attach {container}` shows its current output")
            }
            Self::Journal { .. } => "it needs systemd-journald and journalctl; the log driver json-file works everywhere".into(),
            Self::Users { .. } => "this daemon runs with userns-remap; with --userns host the container uses the host's user namespace".into(),
            Self::Paused(container) => format!("resume it with `rconctl unpause {container}`"),
            Self::UnknownVolume(_) => "`rconctl volume ls` lists the volumes of this host".into(),
            Self::VolumeDiffers { .. } => "choose another name, or remove that volume first".into(),
            Self::Image(ImageError::InUse { users, .. }) if !are_names(users) => SET_ASIDE.into(),
            Self::VolumeInUse { users, .. } if !are_names(users) => format!("wait for any backup or creation to end; {SET_ASIDE}"),
            Self::VolumeInUse { users, .. } => format!("remove the containers first: `rconctl rm {}`", users.join(" ")),
            Self::MountLost { .. } => "stop all of these containers, and start them again; \
                rcond loses mounts if it restarts in a new mount namespace, or if its data is mounted anew".into(),
            Self::VolumeUsedSince(_) => "try again while no container uses it".into(),
            Self::VolumeChanged { .. } | Self::VolumeOpenForWriting { .. } => {
                "stop whatever writes to the volume on its host, and run the same command again".into()
            }
            Self::VolumeChangedWhileRead { .. } => {
                "use --pause, which pauses its containers meanwhile; stop any other process that writes to it".into()
            }
            Self::VolumeSetAside(name) => {
                format!("`rconctl volume create {name}` on its host makes it a volume with these files, which can be exported or removed")
            }
            Self::VolumeHasFiles(_) => "give the name of a new volume".into(),
            Self::UnknownDriver(_) => {
                "start its plugin, with a socket in /run/docker/plugins; the driver `local` is built in".into()
            }
            Self::NoBindSource(path) => {
                format!("create it with `mkdir -p {}` on the node that runs the container", shlex::try_quote(path).ok()?)
            }
            Self::ShuttingDown => "try again when rcond is back".into(),
            Self::TooMany { .. } => "remove containers that are not needed with `rconctl rm`".into(),
            _ => return None,
        })
    }
}

fn describe(options: &BTreeMap<String, String>) -> String {
    let pairs: Vec<_> = options.iter().map(|(key, value)| format!("{key}={value}")).collect();
    if pairs.is_empty() { "no options".into() } else { format!("options {}", pairs.join(" ")) }
}

/// How the C library says ENOSPC; the store's errors come as text.
const DISK_FULL: &str = "No space left on device";
/// The same for EDQUOT.
const OVER_QUOTA: &str = "Disk quota exceeded";

impl From<rules::Invalid> for EngineError {
    fn from(rules::Invalid { what, reason }: rules::Invalid) -> Self {
        Self::Invalid { what, reason }
    }
}

impl From<EngineError> for Failure {
    fn from(error: EngineError) -> Self {
        error.failure()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_users_with_a_name_are_suggested_for_removal() {
        let hint = |user: &str| EngineError::VolumeInUse { volume: "data".into(), users: vec![user.into()] }.hint().unwrap();
        assert_eq!(hint("web.1.x7"), "remove the containers first: `rconctl rm web.1.x7`");
        assert!(hint(&"n".repeat(255)).starts_with("remove"));
        assert!(hint("a backup or a container that is being created").starts_with("wait"));
    }

    #[test]
    fn the_path_in_a_suggested_command_is_one_word() {
        let hint = EngineError::NoBindSource("/srv/my data;reboot".into()).failure().hint.unwrap();
        assert!(hint.contains("`mkdir -p '/srv/my data;reboot'`"), "{hint}");
    }
}
