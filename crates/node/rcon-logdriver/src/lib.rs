//! The log drivers `syslog`, `gelf` and `fluentd`: forwards the local logs of containers to their collectors.
//!
//! In: the engine's events, and the numbered records that shims write. Out: messages in Docker's formats, and [`LogCounters`].
//! The shim knows no collector, so none can block a container. A line is lost only when the local log is rotated past it, or when
//! its container has been removed for too long; both are counted.
//!
//! `supervisor` runs one `session` for each container with something to send. A session reads from its `source`, encodes with
//! `format` (pure), and sends over its `link`, which has one `connection` at a time.

mod connection;
mod counters;
mod format;
mod limits;
mod link;
mod session;
mod source;
mod supervisor;
mod watcher;

pub use connection::check_tls_files;
pub use counters::{DriverCounts, LogCounters};
pub use supervisor::LogForwarder;

/// Runs file system work outside the runtime's threads.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> std::io::Result<T> + Send + 'static) -> std::io::Result<T> {
    rcon_spawn::blocking(work).await.map_err(std::io::Error::other)?
}
