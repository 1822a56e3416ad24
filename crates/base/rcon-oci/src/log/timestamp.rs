//! Times as in RFC 3339 with up to nine digits below the second, in UTC.

use std::time::Duration;

use thiserror::Error;
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

/// A text that is no time.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("`{text}` is not a time like 2026-01-31T23:59:59.5Z")]
pub struct TimestampError {
    text: String,
}

/// Nanoseconds since 1970 as `2026-01-31T23:59:59.123456789Z`, always with nine digits so that texts sort like times.
#[must_use]
pub fn format_timestamp(unix_ns: u64) -> String {
    let time = OffsetDateTime::UNIX_EPOCH + Duration::from_nanos(unix_ns);
    let (year, month, day) = (time.year(), u8::from(time.month()), time.day());
    let (hour, minute, second, nanos) = time.time().as_hms_nano();
    // The crate's own formatter would be linked into the shim for this alone.
    format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{nanos:09}Z")
}

/// The reverse; any number of digits below the second, `Z` only.
///
/// # Errors
/// When the text is no such time, or one before 1970 or after 2554, where 64 bits of nanoseconds end.
pub fn parse_timestamp(text: &str) -> Result<u64, TimestampError> {
    let time = OffsetDateTime::parse(text, &Rfc3339).ok().filter(|_| text.ends_with('Z'));
    time.and_then(|time| time.unix_timestamp_nanos().try_into().ok()).ok_or_else(|| TimestampError { text: text.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    const NANOS: u64 = 1_000_000_000;

    #[test]
    fn times_are_those_of_the_calendar() {
        for (ns, text) in [
            (0, "1970-01-01T00:00:00.000000000Z"),
            (951_782_400 * NANOS, "2000-02-29T00:00:00.000000000Z"),
            (951_868_799 * NANOS + 5, "2000-02-29T23:59:59.000000005Z"),
            (4_107_542_400 * NANOS, "2100-03-01T00:00:00.000000000Z"),
            (1_767_225_599 * NANOS + 999_999_999, "2025-12-31T23:59:59.999999999Z"),
            (u64::MAX, "2554-07-21T23:34:33.709551615Z"),
        ] {
            assert_eq!(format_timestamp(ns), text);
            assert_eq!(parse_timestamp(text), Ok(ns));
        }
        assert_eq!(parse_timestamp("1970-01-01T00:00:01.5Z"), Ok(1_500_000_000));
        assert_eq!(parse_timestamp("1970-01-01T00:00:01Z"), Ok(NANOS));
    }

    #[test]
    fn texts_that_are_no_times_are_refused() {
        for text in [
            "",
            "Z",
            "2100-02-29T00:00:00Z",
            "2001-13-01T00:00:00Z",
            "2001-01-01T24:00:00Z",
            "2001-01-01T00:00:00+01:00",
            "2001-01-01T00:00:00.Z",
            "1969-12-31T23:59:59Z",
            "2555-01-01T00:00:00Z",
        ] {
            assert!(parse_timestamp(text).is_err(), "{text}");
        }
    }
}
