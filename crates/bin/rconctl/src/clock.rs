//! The clock and the time zone of the user, which `rcon-compat` does not read itself.

pub use rcon_clock::now_ms;
use rcon_rules::{text, when};
use time::UtcOffset;

use crate::report::Report;

/// The time that a flag names, in ms since 1970; without a zone it is in the user's, as in Docker (`TZ`, else `/etc/localtime`).
pub fn parse(flag: &str, text: &str) -> Result<u64, Report> {
    Ok(when::parse(flag, text, now_ms(), |time| UtcOffset::local_offset_at(time).unwrap_or(UtcOffset::UTC))?)
}

/// How long ago a time was, as Docker's tables say it.
pub fn age_text(ms: u64) -> String {
    text::age_text(ms, now_ms())
}

/// Rewrites each `until` filter as seconds since 1970: the daemon does not know the user's time zone.
pub fn with_absolute_times(filters: &[String]) -> Result<Vec<String>, Report> {
    let absolute = |filter: &String| match rcon_types::filter::split(filter) {
        Some((key, time)) if key == "until" => parse("--filter until", time).map(|ms| format!("until={}.{:03}", ms / 1000, ms % 1000)),
        _ => Ok(filter.clone()),
    };
    filters.iter().map(absolute).collect()
}
