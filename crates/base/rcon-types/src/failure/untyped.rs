//! Reads failures that arrive as text only. No other module may recognise a failure by its words.
//!
//! They come from two formats that are fixed: the rejections in the replicated state, and the OCI runtime's log.
//! The Docker API also replaces the first words of one message, and decides nothing by them.

use super::Reason;

/// The reason in a rejection by the state machine.
#[must_use]
pub fn rejection_reason(message: &str) -> Option<Reason> {
    match message {
        "the join token has expired" => Some(Reason::TokenExpired),
        "no subnet is left in the cluster's address pools" => Some(Reason::PoolsExhausted),
        _ => subject(message).contains(" overlaps with ").then_some(Reason::SubnetOverlap),
    }
}

/// The reason in an error of `rcon-shim oci` or another runtime.
#[must_use]
pub fn runtime_reason(error: &str) -> Option<Reason> {
    // The second text is about a sysctl that does not exist.
    if error.contains("cannot mount on ") || error.contains("open subpath in procfs failed") {
        return Some(Reason::InvalidRuntimeSetting);
    }
    error.to_lowercase().contains("format error").then_some(Reason::ExecFormat)
}

/// The registry's own words in the cause of a missing image.
#[must_use]
pub fn missing_image_detail(cause: &str) -> &str {
    cause.strip_prefix("not found: ").unwrap_or(cause)
}

/// The flag that a message starts with, if any, and the rest.
#[must_use]
pub fn split_flag(message: &str) -> (Option<&str>, &str) {
    message.split_once(": ").filter(|(flag, _)| flag.starts_with("--")).map_or((None, message), |(flag, rest)| (Some(flag), rest))
}

/// A message up to its first quoted value, which is the user's text.
fn subject(message: &str) -> &str {
    message.split('`').next().unwrap_or_default()
}
