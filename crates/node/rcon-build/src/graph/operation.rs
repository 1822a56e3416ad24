//! What a step does. The derived `Serialize` puts every field here into the cache key, unless its type is [`Unkeyed`].

use serde::Serialize;

use super::{Chmod, InputId, Sharing, Unkeyed};

/// A change to a file system.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub enum Operation {
    /// `RUN`.
    Run(Run),
    /// `COPY` and `ADD`.
    Copy(Copy),
    /// `WORKDIR`.
    Mkdir(Mkdir),
}

/// Executes a program.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Run {
    /// The program and its arguments, with the shell if there is one. Never empty.
    pub arguments: Vec<String>,
    /// `NAME=VALUE` of `ENV` and `ARG`, each name once. It has `PATH`; the runtime adds `HOME` if that is missing.
    pub environment: Vec<String>,
    /// `HTTP_PROXY` and the like, with no name of `environment`. As in Docker, they do not invalidate the cache.
    pub proxy_environment: Unkeyed<Vec<String>>,
    /// Absolute.
    pub working_directory: String,
    /// `USER[:GROUP]`, by name or number; empty: root.
    pub user: String,
    /// The host name that the program sees.
    pub hostname: String,
    /// In the order of the Dockerfile.
    pub mounts: Vec<Mount>,
    /// `--network`.
    pub network: Network,
    /// `OS/ARCHITECTURE[/VARIANT]`.
    pub platform: String,
    /// A digest of the request's settings that a program can observe: network, extra hosts, limits, and which secrets exist.
    pub settings_digest: String,
}

/// The network of a `RUN` step.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub enum Network {
    /// That of the request.
    #[default]
    Default,
    /// Only loopback.
    None,
    /// The node's.
    Host,
}

/// A mount of a `RUN` step. Every target is absolute, clean and not `/`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub enum Mount {
    /// `type=bind`.
    Bind {
        /// The mount point.
        target: String,
        /// The path of its selection is the file or directory to mount.
        input: InputId,
        /// Otherwise writes succeed, and are discarded after the step.
        read_only: bool,
    },
    /// `type=cache`.
    Cache(CacheMount),
    /// `type=tmpfs`.
    Tmpfs {
        /// The mount point.
        target: String,
        /// None: the kernel's default.
        size_bytes: Option<u64>,
        /// `ro`.
        read_only: bool,
    },
    /// `type=secret`.
    Secret(Credential),
    /// `type=ssh`. The planner has put `SSH_AUTH_SOCK` into the environment.
    Ssh(Credential),
    /// A here-document that starts with `#!`: a read-only file of root with mode 0755.
    Script {
        /// The path of the file, in `/dev/pipes`.
        target: String,
        /// The script.
        content: String,
    },
}

/// A directory that outlives the build. Its content is in no cache key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct CacheMount {
    /// The mount point.
    pub target: String,
    /// Any text. Mounts share a directory if their `id`, their `permissions` and the content of their `seed` are equal.
    pub id: String,
    /// What happens while another step uses the directory.
    pub sharing: Sharing,
    /// `ro`.
    pub read_only: bool,
    /// Of a new directory without a seed.
    pub permissions: Permissions,
    /// `from` and `source`: what a new directory starts with.
    pub seed: Option<InputId>,
}

/// A secret or the socket of an SSH agent. As in Docker, the value is in no cache key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Credential {
    /// Its id in the request.
    pub id: String,
    /// The mount point; none for a secret that is only a variable.
    pub target: Option<String>,
    /// `env=`: the variable that gets the value of a secret.
    pub variable: Option<String>,
    /// Whether the step fails if the request lacks it. Otherwise nothing is mounted.
    pub required: bool,
    /// Of the file or socket.
    pub permissions: Permissions,
}

/// The owner and mode of what is mounted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Permissions {
    /// The user, as the step sees it.
    pub uid: u32,
    /// The group, as the step sees it.
    pub gid: u32,
    /// At most `0o7777`.
    pub mode: u32,
}

/// Copies files. Missing directories of the destination are created.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Copy {
    /// Copied one after the other.
    pub sources: Vec<CopySource>,
    /// Absolute and clean, but for a final `/`, which marks a directory.
    pub destination: String,
    /// `USER[:GROUP]`; names are looked up in the file system that is copied to. None: owners stay as they are.
    pub chown: Option<String>,
    /// None: modes stay as they are.
    pub chmod: Option<Chmod>,
}

/// One source of `COPY` or `ADD`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub enum CopySource {
    /// What an input selects; of a directory, its content.
    Files {
        /// The tree and the selection.
        input: InputId,
        /// Whether a selected file that is a tar archive is extracted.
        unpack: bool,
    },
    /// A here-document: a file of root with mode 0644.
    Inline {
        /// Its name if the destination is a directory.
        name: String,
        /// With variables expanded.
        content: String,
    },
}

/// Creates a directory and its parents with mode 0755. Those that exist stay as they are.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Mkdir {
    /// Absolute.
    pub path: String,
    /// `USER[:GROUP]` of new directories, as [`Copy::chown`]; none: root.
    pub chown: Option<String>,
}
