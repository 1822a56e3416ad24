//! The parameters and the lines of a log.

use rcon_proto::v1;
use rcon_types::Failure;
use time::{OffsetDateTime, macros::format_description};

use crate::invalid;

/// `since` or `until`, which is `SECONDS[.FRACTION]`, in ns since 1970; `None` if it is empty or zero.
///
/// # Errors
/// When it has another form.
pub fn log_time_ns(text: &str) -> Result<Option<u64>, Failure> {
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
    if !seconds.strip_prefix('-').unwrap_or(seconds).bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit()) {
        return Err(invalid(format!("invalid time {text:?}: expected seconds since 1970")));
    }
    // Clients send Go's zero time, which is before 1970, for "not set".
    if text.is_empty() || text.starts_with('-') {
        return Ok(None);
    }
    let nanos: u64 = format!("{seconds}{fraction:0<9.9}").parse().unwrap_or(u64::MAX);
    Ok(Some(nanos).filter(|nanos| *nanos > 0))
}

/// An entry as the API sends it: its time and its details if they are wanted, each with a space, then its data.
#[must_use]
pub fn log_line(chunk: &v1::LogChunk, timestamps: bool, details: Option<&str>) -> Vec<u8> {
    let mut line = Vec::new();
    if timestamps {
        let format = format_description!("[year]-[month]-[day]T[hour]:[minute]:[second].[subsecond digits:9]Z ");
        let time = OffsetDateTime::from_unix_timestamp_nanos(chunk.time_ns.into()).unwrap_or(OffsetDateTime::UNIX_EPOCH);
        line.extend(time.format(format).unwrap_or_default().into_bytes());
    }
    if let Some(details) = details {
        line.extend(details.bytes().chain(*b" "));
    }
    line.extend_from_slice(&chunk.data);
    line
}
