//! The container's output as entries of the host's journal.

use std::{
    fs, io,
    os::{fd::AsRawFd, unix::net::UnixDatagram},
    path::PathBuf,
    time::{Duration, Instant},
};

use nix::sys::socket::{MsgFlags, UnixAddr, sendto};
use rcon_oci::{
    log::{LineSplitter, LogStream, encode_field, format_timestamp},
    shim::JournalOptions,
};

use super::error::RunError;

/// How long one write, however many lines it has, may wait for a journal that does not keep pace: as long as for a slow disk. The shim does
/// nothing else meanwhile. What takes longer is lost.
const PATIENCE: Duration = Duration::from_secs(1);

/// The container's output on its way to the journal.
pub struct Journal {
    way: Way,
    /// The fields that every entry has.
    common: Vec<u8>,
    stdout: LineSplitter,
    stderr: LineSplitter,
}

/// The way to the journal. What it does not take is counted and forgotten: a container does not stop for its log.
struct Way {
    socket: UnixDatagram,
    path: PathBuf,
    /// It was waited for in vain: until it takes an entry again, nobody waits.
    stalled: bool,
    lost_records: u64,
}

impl Journal {
    /// Reads the common fields, and makes a socket.
    pub fn open(options: &JournalOptions) -> Result<Self, RunError> {
        let common = fs::read(&options.fields).map_err(|source| RunError::File { action: "read", path: options.fields.clone(), source })?;
        let socket = UnixDatagram::unbound().map_err(|source| RunError::System { action: "create a socket for the journal", source })?;
        let way = Way { socket, path: options.socket.clone(), stalled: false, lost_records: 0 };
        Ok(Self { way, common, stdout: LineSplitter::new(), stderr: LineSplitter::new() })
    }

    /// Records what was read from a stream at `time_ns`.
    pub fn write(&mut self, stream: LogStream, bytes: &[u8], time_ns: u64) {
        let Self { way, common, stdout, stderr } = self;
        let splitter = if stream == LogStream::Stdout { stdout } else { stderr };
        let deadline = Instant::now() + PATIENCE;
        splitter.push(bytes, |text| way.send(&entry(common, stream, text, time_ns), deadline));
    }

    /// Records lines without an end; nothing follows.
    pub fn finish(&mut self, time_ns: u64) {
        let Self { way, common, stdout, stderr } = self;
        let deadline = Instant::now() + PATIENCE;
        for (splitter, stream) in [(stdout, LogStream::Stdout), (stderr, LogStream::Stderr)] {
            splitter.finish(|text| way.send(&entry(common, stream, text, time_ns), deadline));
        }
    }

    /// Entries that the journal did not take.
    pub fn lost_records(&self) -> u64 {
        self.way.lost_records
    }
}

impl Way {
    fn send(&mut self, entry: &[u8], deadline: Instant) {
        let is_full = |sent: &io::Result<()>| sent.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock);
        let mut sent = self.send_at_once(entry);
        let left = deadline.saturating_duration_since(Instant::now());
        if is_full(&sent) && !self.stalled && !left.is_zero() {
            sent = self.socket.set_write_timeout(Some(left)).and_then(|()| self.socket.send_to(entry, &self.path)).map(drop);
        }
        self.stalled = is_full(&sent);
        self.lost_records += u64::from(sent.is_err());
    }

    /// By its path each time: the journal may have been started anew.
    fn send_at_once(&self, entry: &[u8]) -> io::Result<()> {
        sendto(self.socket.as_raw_fd(), entry, &UnixAddr::new(&self.path)?, MsgFlags::MSG_DONTWAIT)?;
        Ok(())
    }
}

/// Docker's fields; priorities are syslog's for information and errors.
fn entry(common: &[u8], stream: LogStream, text: &[u8], time_ns: u64) -> Vec<u8> {
    let mut entry = common.to_vec();
    encode_field("PRIORITY", if stream == LogStream::Stdout { b"6" } else { b"3" }, &mut entry);
    encode_field("SYSLOG_TIMESTAMP", format_timestamp(time_ns).as_bytes(), &mut entry);
    let line = text.strip_suffix(b"\n");
    if line.is_none() {
        encode_field("CONTAINER_PARTIAL_MESSAGE", b"true", &mut entry);
    }
    encode_field("MESSAGE", line.unwrap_or(text), &mut entry);
    entry
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_entries_and_a_journal_that_is_away_holds_nobody_up() {
        let dir = tempfile::tempdir().unwrap();
        let [socket, fields] = ["socket", "fields"].map(|name| dir.path().join(name));
        fs::write(&fields, "CONTAINER_ID=abc\n").unwrap();
        let mut log = Journal::open(&JournalOptions { fields, socket: socket.clone() }).unwrap();
        log.write(LogStream::Stdout, b"nobody hears\n", 1);
        assert_eq!(log.lost_records(), 1);
        let journal = UnixDatagram::bind(&socket).unwrap();
        log.write(LogStream::Stdout, b"one\ntw", 1_500_000_000);
        log.write(LogStream::Stderr, b"bad\n", 1);
        log.finish(2);
        let next = || {
            let mut buffer = [0; 4096];
            let length = journal.recv(&mut buffer).unwrap();
            String::from_utf8(buffer[..length].to_vec()).unwrap()
        };
        let first = "CONTAINER_ID=abc\nPRIORITY=6\nSYSLOG_TIMESTAMP=1970-01-01T00:00:01.500000000Z\nMESSAGE=one\n";
        assert_eq!(next(), first);
        assert!(next().contains("PRIORITY=3\n"));
        assert!(next().ends_with("CONTAINER_PARTIAL_MESSAGE=true\nMESSAGE=tw\n"));
        assert_eq!(log.lost_records(), 1);
    }

    #[test]
    fn a_journal_that_stalls_holds_a_container_up_once_and_not_for_each_line() {
        let dir = tempfile::tempdir().unwrap();
        let [socket, fields] = ["socket", "fields"].map(|name| dir.path().join(name));
        fs::write(&fields, "CONTAINER_ID=abc\n").unwrap();
        let journal = UnixDatagram::bind(&socket).unwrap();
        let mut log = Journal::open(&JournalOptions { fields, socket }).unwrap();
        let (sender, written) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            for _ in 0..3 {
                log.write(LogStream::Stdout, &b"line\n".repeat(2000), 1);
            }
            sender.send(log).unwrap();
        });
        // Far longer than a write may take, far shorter than a second a line.
        let mut log = written.recv_timeout(Duration::from_secs(60)).expect("the container is held up for each line");
        let lost = log.lost_records();
        assert!(lost > 2000, "{lost}");
        journal.set_nonblocking(true).unwrap();
        while journal.recv(&mut [0; 4096]).is_ok() {}
        log.write(LogStream::Stdout, b"it hears again\n", 1);
        let mut buffer = [0; 4096];
        let length = journal.recv(&mut buffer).unwrap();
        assert!(buffer[..length].ends_with(b"MESSAGE=it hears again\n"));
        assert_eq!(log.lost_records(), lost);
    }
}
