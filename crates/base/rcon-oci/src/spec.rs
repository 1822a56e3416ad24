//! A container as the engine describes it to the runtime: every name is resolved.

use std::{collections::BTreeMap, path::PathBuf};

use rcon_types::{
    IdMap,
    mount::{Propagation, Recursion},
};
use serde::{Deserialize, Serialize};

use crate::{CgroupNamespace, Device, DeviceRule, Limit, Resources, seccomp::SeccompProfile};

/// A container before it has a specification. Every name is resolved (users to numbers, volumes to paths).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ContainerSpec {
    /// The runtime's name for the container: the 64 hexadecimal digits of its id.
    pub id: String,
    /// Its root file system, mounted already.
    pub root: RootFileSystem,
    /// The program and its arguments; never empty.
    pub args: Vec<String>,
    /// `KEY=VALUE`, in order; a `PATH` and `HOSTNAME` are added when absent.
    pub env: Vec<String>,
    /// Absolute path of the working directory inside; it exists.
    pub cwd: PathBuf,
    /// Who runs it.
    pub user: ProcessUser,
    /// A pseudo-terminal instead of three pipes.
    pub tty: bool,
    /// The host name inside; empty keeps that of the UTS namespace's parent.
    pub hostname: String,
    /// The NIS domain name inside; empty for none.
    pub domainname: String,
    /// Volumes, binds and tmpfs of the user, after the defaults and sorted by destination.
    pub mounts: Vec<MountSpec>,
    /// Files of the host that become the container's `/etc/hosts` and so on.
    pub etc_files: EtcFiles,
    /// Where its interfaces are.
    pub network: Namespace,
    /// Whose processes it sees.
    pub pid: Namespace,
    /// Whose shared memory and queues it sees.
    pub ipc: Namespace,
    /// Whose host name it has.
    pub uts: Namespace,
    /// Which cgroups it sees; `None` is the default of the host's cgroup version.
    pub cgroup_namespace: Option<CgroupNamespace>,
    /// Whose numbers its users have on the host; absent: the same as inside.
    pub users: Option<UserNamespace>,
    /// The cgroup, as a path from the root of each hierarchy, e.g. `/rcon/<id>`.
    pub cgroup_path: PathBuf,
    /// Labels; they become annotations.
    pub labels: BTreeMap<String, String>,
    /// Capabilities beyond or below the default.
    pub capabilities: CapabilityChanges,
    /// Which system calls are allowed.
    pub seccomp: SeccompChoice,
    /// All capabilities, no seccomp, nothing masked, all devices.
    pub privileged: bool,
    /// Set `no_new_privs`; `false` leaves the field out.
    pub no_new_privileges: bool,
    /// An AppArmor profile instead of the host's usual one for containers.
    pub apparmor: Option<String>,
    /// Neither hide nor protect paths of proc and sysfs.
    pub system_paths_unconfined: bool,
    /// Limits of its cgroup.
    pub resources: Resources,
    /// Resource limits (`ulimit`) of its processes.
    pub limits: Vec<Limit>,
    /// Kernel parameters of its namespaces.
    pub sysctls: BTreeMap<String, String>,
    /// What is at `/dev/shm`.
    pub shm: SharedMemory,
    /// Nodes of the host's devices that it gets beside the usual ones.
    pub devices: Vec<Device>,
    /// Devices that it may use besides.
    pub device_rules: Vec<DeviceRule>,
    /// How soon its processes are killed for want of memory; `None` is as soon as the daemon.
    pub oom_score_adj: Option<i32>,
    /// File mode creation mask of its processes; `None` is 0022.
    pub umask: Option<u32>,
    /// A static program of the host that reaps and forwards signals (`--init`); it gets the container's command as arguments.
    pub init: Option<PathBuf>,
}

