//! What can go wrong, and how to mend it.

use std::{io, path::PathBuf};

use rcon_proto::v1;
use rcon_types::{Failure, FailureKind};
use thiserror::Error;

/// The remedy for a log that cannot be trusted any more.
const REJOIN: &str = "a manager whose Raft log is damaged must rejoin under a new id: on a healthy manager `rconctl node demote` it, `rconctl swarm leave --force` here, and join again";

/// The remedy for a change that has to wait for the upgrade of other managers.
const FINISH_UPGRADE: &str = "run `rconctl swarm provision` with the cluster's hosts, or install the new package on those that are left; \
                              unlock a manager that is locked, and `rconctl node demote` one that will not come back. Services keep running meanwhile";

/// The remedy for a write whose outcome is unknown.
const OUTCOME_UNKNOWN: &str = "it may still take effect: check before you repeat it";

/// The remedy while the managers are slow, or elect a leader.
const TRY_AGAIN: &str = "try again in a few seconds; `rconctl node ls --stale` shows what this manager knows";

/// Why a manager's consensus does not start, or does not go on.
#[derive(Debug, Error)]
pub enum RaftError {
    /// A file of the Raft directory cannot be read or written.
    #[error("could not {what} `{path}`")]
    Io {
        /// The operation.
        what: &'static str,
        /// The file.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// The log or a snapshot is not what was written. Never mended silently.
    #[error("`{path}` is damaged at byte {offset}: {why}")]
    Damaged {
        /// The file.
        path: PathBuf,
        /// Where in the file.
        offset: u64,
        /// What is wrong there.
        why: String,
    },
    /// The log ends before what was synced.
    #[error("the log in `{path}` ends at byte {found}, but was synced up to byte {synced} (entry {index})")]
    LogTooShort {
        /// The log's directory.
        path: PathBuf,
        /// Where it ends, counted from the first byte ever written.
        found: u64,
        /// Up to where it was synced.
        synced: u64,
        /// The last entry that was synced.
        index: u64,
    },
    /// This directory has a membership already.
    #[error("`{path}` already belongs to a cluster")]
    AlreadyMember {
        /// The Raft directory.
        path: PathBuf,
    },
    /// This directory has none.
    #[error("`{path}` belongs to no cluster")]
    NotMember {
        /// The Raft directory.
        path: PathBuf,
    },
    /// The directory is of another node or cluster.
    #[error("`{path}` belongs to another {what}")]
    Foreign {
        /// The Raft directory.
        path: PathBuf,
        /// Node or cluster.
        what: &'static str,
    },
    /// The options cannot be.
    #[error("invalid Raft options: {why}")]
    Options {
        /// What is wrong with them.
        why: String,
    },
    /// Raft itself has stopped.
    #[error("Raft has stopped on this manager: {why}")]
    Stopped {
        /// Its last word.
        why: String,
    },
    /// The cluster does what this version does not know. Nothing is skipped.
    #[error("this manager's version is too old for its cluster: {why}")]
    TooOld {
        /// What it does not know.
        why: String,
    },
    /// The others have another state for the same entry.
    #[error("the state of this manager differs from that of the majority as of entry {index}")]
    Diverged {
        /// Index of the entry.
        index: u64,
    },
    /// The cluster was recovered without this manager.
    #[error("the cluster was recovered without this manager, and is in epoch {epoch} now")]
    LeftBehind {
        /// The epoch of the others.
        epoch: u64,
    },
    /// Another manager knows of committed entries that this one once had and has no more.
    #[error("this manager has lost committed entries of its Raft log: its disk was restored from an older snapshot or copy")]
    RolledBack,
    /// The first transaction of a cluster was refused.
    #[error("the cluster could not be initialised: {}", .0.message)]
    InitRejected(v1::Rejected),
    /// No manager took this one in.
    #[error("no manager accepted this node as a manager")]
    JoinRefused {
        /// What the last of them said.
        source: Failure,
    },
    /// It did not happen in time.
    #[error("{what} did not complete within {seconds} s")]
    Deadline {
        /// What was waited for.
        what: &'static str,
        /// For how long.
        seconds: u64,
    },
    /// The membership cannot be changed that way now.
    #[error("the managers cannot be changed: {why}")]
    Membership {
        /// Why not.
        why: String,
        /// What to do first.
        hint: &'static str,
    },
    /// There is no leader, or it does not answer.
    #[error("no leader is reachable")]
    NoLeader {
        /// Managers that do not answer, by host name or address.
        missing: Vec<String>,
    },
    /// A read was not confirmed in time. Unlike a write, it has no outcome to check.
    #[error("this manager could not confirm within {seconds} s that its state is current")]
    ReadDeadline {
        /// How long was tried.
        seconds: u64,
    },
    /// Another manager refused.
    #[error("the leader refused")]
    Remote {
        /// What it said.
        source: Failure,
    },
}

impl RaftError {
    /// The failure as people see it.
    #[must_use]
    pub fn failure(&self) -> Failure {
        match self {
            Self::Damaged { .. } | Self::LogTooShort { .. } | Self::Diverged { .. } => {
                Failure::from_error(FailureKind::FailedPrecondition, self).hint(REJOIN)
            }
            Self::Io { source, .. } if source.kind() == io::ErrorKind::StorageFull => {
                Failure::from_error(FailureKind::ResourceExhausted, self).hint("free some space on that file system")
            }
            Self::AlreadyMember { .. } => {
                Failure::from_error(FailureKind::AlreadyExists, self).hint("leave the cluster first: `rconctl swarm leave`")
            }
            Self::LeftBehind { .. } => Failure::from_error(FailureKind::FailedPrecondition, self)
                .hint("this node continues as a worker; `rconctl node promote` on a manager makes it a manager again"),
            Self::RolledBack => Failure::from_error(FailureKind::FailedPrecondition, self).hint(
                "it rejoins automatically when the managers that it knows have a quorum without it. If they have none, run `rconctl swarm recover` on the manager whose state you want to keep. If it knows none of them, run `rconctl swarm leave --force` here and join again",
            ),
            Self::TooOld { .. } => Failure::from_error(FailureKind::FailedPrecondition, self)
                .hint("upgrade rcond on this node: it resumes where it stopped, and its containers keep running meanwhile"),
            Self::NotMember { .. } | Self::Foreign { .. } => Failure::from_error(FailureKind::FailedPrecondition, self),
            Self::Options { .. } => Failure::from_error(FailureKind::InvalidArgument, self),
            Self::InitRejected(rejected) => rcon_state::rejected_failure(rejected).during("the cluster could not be initialised"),
            Self::JoinRefused { source } => source.clone().during(self.to_string()),
            Self::Remote { source } => source.clone(),
            Self::Deadline { .. } => Failure::from_error(FailureKind::DeadlineExceeded, self).hint(OUTCOME_UNKNOWN),
            Self::ReadDeadline { .. } => Failure::from_error(FailureKind::DeadlineExceeded, self).hint(TRY_AGAIN),
            Self::Membership { hint, .. } => Failure::from_error(FailureKind::FailedPrecondition, self).hint(*hint),
            Self::NoLeader { missing } => no_quorum(missing),
            Self::Io { .. } | Self::Stopped { .. } => Failure::from_error(FailureKind::Internal, self),
        }
    }
}

impl From<RaftError> for Failure {
    fn from(error: RaftError) -> Self {
        error.failure()
    }
}

/// Why a transaction was not applied, or is not known to be.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ProposeError {
    /// The state machine refused it; nothing changed.
    #[error("{}", .0.message)]
    Rejected(Rejected),
    /// Too few managers answer. The transaction may still take effect when they come back.
    #[error("the cluster has no quorum")]
    NoQuorum {
        /// Managers that do not answer, by host name or address.
        missing: Vec<String>,
    },
    /// Not applied in time. It may still take effect.
    #[error("the transaction was not applied within {seconds} s")]
    Deadline {
        /// How long was tried.
        seconds: u64,
    },
    /// The disk of the leader, or of this manager, is too full to take more.
    #[error("the disk of manager `{manager}` is full: {free_bytes} bytes are left")]
    Full {
        /// Whose disk.
        manager: String,
        /// What is left of it.
        free_bytes: u64,
    },
    /// The transaction cannot be proposed at all: too large, or with an operation this version does not know.
    #[error("the transaction cannot be proposed: {why}")]
    Invalid {
        /// What is wrong with it.
        why: String,
    },
    /// The change needs the current format, and other managers have an earlier one. Nothing changed.
    #[error("this cannot be changed until all managers are upgraded; not upgraded yet: {}", .managers.join(", "))]
    Upgrading {
        /// Their host names.
        managers: Vec<String>,
    },
    /// The change needs the current format, and the leader has not migrated the state yet. Nothing changed.
    #[error("the managers were upgraded, and have not migrated the cluster's state yet")]
    Migrating,
    /// Consensus does not run on this manager: it has stopped for good, or its storage fails for now.
    #[error("Raft is not running on this manager: {why}")]
    Stopped {
        /// Its last word.
        why: String,
    },
    /// It failed for this reason after an attempt that may have reached a log. It may still take effect.
    #[error("it is unknown whether the transaction took effect: {}", .0.message)]
    Interrupted(Failure),
    /// The leader answered with a failure.
    #[error("the leader refused the transaction")]
    Remote(Failure),
}

