//! Runs the tasks that the managers have assigned to this node.
//!
//! In: the ledger, and the state of containers. Out: calls of [`Operations`](rcon_operations::Operations), and statuses for the session. The
//! [`Runner`] keeps one worker for each task; a worker observes, calls the pure [`step`](step::step), and executes the action.
//!
//! A status is derived from the container each time, so a new process continues where the last one ended. Only the fact that a task was
//! started is stored apart ([`StartMarkers`]), because it must outlive the container. Until a manager has confirmed the ledger, nothing
//! is created, started for the first time, stopped on request or removed.

mod action;
mod background;
mod certificate;
mod checks;
mod executor;
mod in_flight;
mod inputs;
mod interruption;
mod markers;
mod occupancy;
mod readiness;
mod request;
mod restart;
mod runner;
mod secret_files;
mod secrets;
mod sidecars;
mod slots;
mod sockets;
mod status;
mod step;
mod traffic;
mod worker;

pub use executor::TaskFiles;
pub use inputs::{Answer, Assigned, Assignment, HostState, Observed, PostStart, Reply, VolumeCheck};
pub use markers::{StartMarkers, Started};
pub use runner::Runner;
pub use secret_files::SecretFiles;
pub use slots::{Footprint, Occupant};
pub use sockets::Sockets;
pub use status::{never_started, of_failure};
pub use step::{Action, Step, step};
