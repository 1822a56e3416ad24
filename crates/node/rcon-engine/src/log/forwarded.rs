//! The local copy of a log that is forwarded to a collector. It is also the queue of what the collector has not received yet.
//!
//! The shim numbers the records of such a log, across all runs of the container. A [`Cursor`] beside the files says how far they are
//! delivered, so a gap between the cursor and the oldest record is the exact number of dropped lines. When a container is removed with
//! undelivered records, its log directory moves to `<data>/unsent-logs/<id>`. Everything here blocks on the disk.

use std::{
    fs::{self, File},
    io,
    ops::Range,
    os::{
        fd::AsRawFd,
        unix::fs::{DirBuilderExt, FileExt, MetadataExt},
    },
    path::{Path, PathBuf},
};

use rcon_oci::log::LogRecord;
use rcon_types::ContainerId;
use serde::{Deserialize, Serialize};

use crate::{log::reader::LogReader, paths::ContainerPaths, record::ContainerRecord, request::LogQuery};

const CURSOR_FILE: &str = "cursor.json";
/// The cursor is padded to this size and overwritten in place, which also works on a full disk.
const CURSOR_BYTES: usize = 320;
/// The record of a removed container.
const RECORD_FILE: &str = "container.json";
/// How many lines at the end of a log are searched for a sequence number. A crash may have damaged the last ones.
const TAIL_LINES: u64 = 8;

/// How far a log has been forwarded.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Cursor {
    /// The sequence number of the next record.
    pub next: u64,
    /// The line of standard output that continues in a later record.
    pub stdout: Option<OpenLine>,
    /// The same for standard error.
    pub stderr: Option<OpenLine>,
}

/// A line that is split into several records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenLine {
    /// The sequence number of its first record.
    pub first: u64,
    /// The time of that record, in ns since 1970.
    pub time_ns: u64,
    /// How many of its records there have been.
    pub parts: u64,
}

/// An open log directory. It stays usable when its container is removed.
#[derive(Debug)]
pub struct ForwardedLog {
    record: ContainerRecord,
    directory: File,
    paths: ContainerPaths,
    unsent: PathBuf,
}

/// Reads records in the order of their sequence numbers. It never makes the shim wait.
#[derive(Debug)]
pub struct SequenceReader {
    reader: LogReader,
    from: u64,
}

impl ForwardedLog {
    /// Opens the log of an existing container.
    ///
    /// # Errors
    /// When its log directory cannot be opened.
    pub fn open(data_dir: &Path, record: ContainerRecord) -> io::Result<Self> {
        let paths = ContainerPaths::new(data_dir, record.id);
        Ok(Self { directory: File::open(paths.log_dir())?, unsent: unsent_log(data_dir, record.id), paths, record })
    }

    /// Opens the log that a removed container has left. One whose record a crash has damaged is deleted.
    pub(crate) fn open_unsent(data_dir: &Path, id: ContainerId) -> io::Result<Option<Self>> {
        let unsent = unsent_log(data_dir, id);
        let Some(directory) = if_found(File::open(&unsent))? else { return Ok(None) };
        let text = if_found(fs::read(unsent.join(RECORD_FILE)))?.unwrap_or_default();
        match serde_json::from_slice(&text) {
            Ok(record) => Ok(Some(Self { record, directory, paths: ContainerPaths::new(data_dir, id), unsent })),
            Err(error) => {
                tracing::warn!(%id, %error, "dropping the unsent log of a removed container: its record is damaged");
                fs::remove_dir_all(&unsent).map(|()| None)
            }
        }
    }

    /// The container as it was when the log was opened.
    #[must_use]
    pub fn record(&self) -> &ContainerRecord {
        &self.record
    }

    /// A path of the directory that is valid for as long as this value exists.
    #[must_use]
    pub fn directory(&self) -> PathBuf {
        PathBuf::from(format!("/proc/self/fd/{}", self.directory.as_raw_fd()))
    }

