//! A container's log: JSON lines as Docker's `json-file` has them, cut from the bytes of its streams.

mod journal;
mod record;
mod settings;
mod splitter;
mod timestamp;

pub use journal::{JOURNAL_SOCKET, encode_field, field_name};
pub use record::{LogRecord, LogRecordError, LogStream, RecordEncoder, record_sequence};
pub use settings::Rotation;
pub use splitter::{LineSplitter, MAX_LINE_BYTES};
pub use timestamp::{TimestampError, format_timestamp, parse_timestamp};

/// The name of an older file, or of the log itself for 0.
#[must_use]
pub fn rotated_name(log: &std::path::Path, age: u32) -> std::path::PathBuf {
    if age == 0 {
        return log.to_owned();
    }
    let mut name = log.as_os_str().to_owned();
    name.push(format!(".{age}"));
    name.into()
}
