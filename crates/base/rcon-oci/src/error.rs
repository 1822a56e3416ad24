//! Why a container's description cannot become a specification.

use rcon_types::{Failure, FailureKind};
use thiserror::Error;

/// What is wrong with a [`crate::ContainerSpec`].
#[derive(Debug, Error)]
pub enum SpecError {
    /// No program to run.
    #[error("container `{id}` has no command")]
    NoCommand {
        /// The container.
        id: String,
    },
    /// A path that must be absolute is not.
    #[error("the {what} `{path}` is not an absolute path")]
    RelativePath {
        /// What the path is of.
        what: &'static str,
        /// The path.
        path: String,
    },
    /// A text with a NUL byte, which no system call takes.
    #[error("the {what} contains a NUL byte")]
    Nul {
        /// What the text is.
        what: &'static str,
    },
    /// No such capability.
    #[error("unknown capability `{name}`")]
    UnknownCapability {
        /// As the user wrote it.
        name: String,
    },
    /// One that the daemon does not have itself.
    #[error("the daemon does not have the capability `{name}`, so it cannot grant it")]
    CapabilityAbsent {
        /// Which.
        name: String,
    },
    /// A part of a request that cannot be.
    #[error("invalid {what}: {reason}")]
    Refused {
        /// Which part.
        what: &'static str,
        /// Why.
        reason: String,
    },
    /// A protection from the out-of-memory killer that the daemon may not give.
    #[error("an OOM score adjustment of {wanted} is below the daemon's own ({least}), and the daemon lacks CAP_SYS_RESOURCE")]
    OomScoreBelowOwn {
        /// What was asked for.
        wanted: i32,
        /// The least there is.
        least: i32,
    },
    /// A limit above what this host's daemon may give.
    #[error("the hard limit {} of {} is above {allowed}, the hard limit of this host's daemon", limit_text(*.wanted), .kind.name())]
    LimitAboveOwn {
        /// Of what.
        kind: crate::LimitKind,
        /// What was asked for.
        wanted: u64,
        /// The most there is.
        allowed: u64,
    },
    /// A soft limit above its hard limit.
    #[error("the soft limit {} of {} is above its hard limit {hard}", limit_text(*.soft), .kind.name())]
    LimitInverted {
        /// Of what.
        kind: crate::LimitKind,
        /// The soft limit.
        soft: u64,
        /// The hard limit.
        hard: u64,
    },
    /// A number that the cgroup's file cannot hold.
    #[error("{what} {value} is out of range")]
    OutOfRange {
        /// Of which resource.
        what: &'static str,
        /// What was asked for.
        value: u64,
    },
    /// The OCI types refused a value.
    #[error("could not write the runtime specification of container `{id}`")]
    Oci {
        /// The container.
        id: String,
        /// Why.
        #[source]
        source: oci_spec::OciSpecError,
    },
}

impl SpecError {
    /// The same as it crosses processes.
    #[must_use]
    pub fn failure(&self) -> Failure {
        let kind = match self {
            Self::Oci { .. } => FailureKind::Internal,
            Self::LimitAboveOwn { .. } | Self::CapabilityAbsent { .. } | Self::OomScoreBelowOwn { .. } => FailureKind::FailedPrecondition,
            _ => FailureKind::InvalidArgument,
        };
        let failure = Failure::from_error(kind, self);
        match self {
            Self::NoCommand { .. } => failure.hint("give a command, or use an image that has one"),
            Self::LimitAboveOwn { .. } => {
                failure.hint("request a lower limit, or raise the daemon's (LimitNOFILE= and so on in its systemd unit)")
            }
            Self::CapabilityAbsent { .. } => failure.hint("the daemon runs without it, e.g. in a container; leave the flag out"),
            Self::OomScoreBelowOwn { .. } => failure.hint("give a higher score, or run the daemon with CAP_SYS_RESOURCE"),
            Self::UnknownCapability { .. } => failure.hint("the names are in capabilities(7), with or without CAP_"),
            _ => failure,
        }
    }
}

/// The kernel's word for no limit is its largest number.
impl From<SpecError> for Failure {
    fn from(error: SpecError) -> Self {
        error.failure()
    }
}

fn limit_text(limit: u64) -> String {
    if limit == u64::MAX { "unlimited".to_owned() } else { limit.to_string() }
}