    /// Whether the container has been removed.
    ///
    /// # Errors
    /// When a directory cannot be examined.
    pub fn is_removed(&self) -> io::Result<bool> {
        let own = self.directory.metadata()?.ino();
        Ok(if_found(fs::metadata(self.paths.log_dir()))?.is_none_or(|current| current.ino() != own))
    }

    /// The stored cursor. One that is missing or damaged is at the beginning.
    ///
    /// # Errors
    /// When it cannot be read.
    pub fn cursor(&self) -> io::Result<Cursor> {
        let text = if_found(fs::read(self.directory().join(CURSOR_FILE)))?.unwrap_or_default();
        Ok(serde_json::from_slice(&text).unwrap_or_default())
    }

    /// Stores the cursor. It is not synced, so after a power loss the last records are sent again.
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn store_cursor(&self, cursor: &Cursor) -> io::Result<()> {
        let text = format!("{:CURSOR_BYTES$}", serde_json::to_string(cursor)?);
        let file = File::options().write(true).create(true).truncate(false).open(self.directory().join(CURSOR_FILE));
        // The directory of a removed container may be gone.
        if_found(file)?.map_or(Ok(()), |file| file.write_all_at(text.as_bytes(), 0))
    }

    /// The sequence numbers from the oldest record in the files to the newest; empty without records.
    ///
    /// # Errors
    /// When the files cannot be read.
    pub fn stored(&self) -> io::Result<Range<u64>> {
        let Some(first) = self.reader(None)?.next_sequence()? else { return Ok(0..0) };
        let (mut tail, mut last) = (self.reader(Some(TAIL_LINES))?, first);
        for _ in 0..TAIL_LINES {
            last = last.max(tail.next_sequence()?.unwrap_or(last));
        }
        Ok(first..last.saturating_add(1))
    }

    /// Starts to read at a sequence number, or at the oldest record if that is newer.
    ///
    /// # Errors
    /// When the files cannot be read.
    pub fn read_from(&self, from: u64) -> io::Result<SequenceReader> {
        // The files are usually delivered up to their last lines, and need no scan.
        let behind = self.stored()?.end.saturating_sub(from);
        let mut reader = self.reader(Some(behind.saturating_add(TAIL_LINES)))?;
        // This reads a record before `from`, unless the log has grown meanwhile or starts later.
        if reader.next_sequence()?.is_none_or(|first| first >= from) {
            reader = self.reader(None)?;
        }
        Ok(SequenceReader { reader, from })
    }

    /// Deletes the log that a removed container has left.
    ///
    /// # Errors
    /// When it cannot be deleted.
    pub fn delete(&self) -> io::Result<()> {
        if_found(fs::remove_dir_all(&self.unsent)).map(drop)
    }

    /// The sequence number for the first record of a new run. A power loss may have kept the cursor and lost the last records.
    pub(crate) fn next_sequence(&self) -> io::Result<u64> {
        Ok(self.stored()?.end.max(self.cursor()?.next))
    }

    /// Moves the log out of the container's directory, unless all of it is delivered.
    pub(crate) fn keep_unsent(&self) -> io::Result<()> {
        if self.stored()?.end <= self.cursor()?.next {
            return Ok(());
        }
        self.unsent.parent().into_iter().try_for_each(|parent| fs::DirBuilder::new().recursive(true).mode(0o700).create(parent))?;
        fs::write(self.directory().join(RECORD_FILE), serde_json::to_vec(&self.record)?)?;
        fs::rename(self.paths.log_dir(), &self.unsent)
    }

    fn reader(&self, tail: Option<u64>) -> io::Result<LogReader> {
        let path = self.directory().join(self.paths.log().file_name().unwrap_or_default());
        LogReader::open(&path, self.record.log.rotation.max_files, &LogQuery { tail, ..LogQuery::default() })
    }
}

impl SequenceReader {
    /// The next records with their sequence numbers, up to 256 KiB; empty at the end of what is written so far.
    /// The [`ForwardedLog`] must still exist.
    ///
    /// # Errors
    /// When the files cannot be read.
    pub fn batch(&mut self) -> io::Result<Vec<(u64, LogRecord)>> {
        self.reader.numbered_batch(self.from)
    }
}

