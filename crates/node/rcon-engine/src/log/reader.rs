//! The records of a log and of the older files beside it, in order, however the files are renamed meanwhile.
//!
//! Files are told apart by their inode: a rotation renames `log` to `log.1` and so on, and begins a new one. Only whole
//! lines are records; what a crash has cut short is passed over.
//!
//! Who follows a log has a shared lock on the newest file that it knows, and the shim waits a little for that lock before it removes the file: so
//! nothing is missed on a host that is too busy to let the follower look in time.

use std::{
    collections::VecDeque,
    fs::File,
    io::{self, BufRead, BufReader, Read},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use rcon_oci::log::{LogRecord, LogStream, record_sequence, rotated_name};
use rustix::fs::{FlockOperation, flock};

use crate::{
    limits::{LOG_BATCH_BYTES, LOG_FILES_HELD},
    log::tail::seek_to_tail,
    request::LogQuery,
    stream::{LogEntry, StreamKind},
};

/// Longest line of a log file: a line of 16 KiB of a container, each byte escaped as `\u0000`, with what is around it.
const LINE_BYTES: usize = 128 * 1024;

/// How often files are looked for again that were renamed under our eyes.
const LOOKS: usize = 16;

/// A log being read. Blocks only on the disk.
#[derive(Debug)]
pub(super) struct LogReader {
    path: PathBuf,
    /// How many files there are at most.
    max_files: u32,
    /// Whether the shim is to wait until new files are taken up. Who reads what is there has all of it open from the start.
    follows: bool,
    /// Files that are still to be read after the current one, oldest first.
    next: VecDeque<File>,
    current: Option<BufReader<File>>,
    /// The newest file that was taken up.
    newest: Option<Newest>,
    /// The start of a line whose end is not written yet.
    partial: Vec<u8>,
    since_ns: u64,
    until_ns: u64,
    ended: bool,
}

/// The newest file that a reader knows.
#[derive(Debug)]
struct Newest {
    inode: u64,
    /// Another descriptor of the open file that is read, so that the lock on it can be given back before it is read to its end.
    file: File,
}

impl LogReader {
    /// Opens a log; one that is not there yet is empty.
    pub(super) fn open(path: &Path, max_files: u32, query: &LogQuery) -> io::Result<Self> {
        let mut reader = Self {
            path: path.to_owned(),
            max_files,
            follows: query.follow,
            next: VecDeque::new(),
            current: None,
            newest: None,
            partial: Vec::new(),
            since_ns: query.since_ms.saturating_mul(1_000_000),
            until_ns: if query.until_ms == 0 { u64::MAX } else { query.until_ms.saturating_mul(1_000_000) },
            ended: false,
        };
        reader.take_up_new_files()?;
        if let Some(tail) = query.tail {
            seek_to_tail(&mut reader.next, tail)?;
        }
        Ok(reader)
    }

    /// The next wanted records, some at a time; empty when there is nothing more for now.
    pub(super) fn batch(&mut self) -> io::Result<Vec<LogEntry>> {
        // Before the current file is read to its end: its successors may be gone by then.
        self.take_up_new_files()?;
        let mut entries = Vec::new();
        let mut bytes = 0;
        while bytes < LOG_BATCH_BYTES && !self.ended {
            let Some(line) = self.line()? else { break };
            let Ok(record) = LogRecord::parse(&line) else { continue };
            if record.time_ns > self.until_ns {
                self.ended = true;
            } else if record.time_ns >= self.since_ns {
                bytes += line.len();
                entries.push(entry(record));
            }
        }
        Ok(entries)
    }

    /// As [`LogReader::batch`] for a log with sequence numbers: the next records whose number is at least `from`.
    pub(super) fn numbered_batch(&mut self, from: u64) -> io::Result<Vec<(u64, LogRecord)>> {
        self.take_up_new_files()?;
        let (mut records, mut bytes) = (Vec::new(), 0);
        while bytes < LOG_BATCH_BYTES {
            let Some(line) = self.line()? else { break };
            if let Some(sequence) = record_sequence(&line).filter(|sequence| *sequence >= from)
                && let Ok(record) = LogRecord::parse(&line)
            {
                bytes += line.len();
                records.push((sequence, record));
            }
        }
        Ok(records)
    }

    /// Reads the next line that has a sequence number, and returns that.
    pub(super) fn next_sequence(&mut self) -> io::Result<Option<u64>> {
        while let Some(line) = self.line()? {
            if let Some(sequence) = record_sequence(&line) {
                return Ok(Some(sequence));
            }
        }
        Ok(None)
    }

    /// Whether nothing wanted can follow any more.
    pub(super) fn has_ended(&self) -> bool {
        self.ended
    }

    /// The next whole line.
    fn line(&mut self) -> io::Result<Option<Vec<u8>>> {
        loop {
            if self.current.is_none() {
                match self.next.pop_front() {
                    Some(file) => self.current = Some(BufReader::new(file)),
                    None => {
                        self.take_up_new_files()?;
                        if self.next.is_empty() {
                            return Ok(None);
                        }
                        continue;
                    }
                }
            }
            let Some(current) = &mut self.current else { continue };
            let limit = (LINE_BYTES - self.partial.len().min(LINE_BYTES)) as u64;
            let read = current.by_ref().take(limit.max(1)).read_until(b'\n', &mut self.partial)?;
            if self.partial.ends_with(b"\n") {
                return Ok(Some(std::mem::take(&mut self.partial)));
            }
            if self.partial.len() >= LINE_BYTES {
                // No record; its rest will be none either.
                self.partial.clear();
                continue;
            }
            if read == 0 && !self.advance()? {
                return Ok(None);
            }
        }
    }

    /// At the end of the current file: goes on to the next one, if this one has got a successor.
    fn advance(&mut self) -> io::Result<bool> {
        if self.next.is_empty() {
            self.take_up_new_files()?;
            if self.next.is_empty() {
                return Ok(false);
            }
            // It was turned over after we read to its end, so what was written in between must be read first.
            if let Some(current) = &mut self.current
                && !current.fill_buf()?.is_empty()
            {
                return Ok(true);
            }
        }
        // A cut line at the end of a file that nobody writes any more.
        self.partial.clear();
        self.current = None;
        Ok(true)
    }

    /// Opens what is newer than the newest file that was taken up. What is open is read, even when its writer has removed it since; so a reader
    /// that is held up calls this now and then.
    pub(super) fn take_up_new_files(&mut self) -> io::Result<()> {
        if self.newest.as_ref().is_some_and(|newest| inode(&self.path).is_ok_and(|current| current == Some(newest.inode))) {
            return Ok(());
        }
        let mut found = self.newer_files()?;
        for _ in 1..LOOKS {
            match found {
                Some(_) => break,
                None => found = self.newer_files()?,
            }
        }
        let Some(found) = found else {
            // Turned over faster than one can look; the next look comes soon.
            return Ok(());
        };
        if let Some((inode, file)) = found.back() {
            let newest = Newest { inode: *inode, file: file.try_clone()? };
            if self.follows {
                // A file system without locks is read as well as it goes.
                let _ = flock(&newest.file, FlockOperation::NonBlockingLockShared);
            }
            if let Some(before) = self.newest.replace(newest) {
                let _ = flock(&before.file, FlockOperation::Unlock);
            }
        }
        self.next.extend(found.into_iter().map(|(_, file)| file));
        // Removed files that are open still take room on the disk.
        while self.next.len() > self.max_files as usize + LOG_FILES_HELD {
            self.next.pop_front();
        }
        Ok(())
    }

    /// From the newest file back to the one that was taken up last, oldest first; `None` where they were turned over meanwhile.
    fn newer_files(&self) -> io::Result<Option<VecDeque<(u64, File)>>> {
        let first = inode(&self.path)?;
        let mut found: VecDeque<(u64, File)> = VecDeque::new();
        for age in 0..self.max_files {
            let file = match File::open(rotated_name(&self.path, age)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                other => other?,
            };
            let inode = file.metadata()?.ino();
            if self.newest.as_ref().is_some_and(|newest| newest.inode == inode) {
                break;
            }
            // The newest one is renamed last: until then an older one may be met under two names.
            if found.iter().all(|(known, _)| *known != inode) {
                found.push_front((inode, file));
            }
        }
        Ok((inode(&self.path)? == first).then_some(found))
    }
}

/// Which file has a name now; `None`: none has.
fn inode(path: &Path) -> io::Result<Option<u64>> {
    match std::fs::metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(|metadata| Some(metadata.ino())),
    }
}

