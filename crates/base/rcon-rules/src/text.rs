//! Ids, addresses and times as Docker prints them.

use rcon_proto::{convert, v1};
use rcon_types::{Id, id::Kind};
use serde_json::Value;
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

use crate::when;

/// An id's bytes as text; empty where there is none.
pub fn id_text<K: Kind>(bytes: &[u8]) -> String {
    Id::<K>::from_slice(bytes).map(|id| id.to_string()).unwrap_or_default()
}

/// The first 12 characters where ids are shortened.
pub fn shorten(id: String, no_trunc: bool) -> String {
    let bare = id.strip_prefix("sha256:").unwrap_or(&id);
    if no_trunc { id } else { bare.chars().take(12).collect() }
}

/// A user's text as one word of a suggested command.
pub fn shell_word(text: &str) -> String {
    // shlex would also quote the commas of a plain list.
    if !text.is_empty() && text.chars().all(|character| character.is_ascii_alphanumeric() || "_-.,:/".contains(character)) {
        return text.to_owned();
    }
    // Only a NUL cannot be quoted, and it is not printable.
    shlex::try_quote(&printable(text)).unwrap_or_default().into_owned()
}

/// An address of either family; empty where there is none.
pub fn ip_text(bytes: &[u8]) -> String {
    convert::ip("address", bytes).ok().flatten().map(|ip| ip.to_string()).unwrap_or_default()
}

/// A MAC address; empty where there is none.
pub fn mac_text(bytes: &[u8]) -> String {
    convert::mac("mac", bytes).map(|mac| mac.to_string()).unwrap_or_default()
}

/// A prefix; empty where it is malformed.
pub fn prefix_text(prefix: Option<&v1::Prefix>) -> String {
    prefix.and_then(|p| convert::prefix("prefix", p).ok()).map(|net| net.to_string()).unwrap_or_default()
}

/// A time as RFC 3339, in UTC; the zero of Docker where it is unset.
pub fn time_text(ms: u64) -> String {
    if ms == 0 {
        return "0001-01-01T00:00:00Z".to_owned();
    }
    OffsetDateTime::from_unix_timestamp_nanos(i128::from(ms) * 1_000_000).ok().and_then(|t| t.format(&Rfc3339).ok()).unwrap_or_default()
}

/// How long ago, in one unit, as Docker's tables say it.
pub fn age_text(ms: u64, now_ms: u64) -> String {
    format!("{} ago", when::span_text(now_ms.saturating_sub(ms) / 1000))
}

/// A map of strings as JSON.
pub fn map_json(map: &std::collections::BTreeMap<String, String>) -> Value {
    Value::Object(map.iter().map(|(k, v)| (k.clone(), Value::String(v.clone()))).collect())
}

/// The same, but `null` if it is empty, as Go prints a map that was never set.
pub fn map_json_or_null(map: &std::collections::BTreeMap<String, String>) -> Value {
    if map.is_empty() { Value::Null } else { map_json(map) }
}

/// A text in double quotes, as Go's `strconv.Quote` writes it.
pub fn quoted(text: &str) -> String {
    format!("\"{}\"", rcon_types::text::escape_controls(&text.replace('\\', "\\\\").replace('"', "\\\"")))
}

/// Text with its control characters escaped, so that it can neither steer a terminal nor break a table.
pub fn printable(text: &str) -> String {
    rcon_types::text::escape_controls(text).into_owned()
}
