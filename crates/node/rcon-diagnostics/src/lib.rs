//! Diagnostics of this host: the network doctor, denials, metrics and the health endpoint.
//!
//! In: the state of the agent's other crates, of the kernel and of the helper processes. Out: reports and metrics.

pub mod denials;
pub mod doctor;
pub mod figures;
pub mod health;
pub mod limits;
pub mod paths;
pub mod sample;
