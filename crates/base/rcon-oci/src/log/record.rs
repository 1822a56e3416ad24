//! One line of a log file: `{"log":"text\n","stream":"stdout","time":"…"}`.

use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::{TimestampError, format_timestamp, parse_timestamp};

/// Where output came from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogStream {
    /// Standard output, and everything of a terminal.
    Stdout,
    /// Standard error.
    Stderr,
}

/// A record as it is read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogRecord {
    /// The text; ends with a newline but for a part of a longer line.
    pub log: String,
    /// Where it came from.
    pub stream: LogStream,
    /// When it was read from the container, nanoseconds since 1970.
    pub time_ns: u64,
}

/// A line that is no record.
#[derive(Debug, Error)]
pub enum LogRecordError {
    /// No JSON, or another object; a line cut short by a full disk or a crash is one.
    #[error("a log line is not a valid record")]
    Malformed {
        /// Why.
        #[source]
        source: serde_json::Error,
    },
    /// A record without a time.
    #[error("a log record has no timestamp")]
    Time {
        /// Why.
        #[source]
        source: TimestampError,
    },
}

#[derive(Deserialize)]
struct Line<'a> {
    #[serde(borrow)]
    log: std::borrow::Cow<'a, str>,
    stream: LogStream,
    #[serde(borrow)]
    time: std::borrow::Cow<'a, str>,
}

/// Makes lines of a log. What was read at once has one time, and to write that down takes longer than to write the text: it is done once.
#[derive(Debug, Default)]
pub struct RecordEncoder {
    end: String,
    of: Option<(LogStream, u64)>,
    /// The sequence number of the next record, if records are numbered.
    sequence: Option<u64>,
}

/// What precedes the sequence number in a line. It cannot occur in the text, whose quotes are escaped.
const SEQUENCE_KEY: &[u8] = b",\"seq\":";

/// The sequence number in a line that a [`RecordEncoder::numbered_from`] has written.
#[must_use]
pub fn record_sequence(line: &[u8]) -> Option<u64> {
    let start = line.windows(SEQUENCE_KEY.len()).rposition(|window| window == SEQUENCE_KEY)? + SEQUENCE_KEY.len();
    std::str::from_utf8(line[start..].split(|byte| *byte == b',').next()?).ok()?.parse().ok()
}

impl RecordEncoder {
    /// An encoder that gives its records consecutive numbers, so that a reader can count those it has missed.
    #[must_use]
    pub fn numbered_from(first: u64) -> Self {
        Self { sequence: Some(first), ..Self::default() }
    }

    /// Appends the line of a record, with its end. Bytes that are no UTF-8 become U+FFFD, as in Docker.
    ///
    /// # Errors
    /// Never in practice: every text has a JSON form.
    pub fn encode(&mut self, text: &[u8], stream: LogStream, time_ns: u64, out: &mut Vec<u8>) -> Result<(), LogRecordError> {
        if self.of != Some((stream, time_ns)) {
            let name = if stream == LogStream::Stdout { "stdout" } else { "stderr" };
            self.end = format!(",\"stream\":\"{name}\",\"time\":\"{}\"}}\n", format_timestamp(time_ns));
            self.of = Some((stream, time_ns));
        }
        out.extend_from_slice(b"{\"log\":");
        serde_json::to_writer(&mut *out, &String::from_utf8_lossy(text)).map_err(|source| LogRecordError::Malformed { source })?;
        if let Some(sequence) = &mut self.sequence {
            out.extend_from_slice(SEQUENCE_KEY);
            out.extend_from_slice(sequence.to_string().as_bytes());
            *sequence = sequence.saturating_add(1);
        }
        out.extend_from_slice(self.end.as_bytes());
        Ok(())
    }
}

impl LogRecord {
    /// From a line, with or without its end.
    ///
    /// # Errors
    /// When it is no record.
    pub fn parse(line: &[u8]) -> Result<Self, LogRecordError> {
        let line: Line<'_> = serde_json::from_slice(line).map_err(|source| LogRecordError::Malformed { source })?;
        let time_ns = parse_timestamp(&line.time).map_err(|source| LogRecordError::Time { source })?;
        Ok(Self { log: line.log.into_owned(), stream: line.stream, time_ns })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_a_line_of_dockers_json_file() {
        let mut out = Vec::new();
        let mut encoder = RecordEncoder::default();
        encoder.encode(b"a \"b\"\t\xff\n", LogStream::Stderr, 1_500_000_000, &mut out).unwrap();
        let expected = "{\"log\":\"a \\\"b\\\"\\t\u{fffd}\\n\",\"stream\":\"stderr\",\"time\":\"1970-01-01T00:00:01.500000000Z\"}\n";
        assert_eq!(String::from_utf8(out.clone()).unwrap(), expected);
        let record = LogRecord::parse(&out).unwrap();
        assert_eq!(record, LogRecord { log: "a \"b\"\t\u{fffd}\n".into(), stream: LogStream::Stderr, time_ns: 1_500_000_000 });
        assert!(LogRecord::parse(&out[..out.len() - 9]).is_err());
        for (stream, time_ns) in [(LogStream::Stderr, 1_500_000_000), (LogStream::Stdout, 1_500_000_000), (LogStream::Stdout, 2)] {
            out.clear();
            encoder.encode(b"next", stream, time_ns, &mut out).unwrap();
            assert_eq!(LogRecord::parse(&out).unwrap(), LogRecord { log: "next".into(), stream, time_ns });
        }
    }
}
