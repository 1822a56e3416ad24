//! Escapes control characters in the daemon's log, so that no text of a node, an image or a user can add a line or command a terminal.

use std::io::{self, Write};

use rcon_types::text::escape_controls;

/// Collects one log record, and writes it as one line when it is dropped.
pub struct EscapedLine<W: Write> {
    output: W,
    record: Vec<u8>,
    is_json: bool,
}

impl<W: Write> EscapedLine<W> {
    /// For a record of text or JSON.
    pub fn new(output: W, is_json: bool) -> Self {
        Self { output, record: Vec::new(), is_json }
    }
}

impl<W: Write> Write for EscapedLine<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.record.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<W: Write> Drop for EscapedLine<W> {
    fn drop(&mut self) {
        let record = String::from_utf8_lossy(&self.record);
        let record = record.strip_suffix('\n').unwrap_or(&record);
        // JSON has no `\x7f`. It has escaped the characters below that already, and those above become `\uXXXX`.
        let record = if self.is_json { record.replace('\x7f', r"\u007f") } else { record.to_owned() };
        // There is nowhere to report a failure to log.
        let _ = self.output.write_all((escape_controls(&record).into_owned() + "\n").as_bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOSTILE: &str = "x\x1b[2J\nINFO forged\r\x7f\u{9b}\u{202e}";

    fn logged(record: &str, is_json: bool) -> String {
        let mut log = Vec::new();
        writeln!(EscapedLine::new(&mut log, is_json), "{record}").unwrap();
        String::from_utf8(log).unwrap()
    }

    #[test]
    fn a_record_of_text_is_one_line_without_control_characters() {
        assert_eq!(logged(HOSTILE, false), "x\\x1b[2J\\nINFO forged\\r\\x7f\\u009b\\u202e\n");
    }

    #[test]
    fn a_record_of_json_keeps_its_value() {
        let record = serde_json::json!({ "node": HOSTILE });
        let line = logged(&record.to_string(), true);
        assert!(line.trim_end().chars().all(|character| character.is_ascii() && !character.is_control()), "{line}");
        assert_eq!(serde_json::from_str::<serde_json::Value>(&line).unwrap(), record);
    }
}
