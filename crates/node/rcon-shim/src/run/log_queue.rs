//! A log that nobody waits for: what a container writes waits in memory until a thread of its own has recorded it.

use std::{
    collections::VecDeque,
    sync::{Arc, Condvar, Mutex, PoisonError},
    thread::{self, JoinHandle},
};

use rcon_oci::log::{LineSplitter, LogStream};
use rcon_types::MutexExt;

use super::{error::RunError, log::Log};

/// The writer's stack; it calls nothing deep.
const STACK_BYTES: usize = 128 * 1024;

/// The queue in front of a log.
pub struct LogQueue {
    shared: Arc<Shared>,
    most_bytes: u64,
    /// Lines are lost whole: the head of one and the tail of another would be one that nobody wrote.
    stdout: LineSplitter,
    stderr: LineSplitter,
    writer: Option<JoinHandle<()>>,
}

struct Shared {
    queue: Mutex<Queue>,
    news: Condvar,
}

#[derive(Default)]
struct Queue {
    pieces: VecDeque<Piece>,
    bytes: u64,
    /// When nothing more comes, and since when.
    finished_ns: Option<u64>,
    /// What found no room, and what the log itself could not record.
    lost: u64,
    lost_by_log: u64,
}

struct Piece {
    stream: LogStream,
    bytes: Vec<u8>,
    time_ns: u64,
}

impl LogQueue {
    /// Begins to record into `log` with at most `most_bytes` waiting.
    pub fn start(log: Log, most_bytes: u64) -> Result<Self, RunError> {
        let shared = Arc::new(Shared { queue: Mutex::default(), news: Condvar::new() });
        let of_writer = shared.clone();
        let writer = thread::Builder::new().name("log".into()).stack_size(STACK_BYTES).spawn(move || of_writer.record(log));
        let writer = writer.map_err(|source| RunError::System { action: "start a thread for the log", source })?;
        Ok(Self { shared, most_bytes, stdout: LineSplitter::new(), stderr: LineSplitter::new(), writer: Some(writer) })
    }

    /// Takes what was read from a stream at `time_ns`, but for the lines that find no room.
    pub fn write(&mut self, stream: LogStream, bytes: &[u8], time_ns: u64) {
        let mut queue = self.shared.queue.locked();
        // A log that keeps up loses nothing, however small the buffer is.
        let room = if queue.bytes == 0 { u64::MAX } else { self.most_bytes.saturating_sub(queue.bytes) };
        let splitter = match stream {
            LogStream::Stdout => &mut self.stdout,
            LogStream::Stderr => &mut self.stderr,
        };
        let mut kept = Vec::new();
        splitter.push(bytes, |line| if (kept.len() + line.len()) as u64 <= room { kept.extend_from_slice(line) } else { queue.lost += 1 });
        if !kept.is_empty() {
            queue.push(Piece { stream, bytes: kept, time_ns });
            self.shared.news.notify_one();
        }
    }

    /// Has all that waits recorded, and lines without an end; nothing follows. The container has ended, and holds nobody up.
    pub fn finish(&mut self, time_ns: u64) {
        let mut queue = self.shared.queue.locked();
        for (splitter, stream) in [(&mut self.stdout, LogStream::Stdout), (&mut self.stderr, LogStream::Stderr)] {
            splitter.finish(|rest| queue.push(Piece { stream, bytes: rest.to_vec(), time_ns }));
        }
        queue.finished_ns = Some(time_ns);
        drop(queue);
        self.shared.news.notify_one();
        if let Some(writer) = self.writer.take() {
            // A writer that panicked has recorded what it could.
            let _ = writer.join();
        }
    }

    /// Records that found no room, or could not be kept.
    pub fn lost_records(&self) -> u64 {
        let queue = self.shared.queue.locked();
        queue.lost + queue.lost_by_log
    }
}

impl Queue {
    fn push(&mut self, piece: Piece) {
        self.bytes += piece.bytes.len() as u64;
        self.pieces.push_back(piece);
    }
}

impl Shared {
    fn record(&self, mut log: Log) {
        let mut queue = self.queue.locked();
        loop {
            if let Some(piece) = queue.pieces.pop_front() {
                drop(queue);
                log.write(piece.stream, &piece.bytes, piece.time_ns);
                queue = self.queue.locked();
                // Only now is there room again.
                queue.bytes -= piece.bytes.len() as u64;
                queue.lost_by_log = log.lost_records();
            } else if let Some(time_ns) = queue.finished_ns {
                log.finish(time_ns);
                queue.lost_by_log = log.lost_records();
                return;
            } else {
                queue = self.news.wait(queue).unwrap_or_else(PoisonError::into_inner);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{
        io::Read,
        os::unix::fs::OpenOptionsExt,
        time::{Duration, Instant},
    };

    use rcon_oci::log::{LogRecord, Rotation};

    use super::*;
    use crate::run::log_file::LogFile;

    #[test]
    fn a_container_does_not_wait_for_a_log_that_stands_still() {
        // A pipe that nobody reads is the slowest of all disks.
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        nix::unistd::mkfifo(&path, nix::sys::stat::Mode::S_IRWXU).unwrap();
        let mut disk = std::fs::OpenOptions::new().read(true).custom_flags(nix::libc::O_NONBLOCK).open(&path).unwrap();
        let log = LogFile::open(path, Rotation { max_bytes: 0, max_files: 1 }).unwrap();
        let mut queue = LogQueue::start(Log::File(log), 512 * 1024).unwrap();
        let begin = Instant::now();
        let line = [b"x".repeat(999), b"\n".to_vec()].concat();
        // Reads end in the middle of lines.
        for read in line.repeat(2000).chunks(1777) {
            queue.write(LogStream::Stdout, read, 1);
        }
        assert!(begin.elapsed() < Duration::from_secs(5));
        let lost = queue.lost_records();
        assert!((1000..2000).contains(&lost), "{lost}");
        // The disk is back, and what waited arrives whole.
        let reader = thread::spawn(move || {
            let mut text = Vec::new();
            let mut buffer = [0; 65536];
            loop {
                match disk.read(&mut buffer) {
                    Ok(0) => return text,
                    Ok(length) => text.extend_from_slice(&buffer[..length]),
                    Err(error) => assert_eq!(error.kind(), std::io::ErrorKind::WouldBlock),
                }
            }
        });
        queue.finish(2);
        let text = reader.join().unwrap();
        let records: Vec<_> = text.split_inclusive(|byte| *byte == b'\n').map(|line| LogRecord::parse(line).unwrap()).collect();
        assert_eq!((records.len() as u64, queue.lost_records()), (2000 - lost, lost));
        assert!(records.iter().all(|record| *record == records[0]), "no line is made of parts of others");
    }
}
