//! The access log: a line of JSON for each request, buffered in memory and written by another thread, so a slow disk delays no request.
//!
//! The file is opened for each write. So a predecessor can append to it too, and anybody may rename or delete it.

use std::{
    borrow::Cow,
    fs::{self, File},
    io::{self, Write},
    mem,
    net::{IpAddr, SocketAddr},
    os::{
        fd::{AsFd, BorrowedFd},
        unix::fs::{DirBuilderExt, fchown},
    },
    path::Path,
    sync::{
        Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use hyper::{
    Method, Uri, Version,
    header::{HeaderValue, USER_AGENT},
    http::request::Parts,
};
use rcon_types::MutexExt;
use rustix::fs::{Mode, OFlags, openat, renameat};
use serde::Serialize;
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

use crate::{limits, rules::headers::FORWARDED_FOR};

const FILE: &str = "access.log";
const OLDER_FILE: &str = "access.log.1";
/// nginx's status for a request that the client gave up before the response.
const CLIENT_LEFT: u16 = 499;

#[derive(Debug)]
pub(crate) struct AccessLog {
    directory: File,
    pending: Mutex<Vec<u8>>,
    drops: AtomicU64,
    is_failing: AtomicBool,
}

/// What is known of a request so far.
#[derive(Debug)]
pub(crate) struct Entry {
    client: IpAddr,
    forwarded_for: Option<HeaderValue>,
    method: Method,
    uri: Uri,
    version: Version,
    user_agent: Option<HeaderValue>,
    pub(crate) host: Option<HeaderValue>,
    pub(crate) service: Option<String>,
    pub(crate) backend: Option<SocketAddr>,
    pub(crate) status: u16,
    /// Of the response's body.
    pub(crate) bytes: u64,
}

#[derive(Serialize)]
struct Line<'a> {
    time: String,
    client: IpAddr,
    #[serde(skip_serializing_if = "Option::is_none")]
    forwarded_for: Option<Cow<'a, str>>,
    tls: bool,
    protocol: &'static str,
    method: &'a str,
    host: Option<Cow<'a, str>>,
    /// Without the query, which often holds tokens.
    path: &'a str,
    status: u16,
    bytes: u64,
    duration_ms: f64,
    service: Option<&'a str>,
    backend: Option<SocketAddr>,
    user_agent: Option<Cow<'a, str>>,
}

impl Entry {
    pub(crate) fn new(head: &Parts, client: IpAddr, is_trusted: bool) -> Self {
        Self {
            client,
            forwarded_for: head.headers.get(FORWARDED_FOR).filter(|_| is_trusted).cloned(),
            method: head.method.clone(),
            uri: head.uri.clone(),
            version: head.version,
            user_agent: head.headers.get(USER_AGENT).cloned(),
            host: None,
            service: None,
            backend: None,
            status: CLIENT_LEFT,
            bytes: 0,
        }
    }
}

impl AccessLog {
    /// Creates the directory, for the user that the process is going to be.
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(path)?;
        let directory = File::open(path)?;
        if let Err(error) = fchown(&directory, Some(rcon_helper::NOBODY), None) {
            tracing::debug!(%error, "the directory of the access log keeps its owner");
        }
        Ok(Self { directory, pending: Mutex::default(), drops: AtomicU64::new(0), is_failing: AtomicBool::new(false) })
    }

    pub(crate) fn directory(&self) -> BorrowedFd<'_> {
        self.directory.as_fd()
    }

    pub(crate) fn drops(&self) -> u64 {
        self.drops.load(Relaxed)
    }

    pub(crate) fn add(&self, entry: &Entry, tls: bool, duration: Duration) {
        let line = Line {
            time: OffsetDateTime::now_utc().format(&Rfc3339).unwrap_or_default(),
            client: entry.client,
            forwarded_for: entry.forwarded_for.as_ref().map(text),
            tls,
            protocol: match entry.version {
                Version::HTTP_2 => "HTTP/2",
                Version::HTTP_10 => "HTTP/1.0",
                _ => "HTTP/1.1",
            },
            method: entry.method.as_str(),
            host: entry.host.as_ref().map(text),
            path: entry.uri.path(),
            status: entry.status,
            bytes: entry.bytes,
            duration_ms: duration.as_micros() as f64 / 1000.0,
            service: entry.service.as_deref(),
            backend: entry.backend,
            user_agent: entry.user_agent.as_ref().map(text),
        };
        let mut pending = self.pending.locked();
        if pending.len() < limits::ACCESS_LOG_BUFFER && serde_json::to_writer(&mut *pending, &line).is_ok() {
            pending.push(b'\n');
        } else {
            self.drops.fetch_add(1, Relaxed);
        }
    }

    pub(crate) fn has_pending(&self) -> bool {
        !self.pending.locked().is_empty()
    }

    /// Blocks.
    pub(crate) fn flush(&self) {
        let lines = mem::take(&mut *self.pending.locked());
        let written = self.write(&lines);
        let was_failing = self.is_failing.swap(written.is_err(), Relaxed);
        if let Err(error) = written {
            self.drops.fetch_add(lines.split_inclusive(|byte| *byte == b'\n').count() as u64, Relaxed);
            if !was_failing {
                tracing::error!(%error, "could not write the access log; lines are dropped until it works again");
            }
        }
    }

    fn write(&self, lines: &[u8]) -> io::Result<()> {
        let flags = OFlags::WRONLY | OFlags::APPEND | OFlags::CREATE | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let open = || openat(&self.directory, FILE, flags, Mode::RUSR | Mode::WUSR).map(File::from);
        let mut file = open()?;
        if file.metadata()?.len() >= limits::ACCESS_LOG_BYTES {
            renameat(&self.directory, FILE, &self.directory, OLDER_FILE)?;
            file = open()?;
        }
        file.write_all(lines)
    }
}

fn text(value: &HeaderValue) -> Cow<'_, str> {
    String::from_utf8_lossy(value.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_file_is_rotated_and_a_full_buffer_drops_lines() {
        let directory = tempfile::tempdir().unwrap();
        let log = AccessLog::open(directory.path()).unwrap();
        File::create(directory.path().join(FILE)).unwrap().set_len(limits::ACCESS_LOG_BYTES).unwrap();
        let entry = Entry::new(&hyper::Request::new(()).into_parts().0, [192, 0, 2, 1].into(), false);
        log.add(&entry, true, Duration::ZERO);
        log.flush();
        assert_eq!(fs::read_to_string(directory.path().join(FILE)).unwrap().lines().count(), 1);
        assert_eq!(fs::metadata(directory.path().join(OLDER_FILE)).unwrap().len(), limits::ACCESS_LOG_BYTES);
        log.pending.locked().resize(limits::ACCESS_LOG_BUFFER, b' ');
        log.add(&entry, true, Duration::ZERO);
        assert_eq!(log.drops(), 1);
    }
}
