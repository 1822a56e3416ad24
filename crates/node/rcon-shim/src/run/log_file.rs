//! The container's log on disk: appended and rotated.
//!
//! Who follows it keeps a shared lock on the newest file that it knows. Before the oldest one is removed, we wait for those who know no newer:
//! they open the others as soon as they get to run, and what is open can be read to its end. Nobody is waited for twice.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, Write as _},
    os::unix::fs::OpenOptionsExt,
    path::PathBuf,
    thread,
    time::{Duration, Instant},
};

use nix::{
    errno::Errno,
    fcntl::{Flock, FlockArg},
};
use rcon_oci::log::{LineSplitter, LogStream, RecordEncoder, Rotation, rotated_name};

use super::error::RunError;

/// How long the log may wait for those who follow it, in which the container cannot write much. A daemon that is stopped or hangs costs this once.
const PATIENCE: Duration = Duration::from_secs(2);

/// Between looks whether they are on.
const LOOK: Duration = Duration::from_millis(1);

/// An open log. What cannot be written (a full disk) is counted and forgotten: a container does not stop for its log.
pub struct LogFile {
    path: PathBuf,
    file: File,
    size: u64,
    rotation: Rotation,
    stdout: LineSplitter,
    stderr: LineSplitter,
    encoder: RecordEncoder,
    buffer: Vec<u8>,
    lost_records: u64,
    /// Where one file is kept: the one before it.
    before: Option<File>,
}

impl LogFile {
    /// Opens the log at `path` for appending.
    pub fn open(path: PathBuf, rotation: Rotation) -> Result<Self, RunError> {
        let failed = |source| RunError::File { action: "open the log", path: path.clone(), source };
        let file = open(&path).map_err(failed)?;
        let size = file.metadata().map_err(failed)?.len();
        let (stdout, stderr) = (LineSplitter::new(), LineSplitter::new());
        Ok(Self {
            path,
            file,
            size,
            rotation,
            stdout,
            stderr,
            encoder: RecordEncoder::default(),
            buffer: Vec::new(),
            lost_records: 0,
            before: None,
        })
    }

    /// Numbers the records from `first` on, if that is given.
    pub fn numbered_from(self, first: Option<u64>) -> Self {
        Self { encoder: first.map(RecordEncoder::numbered_from).unwrap_or_default(), ..self }
    }

    /// Records what was read from a stream at `time_ns`.
    pub fn write(&mut self, stream: LogStream, bytes: &[u8], time_ns: u64) {
        let (encoder, buffer) = (&mut self.encoder, &mut self.buffer);
        let splitter = match stream {
            LogStream::Stdout => &mut self.stdout,
            LogStream::Stderr => &mut self.stderr,
        };
        let mut records = 0;
        splitter.push(bytes, |text| {
            records += 1;
            let _ = encoder.encode(text, stream, time_ns, buffer);
        });
        self.flush(records);
    }

    /// Records lines without an end; nothing follows.
    pub fn finish(&mut self, time_ns: u64) {
        let (encoder, buffer) = (&mut self.encoder, &mut self.buffer);
        let mut records = 0;
        for (splitter, stream) in [(&mut self.stdout, LogStream::Stdout), (&mut self.stderr, LogStream::Stderr)] {
            splitter.finish(|text| {
                records += 1;
                let _ = encoder.encode(text, stream, time_ns, buffer);
            });
        }
        self.flush(records);
    }

    /// Records that could not be written.
    pub fn lost_records(&self) -> u64 {
        self.lost_records
    }

    fn flush(&mut self, records: u64) {
        if self.buffer.is_empty() {
            return;
        }
        let most = if self.rotation.max_bytes == 0 { u64::MAX } else { self.rotation.max_bytes };
        if self.size > 0 && self.size + self.buffer.len() as u64 > most {
            // Where rotation fails, the log grows: better than losing it.
            let _ = self.rotate();
        }
        match self.file.write_all(&self.buffer) {
            Ok(()) => self.size += self.buffer.len() as u64,
            Err(_) => {
                self.lost_records += records;
                // What was written of a record is cut off, so that the next one begins a line.
                let _ = self.file.set_len(self.size);
            }
        }
        self.buffer.clear();
        self.buffer.shrink_to(256 * 1024);
    }