fn entry(record: LogRecord) -> LogEntry {
    let stream = match record.stream {
        LogStream::Stdout => StreamKind::Stdout,
        LogStream::Stderr => StreamKind::Stderr,
    };
    LogEntry { stream, data: Bytes::from(record.log), time_ns: record.time_ns }
}

#[cfg(test)]
mod tests {
    use std::{fs, io::Write};

    use rcon_oci::log::RecordEncoder;

    use super::*;

    const MAX_FILES: u32 = 3;

    fn append(path: &Path, times: impl IntoIterator<Item = u64>) {
        let mut text = Vec::new();
        for time in times {
            RecordEncoder::default().encode(format!("line {time}\n").as_bytes(), LogStream::Stdout, time * 1_000_000, &mut text).unwrap();
        }
        let mut file = fs::OpenOptions::new().create(true).append(true).open(path).unwrap();
        file.write_all(&text).unwrap();
    }

    fn rotate(path: &Path) {
        for age in (1..MAX_FILES).rev() {
            let _ = fs::rename(rotated_name(path, age - 1), rotated_name(path, age));
        }
    }

    fn times(reader: &mut LogReader) -> Vec<u64> {
        let mut times = Vec::new();
        loop {
            let batch = reader.batch().unwrap();
            if batch.is_empty() {
                return times;
            }
            times.extend(batch.iter().map(|entry| entry.time_ns / 1_000_000));
        }
    }