/// The removed containers that have left a log.
pub(crate) fn unsent_containers(data_dir: &Path) -> io::Result<Vec<ContainerId>> {
    let entries = if_found(fs::read_dir(unsent_logs(data_dir)))?;
    Ok(entries.into_iter().flatten().filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok()).collect())
}

/// Turns "not found" into `None`.
pub(crate) fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

fn unsent_logs(data_dir: &Path) -> PathBuf {
    data_dir.join("unsent-logs")
}

fn unsent_log(data_dir: &Path, id: ContainerId) -> PathBuf {
    unsent_logs(data_dir).join(id.to_string())
}

#[cfg(test)]
mod tests {
    use rcon_oci::log::{LogStream, RecordEncoder, rotated_name};

    use super::*;
    use crate::record::tests::record;

    fn empty_log(data_dir: &Path) -> ForwardedLog {
        let record = record(1, "web");
        fs::create_dir_all(ContainerPaths::new(data_dir, record.id).log_dir()).unwrap();
        ForwardedLog::open(data_dir, record).unwrap()
    }

    fn write(log: &ForwardedLog, age: u32, numbers: Range<u64>) {
        let (mut encoder, mut text) = (RecordEncoder::numbered_from(numbers.start), Vec::new());
        numbers.for_each(|_| encoder.encode(b",\"seq\":7\n", LogStream::Stdout, 1, &mut text).unwrap());
        fs::write(rotated_name(&log.paths.log(), age), text).unwrap();
    }

    fn read(log: &ForwardedLog, from: u64) -> Vec<u64> {
        log.read_from(from).unwrap().batch().unwrap().into_iter().map(|(sequence, _)| sequence).collect()
    }

    #[test]
    fn reading_starts_at_a_sequence_number_in_any_file() {
        let data = tempfile::tempdir().unwrap();
        let log = empty_log(data.path());
        assert_eq!((log.stored().unwrap(), read(&log, 0)), (0..0, vec![]));
        write(&log, 1, 10..30);
        write(&log, 0, 30..50);
        assert_eq!(log.stored().unwrap(), 10..50);
        for from in 0..=50 {
            assert_eq!(read(&log, from), Vec::from_iter(from.max(10)..50), "{from}");
        }
    }

    #[test]
    fn a_new_run_is_numbered_after_the_files_and_after_the_cursor() {
        let data = tempfile::tempdir().unwrap();
        let log = empty_log(data.path());
        write(&log, 0, 0..5);
        assert_eq!(log.next_sequence().unwrap(), 5);
        let line = Some(OpenLine { first: u64::MAX, time_ns: u64::MAX, parts: u64::MAX });
        for cursor in [Cursor { next: u64::MAX, stdout: line, stderr: line }, Cursor { next: 9, ..Cursor::default() }] {
            log.store_cursor(&cursor).unwrap();
            assert_eq!((log.cursor().unwrap(), log.next_sequence().unwrap()), (cursor, cursor.next));
        }
    }

    #[test]
    fn only_a_log_with_unsent_records_outlives_its_container() {
        let data = tempfile::tempdir().unwrap();
        let log = empty_log(data.path());
        write(&log, 0, 0..5);
        log.store_cursor(&Cursor { next: 5, ..Cursor::default() }).unwrap();
        log.keep_unsent().unwrap();
        assert!(!log.is_removed().unwrap() && unsent_containers(data.path()).unwrap().is_empty());

        write(&log, 0, 0..7);
        log.keep_unsent().unwrap();
        assert!(log.is_removed().unwrap());
        assert_eq!(read(&log, 5), [5, 6]);
        assert_eq!(unsent_containers(data.path()).unwrap(), [log.record.id]);
        let reopened = ForwardedLog::open_unsent(data.path(), log.record.id).unwrap().unwrap();
        assert_eq!((reopened.record(), reopened.cursor().unwrap().next), (log.record(), 5));
        reopened.delete().unwrap();
        assert!(unsent_containers(data.path()).unwrap().is_empty());
    }
}