/// A [`v1::Rejected`] that can be compared.
pub type Rejected = v1::Rejected;

impl ProposeError {
    /// The failure as people see it.
    #[must_use]
    pub fn failure(&self) -> Failure {
        match self {
            Self::Rejected(rejected) => rcon_state::rejected_failure(rejected),
            Self::NoQuorum { missing } => {
                no_quorum(missing).hint(format!("{}. The request may still take effect when they have a leader", quorum_remedy(missing)))
            }
            Self::Deadline { .. } => Failure::from_error(FailureKind::DeadlineExceeded, self).hint(OUTCOME_UNKNOWN),
            Self::Interrupted(cause) => cause.clone().during("it is unknown whether the change took effect").hint(OUTCOME_UNKNOWN),
            Self::Full { .. } => {
                Failure::from_error(FailureKind::ResourceExhausted, self).hint("free some space there, or transfer the leadership")
            }
            Self::Invalid { .. } => Failure::from_error(FailureKind::InvalidArgument, self),
            Self::Upgrading { .. } => Failure::from_error(FailureKind::FailedPrecondition, self).hint(FINISH_UPGRADE),
            Self::Migrating => Failure::from_error(FailureKind::Unavailable, self).hint("try again"),
            Self::Stopped { .. } => {
                Failure::from_error(FailureKind::Unavailable, self).hint("see its log for the cause; use another manager")
            }
            Self::Remote(failure) => failure.clone(),
        }
    }
}

impl From<ProposeError> for Failure {
    fn from(error: ProposeError) -> Self {
        error.failure()
    }
}

/// The failure of a cluster that cannot decide anything.
fn no_quorum(missing: &[String]) -> Failure {
    let message = if missing.is_empty() {
        "the managers have no leader".to_owned()
    } else {
        format!("the managers have no quorum: {} do not answer", missing.join(", "))
    };
    Failure::new(FailureKind::Unavailable, message).hint(quorum_remedy(missing))
}

/// Recovery is suggested only where managers are known to be missing.
const fn quorum_remedy(missing: &[String]) -> &'static str {
    if missing.is_empty() {
        return TRY_AGAIN;
    }
    "bring them back, or run `rconctl swarm recover` if they are permanently lost. Containers and networks keep running meanwhile, and \
     `rconctl node ls --stale` shows what this manager knows"
}
