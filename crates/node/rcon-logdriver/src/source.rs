//! Reads a container's log from its cursor and encodes it, and counts the lines that are missing. Blocks on the disk.

use std::{collections::VecDeque, io};

use rcon_engine::{Cursor, ForwardedLog, SequenceReader};
use rcon_oci::log::LogRecord;
use rcon_rules::log_driver::{Forwarding, Origin};
use time::UtcOffset;

use crate::{
    format::{Encoder, Message, Sender},
    limits::BATCH_BYTES,
};

pub struct Source {
    log: ForwardedLog,
    forwarding: Forwarding,
    /// The container's name in `encoder`.
    name: String,
    encoder: Encoder,
    reader: Option<SequenceReader>,
    /// Records that are read and not yet encoded.
    records: VecDeque<(u64, LogRecord)>,
    /// After the last record that was encoded or counted as dropped.
    position: Cursor,
    /// The lines that were dropped since [`Source::take_dropped`].
    dropped: u64,
}

impl Source {
    pub fn open(log: ForwardedLog, forwarding: Forwarding) -> io::Result<Self> {
        let name = log.record().name.to_string();
        let (encoder, position) = (encoder(&log, &forwarding, &name), log.cursor()?);
        Ok(Self { log, forwarding, name, encoder, reader: None, records: VecDeque::new(), position, dropped: 0 })
    }

    pub fn log(&self) -> &ForwardedLog {
        &self.log
    }

    /// Uses another container name from now on.
    pub fn rename(&mut self, name: String) {
        if name != self.name {
            (self.encoder, self.name) = (encoder(&self.log, &self.forwarding, &name), name);
        }
    }

    /// The next messages; empty at the end of what is written so far.
    pub fn batch(&mut self) -> io::Result<Vec<Message>> {
        if self.records.is_empty() {
            let mut reader = self.reader.take().map_or_else(|| self.log.read_from(self.position.next), Ok)?;
            self.records = reader.batch()?.into();
            self.reader = Some(reader);
        }
        let (mut messages, mut bytes) = (Vec::new(), 0);
        while bytes < BATCH_BYTES
            && let Some((sequence, record)) = self.records.pop_front()
        {
            self.dropped += sequence.saturating_sub(self.position.next);
            let message = self.encoder.encode(self.position, sequence, &record);
            self.position = message.cursor;
            bytes += message.frames.iter().map(Vec::len).sum::<usize>();
            messages.push(message);
        }
        Ok(messages)
    }

    /// Skips what rotation has deleted, so that it is counted while the collector is still down, and its files are closed.
    pub fn skip_rotated(&mut self) -> io::Result<()> {
        self.skip_to(self.log.stored()?.start);
        Ok(())
    }

    /// Counts everything that is not encoded yet as dropped.
    pub fn skip_all(&mut self) -> io::Result<()> {
        self.skip_to(self.log.stored()?.end);
        Ok(())
    }

    pub fn take_dropped(&mut self) -> u64 {
        std::mem::take(&mut self.dropped)
    }

    fn skip_to(&mut self, next: u64) {
        if next > self.position.next {
            self.dropped += next - self.position.next;
            self.position = Cursor { next, ..Cursor::default() };
            (self.reader, self.records) = (None, VecDeque::new());
        }
    }
}

fn encoder(log: &ForwardedLog, forwarding: &Forwarding, name: &str) -> Encoder {
    let record = log.record();
    let origin = Origin {
        id: record.id.to_string(),
        name: name.to_owned(),
        image_id: record.image_id.to_string(),
        image_name: record.image.clone(),
        args: record.args.clone(),
        created_ms: record.created_ms,
        env: record.env.clone(),
        labels: record.labels.clone(),
        attributes: record.log.details(record),
        options: record.log.options.clone(),
        hostname: nix::unistd::gethostname().unwrap_or_default().to_string_lossy().into_owned(),
    };
    let tag = origin.tag(&record.log.tag).unwrap_or_else(|failure| {
        tracing::warn!(container = name, %failure, "could not render the log tag; using the container's id");
        record.id.short()
    });
    let zone = |time| UtcOffset::local_offset_at(time).unwrap_or(UtcOffset::UTC);
    Encoder::new(forwarding, Sender { origin, tag, pid: std::process::id(), zone })
}
