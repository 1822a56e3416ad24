//! Docker's conventions as pure functions: inspect documents, table rows, filters, prune rules and Go templates.
//!
//! In: messages of `rcon-proto`, and the current time where it matters. Out: JSON with Docker's field names, selections, and
//! [`Failure`]s. `rconctl` and the daemon share this code, so they cannot disagree.

pub mod build_cache;
pub mod certificate;
pub mod cluster_summary;
pub mod container;
pub mod denial;
pub mod event;
pub mod image;
pub mod info;
pub mod network;
pub mod node;
pub mod policy;
pub mod prune;
pub mod route;
pub mod secret;
pub mod service;
pub mod swarm;
pub mod volume;

use rcon_types::{Failure, FailureKind};

fn invalid(message: impl Into<String>) -> Failure {
    Failure::new(FailureKind::InvalidArgument, message)
}
