//! What a user mounts into a container, and how Docker's three flags say it.
//!
//! Text comes in ([`Mount::from_volume_flag`] for `-v`, [`Mount::from_mount_flag`] for `--mount`, [`Mount::from_tmpfs_flag`] for
//! `--tmpfs`), a [`Mount`] or a [`MountError`] in Docker's words goes out. Whether a source exists is not known here.

mod mount_flag;
mod path;
mod tmpfs;
mod volume_flag;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::VolumeName;
pub use path::{clean_target, is_scratch};

/// On a volume that stands for a relative directory of a stack. A task's missing subpath is created in it, as the source of a bind is.
pub const DIRECTORY_LABEL: &str = "rcon.directory";

/// Something mounted into a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mount {
    /// Where, inside: an absolute path without `.`, `..` or a slash at its end, and not `/`.
    pub target: String,
    /// Nothing below it can be written.
    pub read_only: bool,
    /// What.
    pub source: MountSource,
}

/// What is mounted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MountSource {
    /// A volume; made when it is not there.
    Volume(VolumeMount),
    /// A file or directory of the host.
    Bind(BindMount),
    /// Memory.
    Tmpfs(TmpfsMount),
}

/// A volume as a mount names it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeMount {
    /// None: an anonymous one, which gets its name when the container is created.
    pub name: Option<VolumeName>,
    /// Do not fill an empty volume with what the image has at that path.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_copy: bool,
    /// A directory in the volume that is mounted instead of all of it; relative; empty for all.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub subpath: String,
    /// Who keeps it, should it have to be made; empty: `local`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub driver: String,
    /// Options for that driver.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub options: BTreeMap<String, String>,
    /// Labels, should it have to be made.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
}

/// A file or directory of the host.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BindMount {
    /// Its path on the host, absolute once it has left the command line.
    pub source: String,
    /// Make a directory where there is nothing (`-v`), instead of refusing (`--mount`).
    #[serde(default)]
    pub make_missing: bool,
    /// How later mounts below it travel between host and container.
    #[serde(default)]
    pub propagation: Propagation,
    /// What happens to mounts below it.
    #[serde(default)]
    pub recursion: Recursion,
}

/// Memory that looks like a file system.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TmpfsMount {
    /// Options of mount(8), checked, over Docker's `noexec,nosuid,nodev`.
    pub options: Vec<String>,
}

/// How mounts that are made later below a bind travel (mount_namespaces(7), "Shared subtrees"); with `R`, for all mounts below it, too.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Propagation {
    /// Neither way.
    #[default]
    RPrivate,
    /// Neither way, for the bind itself.
    Private,
    /// Both ways.
    RShared,
    /// Both ways, for the bind itself.
    Shared,
    /// From the host to the container.
    RSlave,
    /// From the host to the container, for the bind itself.
    Slave,
}

/// What happens to mounts below the source of a bind.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Recursion {
    /// They come along, and are read-only where the bind is.
    #[default]
    Enabled,
    /// They stay away.
    Disabled,
    /// They come along, and stay writable even where the bind is read-only.
    Writable,
    /// They come along and must be read-only.
    ReadOnly,
}

impl Propagation {
    const ALL: [(Self, &'static str); 6] = [
        (Self::RPrivate, "rprivate"),
        (Self::Private, "private"),
        (Self::RShared, "rshared"),
        (Self::Shared, "shared"),
        (Self::RSlave, "rslave"),
        (Self::Slave, "slave"),
    ];

    /// The word for it, as in mount(8).
    #[must_use]
    pub fn as_str(self) -> &'static str {
        Self::ALL.iter().find(|(known, _)| *known == self).map_or("rprivate", |(_, word)| word)
    }

    /// What a word means; none where it is no propagation.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.iter().find(|(_, word)| *word == text).map(|(known, _)| *known)
    }
}

impl Recursion {
    const ALL: [(Self, &'static str); 4] =
        [(Self::Enabled, "enabled"), (Self::Disabled, "disabled"), (Self::Writable, "writable"), (Self::ReadOnly, "readonly")];

    /// The word for it, as `bind-recursive` takes it.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        Self::ALL.iter().find(|(known, _)| *known == self).map_or("enabled", |(_, word)| word)
    }

    /// What a word means; none where it means nothing.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.iter().find(|(_, word)| *word == text).map(|(known, _)| *known)
    }
}

impl BindMount {
    /// Whether no mount may propagate into it. The kernel gives a propagated mount the host's flags, so that would be writable.
    #[must_use]
    pub fn must_be_private(&self, read_only: bool) -> bool {
        read_only && self.recursion != Recursion::Writable
    }
}

impl Mount {
    /// Says so if it asks for a propagation that it cannot get.
    #[must_use]
    pub fn propagation_warning(&self) -> Option<String> {
        let MountSource::Bind(bind) = &self.source else { return None };
        let follows_host = !matches!(bind.propagation, Propagation::RPrivate | Propagation::Private);
        (follows_host && bind.must_be_private(self.read_only)).then(|| {
            format!(
                "the read-only bind on `{}` shows the host's mounts as of each start, because later ones would be writable; to get those \
                 too, add bind-recursive=writable to --mount, or `bind: {{recursive: writable}}` in a Compose file",
                self.target.escape_debug()
            )
        })
    }
}

impl MountSource {
    /// Docker's word for the kind: `volume`, `bind` or `tmpfs`.
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Volume(_) => "volume",
            Self::Bind(_) => "bind",
            Self::Tmpfs(_) => "tmpfs",
        }
    }
}

/// Why a text is no mount. The words are Docker's, so that what people search for is found.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum MountError {
    /// `-v` with too many or too few parts.
    #[error("invalid volume specification: '{0}'")]
    Specification(String),
    /// The third part of `-v`.
    #[error("invalid mode: {0}")]
    Mode(String),
    /// A target that is none.
    #[error("invalid mount path: '{path}' {reason}")]
    Target {
        /// As it was given.
        path: String,
        /// What is wrong with it.
        reason: &'static str,
    },
    /// A volume's name that is none.
    #[error("'{name}' is not a valid volume name; to mount a host directory, use an absolute path")]
    Name {
        /// As it was given.
        name: String,
    },
    /// A part of `--mount` without `=`.
    #[error("invalid field '{0}' must be a key=value pair")]
    Field(String),
    /// A key of `--mount` that nobody knows.
    #[error("unexpected key '{key}' in '{field}'")]
    Key {
        /// The key.
        key: String,
        /// All of the field.
        field: String,
    },
    /// A value that does not fit its key.
    #[error("invalid value for {key}: {value}")]
    Value {
        /// The key.
        key: &'static str,
        /// What was given.
        value: String,
    },
    /// A key that `--mount` needs.
    #[error("{0} is required")]
    Missing(&'static str),
    /// Options of one kind with another.
    #[error("cannot mix '{options}' options with mount type '{kind}'")]
    Mixed {
        /// Whose options.
        options: &'static str,
        /// The kind asked for.
        kind: &'static str,
    },
    /// Options that exclude each other.
    #[error("{0}")]
    Conflict(&'static str),
    /// An option of a tmpfs that is none.
    #[error("invalid tmpfs option '{0}'")]
    Tmpfs(String),
}

#[cfg(test)]
mod tests;
