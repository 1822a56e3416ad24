//! Services and tasks: inspect documents, the rows of `service ls` and `service ps`, their filters, and the syntax of ports and mounts.

mod container_spec;
mod document;
pub mod log_sources;
pub mod logs;
pub mod mounts;
pub mod ports;
mod pretty;
pub mod progress;
mod rows;
mod spec;
#[cfg(test)]
mod tests;

pub(crate) use document::cidr;
pub use document::{service_object, task_object};
pub use pretty::pretty;
pub use rows::{service_row, task_row};
pub use spec::service_spec;
pub(crate) use spec::{named_resource, resources};
