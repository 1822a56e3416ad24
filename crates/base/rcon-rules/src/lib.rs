//! Docker's rules that managers, nodes and clients all apply: Go templates, filters, log options, `.dockerignore` and times.
//!
//! Everything here is pure. Docker's documents and table rows are in `rcon-compat`, so that a change of a document
//! recompiles neither the manager nor the planner.

pub mod backup;
pub mod container;
pub mod dockerignore;
pub mod filters;
pub mod labels;
pub mod log_driver;
pub mod node;
pub mod restic_env;
pub mod schema;
pub mod secret;
pub mod service;
pub mod task_template;
pub mod template;
pub mod text;
pub mod when;

use rcon_types::{Failure, FailureKind};

fn invalid(message: impl Into<String>) -> Failure {
    Failure::new(FailureKind::InvalidArgument, message)
}
