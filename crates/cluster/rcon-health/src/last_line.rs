//! The last line of a failed task's log.

use crate::limits;

/// The last line that is not blank, shortened and without colour codes; empty if there is none.
pub fn of(log: &str) -> String {
    log.lines().rev().map(shown).find(|line| !line.is_empty()).unwrap_or_default()
}

fn shown(line: &str) -> String {
    let mut parts = line.split("\x1b[");
    let mut plain = parts.next().unwrap_or_default().to_owned();
    plain.extend(parts.map(|part| part.trim_start_matches(|c: char| c.is_ascii_digit() || c == ';').strip_prefix('m').unwrap_or(part)));
    let plain = plain.trim();
    let (kept, rest) = plain.split_at(plain.floor_char_boundary(limits::LAST_LINE_BYTES));
    format!("{kept}{}", if rest.is_empty() { "" } else { "…" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_line_is_short_plain_and_not_blank() {
        assert_eq!(of("starting\n\x1b[1;31mno database\x1b[0m\r\n\x1b[0m \n"), "no database");
        let long = of(&format!("x{}", "é".repeat(limits::LAST_LINE_BYTES)));
        assert!(long.ends_with("é…") && long.len() <= limits::LAST_LINE_BYTES + "…".len());
    }
}