impl ContainerSpec {
    /// A container with Docker's defaults that runs `args` as root in `root`, without a network.
    #[must_use]
    pub fn new(id: impl Into<String>, root: impl Into<PathBuf>, args: Vec<String>) -> Self {
        let id = id.into();
        Self {
            cgroup_path: PathBuf::from("/rcon").join(&id),
            hostname: id.chars().take(12).collect(),
            id,
            root: RootFileSystem { path: root.into(), read_only: false },
            args,
            env: Vec::new(),
            cwd: PathBuf::from("/"),
            user: ProcessUser::default(),
            tty: false,
            domainname: String::new(),
            mounts: Vec::new(),
            etc_files: EtcFiles::default(),
            network: Namespace::New,
            pid: Namespace::New,
            ipc: Namespace::New,
            uts: Namespace::New,
            cgroup_namespace: None,
            users: None,
            labels: BTreeMap::new(),
            capabilities: CapabilityChanges::default(),
            seccomp: SeccompChoice::Default,
            privileged: false,
            no_new_privileges: false,
            apparmor: None,
            system_paths_unconfined: false,
            resources: Resources::default(),
            limits: Vec::new(),
            sysctls: BTreeMap::new(),
            shm: SharedMemory::Own { size_bytes: None },
            devices: Vec::new(),
            device_rules: Vec::new(),
            oom_score_adj: None,
            umask: None,
            init: None,
        }
    }
}

/// The root file system of a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RootFileSystem {
    /// Absolute path on the host.
    pub path: PathBuf,
    /// Nothing below it can be written, but for mounts.
    pub read_only: bool,
}

/// Who a process runs as, in numbers of the container.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessUser {
    /// User id.
    pub uid: u32,
    /// Primary group id.
    pub gid: u32,
    /// Supplementary groups; like Docker, the primary group should be among them.
    #[serde(default)]
    pub additional_gids: Vec<u32>,
}

/// One of a container's namespaces.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Namespace {
    /// A fresh one; of the network, one with nothing but a loopback that is down.
    New,
    /// A namespace that somebody made, by the path of its handle.
    Path(PathBuf),
    /// That of the host.
    Host,
}

/// A user namespace that somebody made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UserNamespace {
    /// The file that holds it.
    pub path: PathBuf,
    /// Its numbers.
    pub ids: IdMap,
}

/// What a container has at `/dev/shm`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SharedMemory {
    /// A file system of its own, of Docker's 64 MiB where no size is given.
    Own {
        /// Its size, bytes.
        size_bytes: Option<u64>,
    },
    /// One that is mounted on the host, by its absolute path.
    Shared(PathBuf),
    /// Nothing.
    None,
}

/// One mount that the user asked for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MountSpec {
    /// Absolute path inside the container.
    pub destination: PathBuf,
    /// What is mounted there.
    pub kind: MountKind,
    /// Not writable.
    pub read_only: bool,
}

/// What a [`MountSpec`] mounts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MountKind {
    /// A file or directory of the host.
    Bind {
        /// Absolute path on the host.
        source: PathBuf,
        /// How later mounts travel.
        propagation: Propagation,
        /// What happens to mounts below it.
        recursion: Recursion,
    },
    /// Memory.
    Tmpfs {
        /// Options of mount(8).
        options: Vec<String>,
    },
}

/// Host paths that are bound over files in the container's `/etc`; an absent one leaves the image's file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct EtcFiles {
    /// For `/etc/hosts`.
    pub hosts: Option<PathBuf>,
    /// For `/etc/hostname`.
    pub hostname: Option<PathBuf>,
    /// For `/etc/resolv.conf`.
    pub resolv_conf: Option<PathBuf>,
}

/// Changes to Docker's default capabilities, named with or without `CAP_`, in any case; `ALL` is understood in both lists.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CapabilityChanges {
    /// Granted beyond the default.
    pub add: Vec<String>,
    /// Taken away.
    pub drop: Vec<String>,
}

/// Which system calls a container may make.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SeccompChoice {
    /// The default profile.
    #[default]
    Default,
    /// All.
    Unconfined,
    /// A profile of the user's own.
    Profile(SeccompProfile),
}
