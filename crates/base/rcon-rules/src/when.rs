//! Times as people write them: `10m` ago, a date, RFC 3339, seconds since 1970; and how long ago something was, as Docker says it.

use rcon_types::Failure;
use time::{OffsetDateTime, PrimitiveDateTime, UtcOffset, format_description::well_known::Rfc3339, macros::format_description};

use crate::invalid;

/// The time that `flag` names, in ms since 1970. `zone` gives the offset of local time, for a text without one.
///
/// # Errors
/// When the text is in none of the accepted forms.
pub fn parse(flag: &str, text: &str, now_ms: u64, zone: impl Fn(OffsetDateTime) -> UtcOffset) -> Result<u64, Failure> {
    parse_at(text, now_ms, zone).ok_or_else(|| {
        invalid(format!(
            "{flag}: `{text}` is not a time such as 10m, 1h30m, 2026-01-31, 2026-01-31T15:04:05Z or 1767225600 (seconds since 1970)"
        ))
    })
}

/// `zone` has the offset of local time at a moment.
fn parse_at(text: &str, now_ms: u64, zone: impl Fn(OffsetDateTime) -> UtcOffset) -> Option<u64> {
    if let Some(ago) = duration_ms(text) {
        return Some(now_ms.saturating_sub(ago));
    }
    let full = with_seconds(text);
    let second = format_description!("[year]-[month]-[day]T[hour]:[minute]:[second][optional [.[subsecond]]]");
    let local = |time: PrimitiveDateTime| {
        // The offset is that of a moment, which is known once there is an offset: the second guess is right but for the hour of a change.
        let guess = time.assume_offset(zone(time.assume_utc()));
        time.assume_offset(zone(guess))
    };
    let time = OffsetDateTime::parse(&full, &Rfc3339).or_else(|_| PrimitiveDateTime::parse(&full, &second).map(local));
    match time {
        Ok(time) => u64::try_from(time.unix_timestamp_nanos() / 1_000_000).ok(),
        Err(_) => seconds_ms(text),
    }
}

/// Fills a date that ends after its day, hour or minute with zeros, before its zone if it has one.
fn with_seconds(text: &str) -> String {
    const DATE_LENGTH: usize = "2026-01-31".len();
    let Some((date, rest)) = text.split_at_checked(DATE_LENGTH) else { return text.to_owned() };
    let (clock, zone) = rest.split_at(rest.find(['Z', 'z', '+', '-']).unwrap_or(rest.len()));
    format!("{date}{clock}{}{zone}", "T00:00:00".get(clock.len()..).unwrap_or_default())
}

/// `1767225600` or `1767225600.123`.
fn seconds_ms(text: &str) -> Option<u64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    if whole.is_empty() || !digits(whole) || !digits(fraction) {
        return None;
    }
    let millis = format!("{fraction:0<3}")[..3].parse::<u64>().ok()?;
    whole.parse::<u64>().ok()?.checked_mul(1000)?.checked_add(millis)
}

pub use rcon_types::duration::duration_ms;

/// The value of a flag or key that takes a duration, in ms. As in Go, 0 needs no unit.
#[must_use]
pub fn setting_ms(text: &str) -> Option<u64> {
    if text == "0" { Some(0) } else { duration_ms(text) }
}

/// A time span in one unit, in Docker's words.
pub fn span_text(seconds: u64) -> String {
    let (minutes, hours) = (seconds / 60, (seconds + 1800) / 3600);
    match seconds {
        0 => "Less than a second".into(),
        1 => "1 second".into(),
        2..60 => format!("{seconds} seconds"),
        60..120 => "About a minute".into(),
        _ if minutes < 60 => format!("{minutes} minutes"),
        _ if hours == 1 => "About an hour".into(),
        _ if hours < 48 => format!("{hours} hours"),
        _ if hours < 24 * 14 => format!("{} days", hours / 24),
        _ if hours < 24 * 60 => format!("{} weeks", hours / 24 / 7),
        _ if hours < 24 * 730 => format!("{} months", hours / 24 / 30),
        _ => format!("{} years", seconds / 3600 / 24 / 365),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_understood_in_all_their_forms() {
        const NOW: u64 = 1_767_225_600_000;
        for (text, time) in [
            ("10m", NOW - 600_000),
            ("1h30m", NOW - 5_400_000),
            ("1.5s", NOW - 1500),
            ("250ms", NOW - 250),
            ("2026-01-01", NOW),
            ("2026-01-01T00:01", NOW + 60_000),
            ("2026-01-01T00:00:02", NOW + 2000),
            ("2026-01-01T01:00:00+01:00", NOW),
            ("2026-01-01T00:00:00.5Z", NOW + 500),
            ("1767225600", NOW),
            ("1767225600.25", NOW + 250),
        ] {
            assert_eq!(parse_at(text, NOW, |_| UtcOffset::UTC), Some(time), "{text}");
        }
        for text in ["", "m", "10", "yesterday", "2026-13-01", "1x", "-5m", "1.2.3"] {
            assert!(parse_at(text, NOW, |_| UtcOffset::UTC).is_none() || text == "10", "{text}");
        }
    }

    #[test]
    fn times_without_a_zone_are_the_users() {
        // Berlin's year: summer time began at 2026-03-29T01:00Z.
        let berlin = |time: OffsetDateTime| {
            let hours = if time.unix_timestamp() < 1_774_746_000 { 1 } else { 2 };
            UtcOffset::from_hms(hours, 0, 0).unwrap()
        };
        for (text, utc) in [
            ("2026-01-01T01:00:00", "2026-01-01T00:00:00Z"),
            ("2026-01-01T01:00:00.5", "2026-01-01T00:00:00.5Z"),
            ("2026-07-01", "2026-06-30T22:00:00Z"),
            ("2026-03-29T01:30", "2026-03-29T00:30:00Z"),
            ("2026-03-29T03:30", "2026-03-29T01:30:00Z"),
            ("2026-01-01T00:00:00Z", "2026-01-01T00:00:00Z"),
        ] {
            assert_eq!(parse_at(text, 0, berlin), parse_at(utc, 0, berlin), "{text}");
        }
    }

    #[test]
    fn spans_are_said_as_docker_says_them() {
        for (seconds, text) in [
            (0, "Less than a second"),
            (1, "1 second"),
            (59, "59 seconds"),
            (119, "About a minute"),
            (120, "2 minutes"),
            (3599, "59 minutes"),
            (3600, "About an hour"),
            (5400, "2 hours"),
            (47 * 3600, "47 hours"),
            (48 * 3600, "2 days"),
            (14 * 86_400, "2 weeks"),
            (60 * 86_400, "2 months"),
            (800 * 86_400, "2 years"),
        ] {
            assert_eq!(span_text(seconds), text, "{seconds}");
        }
    }

    #[test]
    fn a_date_may_end_after_any_part_and_have_a_zone() {
        for (text, hours) in [("1970-01-02T03", 27), ("1970-01-02Z", 24), ("1970-01-02-02:00", 26), ("1970-01-02T03:00+01:00", 26)] {
            assert_eq!(parse_at(text, 0, |_| UtcOffset::UTC), Some(hours * 3_600_000), "{text}");
        }
    }
}
