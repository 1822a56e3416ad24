//! Reading a container's log while its shim writes, and turns over, the files.

mod follow;
mod forwarded;
mod journal;
mod reader;
mod settings;
mod tail;

pub(crate) use follow::{Ending, read};
pub use forwarded::{Cursor, ForwardedLog, OpenLine, SequenceReader};
pub(crate) use forwarded::{if_found, unsent_containers};
pub(crate) use journal::{fields as journal_fields, read as read_journal};
pub use settings::{LogDriver, LogSettings};

/// The log drivers that work on this host.
#[must_use]
pub fn log_drivers() -> Vec<String> {
    let journal = std::path::Path::new(rcon_oci::log::JOURNAL_SOCKET).exists().then_some("journald");
    ["json-file", "local", "none", "syslog", "gelf", "fluentd"].into_iter().chain(journal).map(str::to_owned).collect()
}
