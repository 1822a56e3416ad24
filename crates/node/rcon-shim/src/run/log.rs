//! Where a container's output is kept.

use rcon_oci::{
    log::LogStream,
    shim::{LogTarget, ShimOptions},
};

use super::{error::RunError, journal::Journal, log_file::LogFile, log_queue::LogQueue};

/// An open log of any kind.
pub enum Log {
    /// Files of our own.
    File(LogFile),
    /// The host's journal.
    Journal(Journal),
    /// Either, for a container that does not wait for it.
    Queue(LogQueue),
}

impl Log {
    /// What was asked for; nothing where nothing is kept.
    pub fn open(options: &ShimOptions) -> Result<Option<Self>, RunError> {
        let log = match &options.log {
            LogTarget::Nowhere => return Ok(None),
            LogTarget::File(path) => Self::File(LogFile::open(path.clone(), options.rotation)?.numbered_from(options.log_sequence)),
            LogTarget::Journal(journal) => Self::Journal(Journal::open(journal)?),
        };
        Ok(Some(if options.log_buffer_bytes == 0 { log } else { Self::Queue(LogQueue::start(log, options.log_buffer_bytes)?) }))
    }

    /// Records what was read from a stream at `time_ns`.
    pub fn write(&mut self, stream: LogStream, bytes: &[u8], time_ns: u64) {
        match self {
            Self::File(log) => log.write(stream, bytes, time_ns),
            Self::Journal(log) => log.write(stream, bytes, time_ns),
            Self::Queue(log) => log.write(stream, bytes, time_ns),
        }
    }

    /// Records lines without an end; nothing follows.
    pub fn finish(&mut self, time_ns: u64) {
        match self {
            Self::File(log) => log.finish(time_ns),
            Self::Journal(log) => log.finish(time_ns),
            Self::Queue(log) => log.finish(time_ns),
        }
    }

    /// Records that could not be kept.
    pub fn lost_records(&self) -> u64 {
        match self {
            Self::File(log) => log.lost_records(),
            Self::Journal(log) => log.lost_records(),
            Self::Queue(log) => log.lost_records(),
        }
    }
}
