//! What can go wrong with the DNS server as a whole. What goes wrong with one container is in the reply of a reload.

use std::{io, path::PathBuf};

use rcon_helper::StartError;
use rcon_types::{Failure, FailureKind};
use thiserror::Error;

/// Why the DNS server could not start, or not do what it was asked.
#[derive(Debug, Error)]
pub enum DnsError {
    /// The snapshot could not be read.
    #[error("could not read the DNS snapshot `{}`", path.display())]
    Snapshot {
        /// Its file.
        path: PathBuf,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// The thread that opens sockets in containers' namespaces could not be started.
    #[error("could not start the DNS server's socket thread")]
    Thread(#[source] io::Error),
    /// The control socket could not be made.
    #[error("could not listen on `{}`", path.display())]
    Listen {
        /// Its file.
        path: PathBuf,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// The sockets could not be taken over.
    #[error("could not take over from the DNS server at `{}`", path.display())]
    TakeOver {
        /// Its socket's file.
        path: PathBuf,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// Privileges could not be dropped, or a runtime not be started.
    #[error("could not set up the process")]
    Process(#[source] io::Error),
    /// The server does not answer on its control socket.
    #[error("could not query the DNS server at `{}`", path.display())]
    Ask {
        /// Its socket's file.
        path: PathBuf,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// The server could not read its snapshot again.
    #[error("the DNS server keeps serving revision {serving}: {why}")]
    Refused {
        /// What it serves.
        serving: u64,
        /// Why.
        why: String,
    },
}

impl From<StartError> for DnsError {
    fn from(error: StartError) -> Self {
        match error {
            StartError::Listen { path, source } => Self::Listen { path, source },
            StartError::TakeOver { path, source } => Self::TakeOver { path, source },
            StartError::Process(source) => Self::Process(source),
        }
    }
}

impl From<DnsError> for Failure {
    fn from(error: DnsError) -> Self {
        let (kind, hint) = match &error {
            DnsError::Ask { .. } => (FailureKind::Unavailable, "rcond restarts `rcond dns` automatically; see its log"),
            DnsError::Snapshot { .. } | DnsError::Refused { .. } => {
                (FailureKind::Internal, "rcond rewrites the snapshot with the next change")
            }
            DnsError::Thread(_) | DnsError::Process(_) => (FailureKind::Internal, "check TasksMax= of rcond.service"),
            DnsError::Listen { .. } | DnsError::TakeOver { .. } => (FailureKind::Internal, "check that the run directory belongs to root"),
        };
        Failure::from_error(kind, &error).hint(hint)
    }
}
