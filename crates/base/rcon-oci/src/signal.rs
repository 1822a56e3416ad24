//! Signals by name or number.

use crate::rules::Invalid;

/// The signals 1 to 31 in signal(7), without `SIG`. They have these numbers on every [`crate::Architecture`].
const NAMES: [&str; 31] = [
    "HUP", "INT", "QUIT", "ILL", "TRAP", "ABRT", "BUS", "FPE", "KILL", "USR1", "SEGV", "USR2", "PIPE", "ALRM", "TERM", "STKFLT", "CHLD",
    "CONT", "STOP", "TSTP", "TTIN", "TTOU", "URG", "XCPU", "XFSZ", "VTALRM", "PROF", "WINCH", "IO", "PWR", "SYS",
];
/// Other names of signals (signal(7)).
const SYNONYMS: [(&str, &str); 3] = [("CLD", "CHLD"), ("IOT", "ABRT"), ("POLL", "IO")];
/// SIGRTMIN as the C library counts it: the kernel's first two are its own.
const FIRST_REAL_TIME: i32 = 34;
/// The highest signal of Linux, SIGRTMAX.
const HIGHEST: i32 = 64;

/// The number of a signal: its name with or without SIG, in any case, `RTMIN+N`, `RTMAX-N`, or the number itself.
///
/// # Errors
/// When there is no such signal.
pub fn parse(text: &str) -> Result<i32, Invalid> {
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
        (1..).zip(NAMES).find(|(_, known)| *known == name).map(|(number, _)| number)
    };
    let known = |number: &i32| (1..=31).contains(number) || (FIRST_REAL_TIME..=HIGHEST).contains(number);
    number.filter(known).ok_or_else(|| Invalid { what: "signal", reason: format!("unknown signal `{}`", text.escape_debug()) })
}

/// A signal as people write it: `SIGTERM`, `SIGRTMIN+3`, or the number where it has no name.
#[must_use]
pub fn name(number: i32) -> String {
    match (1..).zip(NAMES).find(|(known, _)| *known == number) {
        Some((_, name)) => format!("SIG{name}"),
        None if (FIRST_REAL_TIME..=HIGHEST).contains(&number) => format!("SIGRTMIN+{}", number - FIRST_REAL_TIME),
        None => number.to_string(),
    }
}

fn offset(text: &str, sign: char) -> Option<i32> {
    if text.is_empty() { Some(0) } else { text.strip_prefix(sign)?.parse().ok().filter(|offset| (0..=HIGHEST).contains(offset)) }
}
