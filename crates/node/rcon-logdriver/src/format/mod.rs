//! Log records as the messages that Docker's drivers send. Pure.

mod fluentd;
mod gelf;
mod syslog;
#[cfg(test)]
mod tests;

use rcon_engine::{Cursor, OpenLine};
use rcon_oci::log::{LogRecord, LogStream, MAX_LINE_BYTES};
use rcon_rules::log_driver::{Address, Forwarding, Origin, Protocol};
use time::{OffsetDateTime, UtcOffset};

/// The shim does not split a character, so a part of a long line may be this much shorter than the limit.
const SPLIT_SLACK_BYTES: usize = 3;

/// One record, ready to be sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Message {
    /// Its datagrams, or its bytes on a stream. There are none if the driver skips the line.
    pub frames: Vec<Vec<u8>>,
    /// The id that the collector must answer with.
    pub ack: Option<String>,
    /// The cursor once it is delivered.
    pub cursor: Cursor,
}

/// What messages say besides their line.
pub struct Sender {
    pub origin: Origin,
    pub tag: String,
    /// The daemon's process id.
    pub pid: u32,
    /// The node's time zone at a given time.
    pub zone: fn(OffsetDateTime) -> UtcOffset,
}

/// Encodes the records of one container.
pub struct Encoder {
    sender: Sender,
    protocol: Protocol,
    address: Address,
    /// The end of every GELF message.
    gelf_fields: String,
}

/// A record as a driver sees it.
struct Line<'a> {
    sequence: u64,
    /// Without the line's end.
    text: &'a str,
    stream: LogStream,
    time_ns: u64,
    /// The line that this is a part of, and whether it is the last part.
    part: Option<(OpenLine, bool)>,
}

impl Encoder {
    pub fn new(forwarding: &Forwarding, sender: Sender) -> Self {
        let gelf_fields = if matches!(forwarding.protocol, Protocol::Gelf { .. }) { gelf::fields(&sender) } else { String::new() };
        Self { sender, protocol: forwarding.protocol, address: forwarding.address.clone(), gelf_fields }
    }

    /// Encodes the record that follows `cursor`, possibly after a gap.
    pub fn encode(&self, cursor: Cursor, sequence: u64, record: &LogRecord) -> Message {
        let (line, cursor) = Line::after(cursor, sequence, record);
        let mut ack = None;
        let frames = match self.protocol {
            Protocol::Syslog { .. } | Protocol::Gelf { .. } if line.text.is_empty() => Vec::new(),
            Protocol::Syslog { facility, format } => {
                let is_tls = matches!(self.address, Address::Tls(..));
                vec![syslog::message(&self.sender, &line, facility, format, is_tls)]
            }
            Protocol::Gelf { compression, level } => {
                let json = gelf::json(&self.sender, &line, &self.gelf_fields);
                match self.address {
                    Address::Udp(_) => gelf::datagrams(gelf::compress(json, compression, level), self.sender.message_id(sequence)),
                    _ => vec![[json, vec![0]].concat()],
                }
            }
            Protocol::Fluentd { request_ack, sub_second_precision } => {
                ack = request_ack.then(|| fluentd::chunk_id(&self.sender, &line));
                vec![fluentd::message(&self.sender, &line, sub_second_precision, ack.as_deref())]
            }
        };
        Message { frames, ack, cursor }
    }
}

impl Sender {
    /// An id that differs between containers and records, and is the same when a record is sent again.
    fn message_id(&self, sequence: u64) -> [u8; 8] {
        // FNV-1a.
        let hash =
            self.origin.id.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3));
        hash.wrapping_add(sequence).to_be_bytes()
    }
}

impl<'a> Line<'a> {
    /// Joins a record to the open line of its stream. As in Docker, all parts of a line have the time of the first.
    fn after(before: Cursor, sequence: u64, record: &'a LogRecord) -> (Self, Cursor) {
        let mut cursor = if sequence == before.next { before } else { Cursor::default() };
        cursor.next = sequence.saturating_add(1);
        let open = if record.stream == LogStream::Stdout { &mut cursor.stdout } else { &mut cursor.stderr };
        let ended = record.log.strip_suffix('\n');
        let earlier = open.take().or_else(|| ended.is_none().then_some(OpenLine { first: sequence, time_ns: record.time_ns, parts: 0 }));
        let whole = earlier.map(|line| OpenLine { parts: line.parts + 1, ..line });
        // A shorter part without an end is the last output of its run.
        *open = whole.filter(|_| ended.is_none() && record.log.len() >= MAX_LINE_BYTES - SPLIT_SLACK_BYTES);
        let line = Self {
            sequence,
            text: ended.unwrap_or(&record.log),
            stream: record.stream,
            time_ns: whole.map_or(record.time_ns, |line| line.time_ns),
            part: whole.map(|line| (line, ended.is_some())),
        };
        (line, cursor)
    }

    /// The syslog severity: informational, or error for standard error.
    fn severity(&self) -> u8 {
        if self.stream == LogStream::Stdout { 6 } else { 3 }
    }
}
