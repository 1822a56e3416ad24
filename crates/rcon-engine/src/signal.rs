//! Signals by name or number.

use std::str::FromStr;

use nix::sys::signal::Signal;

use crate::error::EngineError;

/// The highest signal of Linux, SIGRTMAX.
const HIGHEST: i32 = 64;
/// SIGRTMIN as the C library counts it: the kernel's first two are its own.
const FIRST_REAL_TIME: i32 = 34;
/// Other names of signals (signal(7)).
const SYNONYMS: [(&str, &str); 3] = [("CLD", "CHLD"), ("IOT", "ABRT"), ("POLL", "IO")];

/// The number of a signal: its name with or without SIG, in any case, `RTMIN+N`, `RTMAX-N`, or the number itself.
///
/// # Errors
/// When there is no such signal.
pub fn parse_signal(text: &str) -> Result<i32, EngineError> {
    let upper = text.to_ascii_uppercase();
    let name = upper.strip_prefix("SIG").unwrap_or(&upper);
    let number = if let Ok(number) = name.parse::<i32>() {
        Some(number)
    } else if let Some(above) = name.strip_prefix("RTMIN") {
        offset(above, '+').map(|above| FIRST_REAL_TIME + above)
    } else if let Some(below) = name.strip_prefix("RTMAX") {
        offset(below, '-').map(|below| HIGHEST - below)
    } else {
        let name = SYNONYMS.iter().find(|(synonym, _)| *synonym == name).map_or(name, |(_, usual)| *usual);
        Signal::from_str(&format!("SIG{name}")).ok().map(|signal| signal as i32)
    };
    let known = |number: &i32| (1..=31).contains(number) || (FIRST_REAL_TIME..=HIGHEST).contains(number);
    number.filter(known).ok_or_else(|| EngineError::Invalid { what: "signal", reason: format!("unknown signal `{text}`") })
}

/// A signal as people write it: `SIGTERM`, `SIGRTMIN+3`, or the number where it has no name.
#[must_use]
pub fn signal_name(number: i32) -> String {
    match Signal::try_from(number) {
        Ok(signal) => signal.as_str().to_owned(),
        Err(_) if (FIRST_REAL_TIME..=HIGHEST).contains(&number) => format!("SIGRTMIN+{}", number - FIRST_REAL_TIME),
        Err(_) => number.to_string(),
    }
}

fn offset(text: &str, sign: char) -> Option<i32> {
    if text.is_empty() { Some(0) } else { text.strip_prefix(sign)?.parse().ok().filter(|offset| (0..=HIGHEST).contains(offset)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_means_its_signal_again() {
        for number in (1..=31).chain(FIRST_REAL_TIME..=HIGHEST) {
            assert_eq!(parse_signal(&signal_name(number)).unwrap(), number);
        }
        assert_eq!(signal_name(15), "SIGTERM");
    }

    #[test]
    fn signals_are_known_by_name_and_number() {
        for (text, number) in
            [("TERM", 15), ("SIGTERM", 15), ("sigint", 2), ("9", 9), ("RTMIN", 34), ("SIGRTMIN+3", 37), ("RTMAX-1", 63), ("SIGIOT", 6)]
        {
            assert_eq!(parse_signal(text).unwrap(), number, "{text}");
        }
        for text in ["", "0", "-1", "65", "32", "SIGNOPE", "RTMIN+99", "SIG"] {
            assert!(parse_signal(text).is_err(), "{text}");
        }
    }
}
