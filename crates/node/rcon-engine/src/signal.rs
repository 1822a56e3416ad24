//! Signals by name or number.

pub use rcon_oci::signal::name as signal_name;

use crate::error::EngineError;

/// The number of a signal: its name with or without SIG, in any case, `RTMIN+N`, `RTMAX-N`, or the number itself.
///
/// # Errors
/// When there is no such signal.
pub fn parse_signal(text: &str) -> Result<i32, EngineError> {
    Ok(rcon_oci::signal::parse(text)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_means_its_signal_again() {
        for number in (1..=31).chain(34..=64) {
            assert_eq!(parse_signal(&signal_name(number)).unwrap(), number);
        }
        assert_eq!(signal_name(15), "SIGTERM");
    }

    #[test]
    fn the_numbers_are_those_of_this_host() {
        for signal in nix::sys::signal::Signal::iterator() {
            assert_eq!(parse_signal(signal.as_str()).unwrap(), signal as i32);
        }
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
