//! Replaces what differs between two correct runs: ids, times, sizes, addresses, and the widths of columns.

use std::sync::LazyLock;

use regex::Regex;

/// Patterns and their replacements, applied in order.
const MASKS: [(&str, &str); 10] = [
    (r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d+)?(Z| ?[+-]\d\d:?\d\d( [a-zA-Z]{3}\b)?)?", "TIME"),
    (r"(?i)less than a second|about an? (minute|hour)|\b\d+ (second|minute|hour|day|week|month|year)s?\b", "DURATION"),
    (r"\b([0-9a-f]{2}:){5}[0-9a-f]{2}\b", "MAC"),
    (r"\b\d{1,3}(\.\d{1,3}){3}\b", "ADDRESS"),
    (r"\b([0-9a-f]{12,}|[0-9a-z]{25}|[0-9a-z]{12})\b", "ID"),
    (r"\b\d+(\.\d+)? ?[kKMGT]?i?B\b", "SIZE"),
    (r"\bh[12]\b", "HOST"),
    (r"[ \t]+", " "),
    (r"(?m) $", ""),
    (r"\n+\z", ""),
];

pub fn apply(text: &str) -> String {
    static COMPILED: LazyLock<Vec<(Regex, &str)>> =
        LazyLock::new(|| MASKS.iter().map(|(pattern, mask)| (Regex::new(pattern).unwrap(), *mask)).collect());
    COMPILED.iter().fold(text.to_owned(), |text, (pattern, mask)| pattern.replace_all(&text, *mask).into_owned())
}

#[test]
fn what_varies_is_masked_and_the_rest_stays() {
    let row = "3f2a9c81d0be   busybox   \"sh\"   5 seconds ago   Exited (3) Less than a second ago   10.0.0.2:80->80/tcp   1.2MB   web  \n";
    assert_eq!(apply(row), "ID busybox \"sh\" DURATION ago Exited (3) DURATION ago ADDRESS:80->80/tcp SIZE web");
}
