//! Booleans in flags and options, as Docker's tools spell them.

/// The words that Go's `strconv.ParseBool` accepts; `None` for any other.
#[must_use]
pub fn parse(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}