    fn rotate(&mut self) -> io::Result<()> {
        let last = self.rotation.max_files.saturating_sub(1);
        if let Ok(oldest) = File::open(rotated_name(&self.path, last)) {
            // Nobody can know a newer one than the only one.
            let passed = if last == 0 { self.before.replace(oldest) } else { Some(oldest) };
            passed.into_iter().for_each(wait_for_followers);
        }
        if last == 0 {
            // A new file, not an emptied one: who reads the old one reads it to its end.
            rcon_disk::ignore_missing(fs::remove_file(&self.path))?;
        }
        for age in (0..last).rev() {
            rcon_disk::ignore_missing(fs::rename(rotated_name(&self.path, age), rotated_name(&self.path, age + 1)))?;
        }
        self.file = open(&self.path)?;
        self.size = 0;
        Ok(())
    }
}

/// Waits until this is nobody's newest file any more, within reason.
#[allow(clippy::disallowed_methods, reason = "nothing waits for a lock only so long")]
fn wait_for_followers(mut file: File) {
    let deadline = Instant::now() + PATIENCE;
    while let Err((same, Errno::EAGAIN)) = Flock::lock(file, FlockArg::LockExclusiveNonblock) {
        if Instant::now() >= deadline {
            return;
        }
        file = same;
        thread::sleep(LOOK);
    }
}

fn open(path: &std::path::Path) -> io::Result<File> {
    OpenOptions::new().create(true).append(true).mode(0o640).open(path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcon_oci::log::LogRecord;

    #[test]
    fn a_log_is_rotated_at_whole_records_and_three_files_are_kept() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let mut log = LogFile::open(path.clone(), Rotation { max_bytes: 1000, max_files: 3 }).unwrap();
        for number in 0..100 {
            log.write(LogStream::Stdout, format!("line {number}\n").as_bytes(), 1);
        }
        log.write(LogStream::Stderr, b"no end", 2);
        log.finish(3);
        let mut texts = Vec::new();
        for age in (0..3).rev() {
            let content = fs::read(rotated_name(&path, age)).unwrap();
            assert!(content.len() <= 1000);
            texts.extend(content.split_inclusive(|b| *b == b'\n').map(|line| LogRecord::parse(line).unwrap().log));
        }
        assert!(!rotated_name(&path, 3).exists());
        assert_eq!(texts.pop().unwrap(), "no end");
        let expected: Vec<String> = (100 - texts.len()..100).map(|number| format!("line {number}\n")).collect();
        assert_eq!(texts, expected);
        assert_eq!(log.lost_records(), 0);
    }

    #[test]
    fn one_file_is_begun_anew_and_no_limit_is_none() {
        let dir = tempfile::tempdir().unwrap();
        for (rotation, expected) in [(Rotation { max_bytes: 100, max_files: 1 }, 1), (Rotation { max_bytes: 0, max_files: 3 }, 5)] {
            let path = dir.path().join(expected.to_string());
            let mut log = LogFile::open(path.clone(), rotation).unwrap();
            (0..5).for_each(|_| log.write(LogStream::Stdout, b"a line\n", 1));
            assert_eq!(fs::read_to_string(&path).unwrap().lines().count(), expected);
            assert!(!rotated_name(&path, 1).exists());
        }
    }

    #[test]
    fn a_file_is_not_removed_before_those_who_follow_the_log_know_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let mut log = LogFile::open(path.clone(), Rotation { max_bytes: 1, max_files: 2 }).unwrap();
        log.write(LogStream::Stdout, b"0\n", 1);
        let follower = Flock::lock(File::open(&path).unwrap(), FlockArg::LockShared).unwrap();
        log.write(LogStream::Stdout, b"1\n", 1);
        let writer = thread::spawn(move || log.write(LogStream::Stdout, b"2\n", 1));
        let soon = Instant::now() + Duration::from_millis(50);
        while !writer.is_finished() && Instant::now() < soon {
            thread::yield_now();
        }
        assert!(fs::read_to_string(rotated_name(&path, 1)).unwrap().contains("0\\n"));
        drop(follower);
        writer.join().unwrap();
        let kept = [1, 0].map(|age| LogRecord::parse(&fs::read(rotated_name(&path, age)).unwrap()).unwrap().log);
        assert_eq!(kept, ["1\n", "2\n"]);
    }

    #[test]
    fn a_full_disk_loses_records_and_not_the_container() {
        let mut log = LogFile::open("/dev/full".into(), Rotation::default()).unwrap();
        log.write(LogStream::Stdout, b"a\nb\n", 1);
        assert_eq!(log.lost_records(), 2);
    }
}
