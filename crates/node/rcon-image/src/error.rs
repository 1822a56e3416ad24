//! What can go wrong with an image, and how to mend it.

use std::{io, path::PathBuf};

use rcon_types::{Failure, FailureKind};
use thiserror::Error;

use crate::{
    changes::ChangeError, digest::Digest, limits::LAYERS, reference::ReferenceError, transfer::RegistryError, unpack::UnpackError,
};

/// A failed operation on images.
#[derive(Debug, Error)]
pub enum ImageError {
    /// A file or directory of the store could not be read or written.
    #[error("could not {action} `{}`", path.display())]
    Io {
        /// What was attempted, e.g. `write`.
        action: &'static str,
        /// On what.
        path: PathBuf,
        /// Why not.
        #[source]
        source: io::Error,
    },
    /// The stream that the caller gave ended with an error.
    #[error("could not read the whole archive")]
    Input(#[source] io::Error),
    /// An archive could not be handed to whoever wants it.
    #[error("could not write the whole archive")]
    Output(#[source] io::Error),
    /// Content whose digest is not the expected one.
    #[error("content has digest {found} where {expected} was expected")]
    Digest {
        /// What it should have been.
        expected: Digest,
        /// What it is.
        found: Digest,
    },
    /// A document of the store does not parse: damage.
    #[error("`{what}` is damaged")]
    Damaged {
        /// Which document.
        what: String,
        /// Why it does not parse.
        #[source]
        source: serde_json::Error,
    },
    /// The index was written by a later release.
    #[error("`{}` has version {version}, which this rcond does not support", path.display())]
    IndexVersion {
        /// The file.
        path: PathBuf,
        /// Its version.
        version: u32,
    },
    /// A name that is none.
    #[error("invalid image name")]
    Reference(#[from] ReferenceError),
    /// A Dockerfile instruction that cannot be applied.
    #[error("invalid change")]
    Change(#[from] ChangeError),
    /// The archive could not be unpacked.
    #[error("could not unpack the archive")]
    Unpack(#[from] UnpackError),
    /// Manifest and configuration of an image do not belong together, or it has too many layers.
    #[error("the image has {in_manifest} layers in its manifest and {in_configuration} in its configuration; the limit is {LAYERS}")]
    Layers {
        /// Archives.
        in_manifest: usize,
        /// Digests of the same, unpacked.
        in_configuration: usize,
    },
    /// The image is there, but for other machines.
    #[error("image `{image}` is not for {wanted} but for {}", there.join(", "))]
    Platform {
        /// The image.
        image: String,
        /// What was asked for.
        wanted: String,
        /// What there is.
        there: Vec<String>,
    },
    /// All images of an archive are for other platforms than the requested one.
    #[error("the archive has no image for {wanted}, only for {}", available.join(", "))]
    ArchivePlatform {
        /// The requested platform.
        wanted: String,
        /// The platforms of its images.
        available: Vec<String>,
    },
    /// An image has a placeholder for a layer, and no other image has the layer's archive.
    #[error("the image has a placeholder or wrong content for layer {0}, and no other image of this host has that layer")]
    Placeholder(Digest),
    /// An archive that is none of images.
    #[error("this is not an image archive: {0}")]
    Archive(String),
    /// A registry, or the way to it.
    #[error("could not {action} {host}")]
    Registry {
        /// What was attempted, e.g. `push to`.
        action: &'static str,
        /// Which one.
        host: String,
        /// Why not.
        #[source]
        source: RegistryError,
    },
    /// An image that its registry does not give.
    #[error("could not pull `{image}` from {host}")]
    Pull {
        /// The image.
        image: String,
        /// The registry.
        host: String,
        /// Why not.
        #[source]
        source: RegistryError,
    },
    /// A build step has left a file that a layer cannot hold.
    #[error("cannot store `/{}` in a layer: {reason}", path.escape_debug())]
    Unstorable {
        /// The file's path, relative to the root of the layer.
        path: String,
        /// The rule or limit that it breaks.
        reason: String,
    },
    /// A build step would exceed the limit on layers.
    #[error("max depth exceeded: an image can have at most {LAYERS} layers")]
    TooManyLayers,
    /// The files of a cached build step no longer have their digest.
    #[error("layer {0} of the build cache was modified or corrupted on disk")]
    DamagedStep(Digest),
    /// The build was cancelled while a layer was being stored.
    #[error("the build was cancelled")]
    Cancelled,
    /// The daemon is being shut down.
    #[error("rcond is shutting down")]
    Stopping,
    /// No image of that name or id.
    #[error("no such image: `{0}`")]
    Unknown(String),
    /// The start of an id fits several images.
    #[error("`{prefix}` is ambiguous: it is a prefix of {count} image ids")]
    Ambiguous {
        /// What was asked for.
        prefix: String,
        /// How many fit.
        count: usize,
    },
    /// Containers are made of the image.
    #[error("image `{image}` is in use by {}", users.join(", "))]
    InUse {
        /// The image.
        image: String,
        /// Names of the containers.
        users: Vec<String>,
    },
    /// The image has several names and was named by its id.
    #[error("image `{image}` has several names: {}", names.join(", "))]
    SeveralNames {
        /// The image.
        image: String,
        /// Its names.
        names: Vec<String>,
    },
}

impl ImageError {
    /// Makes a registry's error one of this crate.
    pub(crate) fn registry(action: &'static str, host: impl Into<String>, source: RegistryError) -> Self {
        Self::Registry { action, host: host.into(), source }
    }

    /// Makes an I/O error one of this crate; for `map_err`.
    pub(crate) fn io(action: &'static str, path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| Self::Io { action, path, source }
    }

    /// Whether the disk (or the quota) was full.
    #[must_use]
    pub fn is_disk_full(&self) -> bool {
        match self {
            Self::Io { source, .. } => is_full(source),
            Self::Unpack(unpack) => unpack.is_disk_full(),
            _ => false,
        }
    }

    /// Whether whoever sent something is to blame, so that another one may do better.
    pub(crate) fn is_senders_fault(&self) -> bool {
        matches!(self, Self::Digest { .. } | Self::Damaged { .. } | Self::Archive(_) | Self::Registry { .. } | Self::Placeholder(_))
    }

    /// The failure as it crosses processes.
    #[must_use]
    pub fn failure(&self) -> Failure {
        let (kind, hint) = match self {
            _ if self.is_disk_full() => {
                (FailureKind::ResourceExhausted, Some("the disk is full; free some space and try again, nothing half-written was kept"))
            }
            Self::Io { .. } => (FailureKind::Internal, None),
            Self::Input(_) => (FailureKind::InvalidArgument, Some("send the whole archive again; nothing of this one was kept")),
            Self::Output(_) => (FailureKind::Unavailable, Some("the reader disconnected; save the images again")),
            Self::Digest { .. } | Self::Damaged { .. } => {
                (FailureKind::Internal, Some("it was corrupted on disk or modified; remove the image and import it again"))
            }
            Self::IndexVersion { .. } => {
                (FailureKind::FailedPrecondition, Some("run the release that wrote it; or move the file away, and tag the images again"))
            }
            Self::Layers { .. } => (FailureKind::InvalidArgument, None),
            Self::Platform { .. } | Self::ArchivePlatform { .. } => {
                (FailureKind::NotFound, Some("choose another one with --platform, or build the image for this platform"))
            }
            Self::Placeholder(_) => (FailureKind::FailedPrecondition, Some("pull or load its base image, and try again")),
            Self::Archive(_) => (
                FailureKind::InvalidArgument,
                Some("`load` takes an archive written by `save`; for a root file system use `rconctl image import`"),
            ),
            Self::Registry { source, .. } | Self::Pull { source, .. } => source.kind_and_hint(),
            Self::Unstorable { .. } => (FailureKind::InvalidArgument, Some("remove or rename it in the step that creates it")),
            Self::TooManyLayers => (FailureKind::InvalidArgument, Some("combine steps, or copy the result into a new stage")),
            Self::DamagedStep(_) => (FailureKind::Internal, Some("it was dropped from the cache; build again")),
            Self::Cancelled => (FailureKind::Unavailable, None),
            Self::Stopping => (FailureKind::Unavailable, Some("try again when rcond is back")),
            Self::Reference(_) => (FailureKind::InvalidArgument, Some("use a name such as `web`, `web:1.2` or `example.org/team/web:1.2`")),
            Self::Change(_) => (FailureKind::InvalidArgument, Some("use a change such as `CMD [\"httpd\", \"-f\"]` or `ENV KEY=VALUE`")),
            Self::Unpack(unpack) => (unpack.kind(), unpack.hint()),
            Self::Unknown(_) => (
                FailureKind::NotFound,
                Some("`rconctl image ls` lists the images of this host; import one with `rconctl image import FILE NAME`"),
            ),
            Self::Ambiguous { .. } => (FailureKind::InvalidArgument, Some("give more digits of the id")),
            Self::InUse { .. } => (FailureKind::FailedPrecondition, Some("remove the containers first with `rconctl rm`")),
            Self::SeveralNames { .. } => (FailureKind::FailedPrecondition, Some("remove one of the names, or all of them with `--force`")),
        };
        let failure = Failure::from_error(kind, self);
        match hint {
            Some(hint) => failure.hint(hint),
            None => failure,
        }
    }
}

/// Whether an I/O error says that there is no room.
pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}
