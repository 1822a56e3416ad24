//! The wall clock as Unix time. Pure crates do not use it: they are given the time.

use std::time::{SystemTime, UNIX_EPOCH};

/// The current time in milliseconds since 1970.
#[must_use]
pub fn now_ms() -> u64 {
    milliseconds(SystemTime::now())
}

/// The current time in nanoseconds since 1970.
#[must_use]
pub fn now_ns() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| u64::try_from(since.as_nanos()).unwrap_or(u64::MAX))
}

/// Milliseconds since 1970-01-01 UTC; 0 for an earlier time.
#[must_use]
pub fn milliseconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn times_are_rounded_down_and_those_before_1970_are_0() {
        assert_eq!(milliseconds(UNIX_EPOCH + Duration::from_micros(1_999)), 1);
        assert_eq!(milliseconds(UNIX_EPOCH - Duration::from_secs(1)), 0);
    }
}
