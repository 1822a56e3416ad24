//! The last line of a failed task's log.

use std::collections::BTreeMap;

use crate::limits;

/// By the name of the service, so that a crash loop keeps its line until that of the next task is read.
pub type LastLines = BTreeMap<String, LastLine>;

/// The end of a failed task's log.
#[derive(Debug, Clone, Default)]
pub struct LastLine {
    /// The task's id.
    pub task: String,
    pub text: String,
}

impl LastLine {
    /// Takes the next line of the log, shortened and without colour codes, unless it is blank.
    pub fn push(&mut self, line: &[u8]) {
        let line = String::from_utf8_lossy(line);
        let mut parts = line.split("\x1b[");
        let mut plain = parts.next().unwrap_or_default().to_owned();
        plain.extend(parts.map(|part| part.trim_start_matches(|c: char| c.is_ascii_digit() || c == ';').strip_prefix('m').unwrap_or(part)));
        let plain = plain.trim();
        let (shown, rest) = plain.split_at(plain.floor_char_boundary(limits::LAST_LINE_BYTES));
        if !shown.is_empty() {
            self.text = format!("{shown}{}", if rest.is_empty() { "" } else { "…" });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_line_is_short_plain_and_not_blank() {
        let mut last = LastLine::default();
        for line in ["starting\n", "\x1b[1;31mno database\x1b[0m\r\n", "\x1b[0m \n"] {
            last.push(line.as_bytes());
        }
        assert_eq!(last.text, "no database");
        last.push(format!("x{}", "é".repeat(limits::LAST_LINE_BYTES)).as_bytes());
        assert!(last.text.ends_with("é…") && last.text.len() <= limits::LAST_LINE_BYTES + "…".len());
    }
}