    fn log() -> (tempfile::TempDir, PathBuf) {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("container.log");
        (dir, path)
    }

    #[test]
    fn rotated_files_are_read_oldest_first() {
        let (_dir, path) = log();
        append(&path, 0..10);
        rotate(&path);
        append(&path, 10..20);
        rotate(&path);
        append(&path, 20..30);
        let mut reader = LogReader::open(&path, MAX_FILES, &LogQuery::default()).unwrap();
        assert_eq!(times(&mut reader), (0..30).collect::<Vec<_>>());
    }

    #[test]
    fn every_file_of_a_long_log_is_read_and_none_twice() {
        let (_dir, path) = log();
        for age in 0..40 {
            append(&rotated_name(&path, age), [u64::from(39 - age)]);
        }
        // As a reader finds it that a rotation overtakes.
        fs::hard_link(rotated_name(&path, 39), rotated_name(&path, 40)).unwrap();
        let mut reader = LogReader::open(&path, 50, &LogQuery::default()).unwrap();
        assert_eq!(times(&mut reader), (0..40).collect::<Vec<_>>());
    }

    #[test]
    fn tail_since_and_until_choose_across_files() {
        let (_dir, path) = log();
        append(&path, 0..10);
        rotate(&path);
        append(&path, 10..20);
        let read = |query| times(&mut LogReader::open(&path, MAX_FILES, &query).unwrap());
        assert_eq!(read(LogQuery { tail: Some(13), ..LogQuery::default() }), (7..20).collect::<Vec<_>>());
        assert_eq!(read(LogQuery { tail: Some(0), ..LogQuery::default() }), Vec::<u64>::new());
        assert_eq!(read(LogQuery { tail: Some(u64::MAX), ..LogQuery::default() }).len(), 20);
        assert_eq!(read(LogQuery { since_ms: 8, until_ms: 11, ..LogQuery::default() }), [8, 9, 10, 11]);
    }

    #[test]
    fn what_is_passed_over_is_not_taken_for_the_end() {
        let (_dir, path) = log();
        append(&path, 0..10_000);
        let read = |query| times(&mut LogReader::open(&path, MAX_FILES, &query).unwrap());
        assert_eq!(read(LogQuery { tail: Some(1), ..LogQuery::default() }), [9_999]);
        assert_eq!(read(LogQuery { since_ms: 9_998, ..LogQuery::default() }), [9_998, 9_999]);
        assert_eq!(read(LogQuery::default()).len(), 10_000);
    }

    #[test]
    fn what_is_written_later_is_read_later_without_a_gap_across_rotations() {
        let (_dir, path) = log();
        let mut reader = LogReader::open(&path, MAX_FILES, &LogQuery::default()).unwrap();
        assert_eq!(times(&mut reader), Vec::<u64>::new());
        append(&path, 0..3);
        assert_eq!(times(&mut reader), [0, 1, 2]);
        append(&path, 3..5);
        rotate(&path);
        append(&path, 5..7);
        assert_eq!(times(&mut reader), [3, 4, 5, 6]);
        rotate(&path);
        append(&path, 7..8);
        rotate(&path);
        append(&path, 8..9);
        assert_eq!(times(&mut reader), [7, 8]);
    }

    #[test]
    fn a_reader_that_is_held_up_misses_nothing_that_is_removed_meanwhile() {
        let (_dir, path) = log();
        append(&path, 0..1);
        let mut reader = LogReader::open(&path, MAX_FILES, &LogQuery::default()).unwrap();
        for number in 1..10 {
            rotate(&path);
            append(&path, number..number + 1);
            reader.take_up_new_files().unwrap();
        }
        assert_eq!(times(&mut reader), (0..10).collect::<Vec<_>>());
    }

    #[test]
    fn a_line_comes_when_it_is_whole_and_a_cut_one_never() {
        let (_dir, path) = log();
        append(&path, 0..1);
        let mut whole = fs::read(&path).unwrap();
        fs::write(&path, &whole[..whole.len() - 5]).unwrap();
        let mut reader = LogReader::open(&path, MAX_FILES, &LogQuery::default()).unwrap();
        assert_eq!(times(&mut reader), Vec::<u64>::new());
        let rest = whole.split_off(whole.len() - 5);
        fs::OpenOptions::new().append(true).open(&path).unwrap().write_all(&rest).unwrap();
        assert_eq!(times(&mut reader), [0]);
        fs::OpenOptions::new().append(true).open(&path).unwrap().write_all(b"{\"log\":\"cut").unwrap();
        rotate(&path);
        append(&path, 1..2);
        fs::OpenOptions::new().append(true).open(&path).unwrap().write_all(b"garbage\n").unwrap();
        append(&path, 2..3);
        assert_eq!(times(&mut reader), [1, 2]);
    }
}
