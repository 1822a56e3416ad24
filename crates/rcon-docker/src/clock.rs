//! The wall clock.

use std::time::{SystemTime, UNIX_EPOCH};

/// The current time in ns since 1970.
pub fn now_ns() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| u64::try_from(since.as_nanos()).unwrap_or(u64::MAX))
}

/// The current time in ms since 1970.
pub fn now_ms() -> u64 {
    now_ns() / 1_000_000
}
