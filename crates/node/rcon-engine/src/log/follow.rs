//! Carrying a log to a client: what is there, and then what comes.

use std::{
    io,
    mem::MaybeUninit,
    os::fd::OwnedFd,
    path::{Path, PathBuf},
    pin::pin,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use futures::FutureExt;
use rustix::{
    fs::inotify::{self, CreateFlags, WatchFlags},
    io::Errno,
};
use tokio::{
    io::{Interest, unix::AsyncFd},
    sync::mpsc,
};

use crate::{
    error::EngineError,
    limits::{LOG_ENTRIES, LOG_POLL_INTERVAL},
    log::reader::LogReader,
    request::LogQuery,
    stream::{LogEntry, LogStream},
};

type Entries = mpsc::Sender<Result<LogEntry, EngineError>>;

/// Resolves when nothing more will be written.
pub(crate) type Ending = std::pin::Pin<Box<dyn Future<Output = ()> + Send>>;

/// Begins to read a log. `ending` resolves once the container has ended and its log is complete.
pub(crate) fn read(path: PathBuf, max_files: u32, query: LogQuery, ending: Ending) -> LogStream {
    let (sender, entries) = mpsc::channel(LOG_ENTRIES);
    rcon_spawn::task(async move {
        if let Err(error) = carry(&path, max_files, query, ending, &sender).await {
            let _ = sender.send(Err(EngineError::io("read the log", path)(error))).await;
        }
    });
    LogStream { entries }
}

async fn carry(path: &Path, max_files: u32, query: LogQuery, mut ending: Ending, sender: &Entries) -> io::Result<()> {
    // Watching begins before the first look, so that nothing falls in between.
    let watch = if query.follow { Some(Watch::new(path)) } else { None };
    let opened = path.to_owned();
    // A container that says nothing does not say either that the time is over.
    let mut over = pin!(reached(query.until_ms));
    let mut reader = blocking(move || LogReader::open(&opened, max_files, &query)).await?;
    loop {
        let complete = watch.is_none() || (&mut ending).now_or_never().is_some() || over.as_mut().now_or_never().is_some();
        reader = drain(reader, watch.as_ref(), sender).await?;
        if complete || reader.has_ended() || sender.is_closed() {
            return Ok(());
        }
        let Some(watch) = &watch else { return Ok(()) };
        tokio::select! {
            changed = watch.changed() => changed?,
            _ = futures::future::select(&mut ending, &mut over) => {
                drain(reader, Some(watch), sender).await?;
                return Ok(());
            }
            () = sender.closed() => return Ok(()),
        }
    }
}

/// Resolves at a time in milliseconds since 1970; never for 0.
async fn reached(time_ms: u64) {
    if time_ms == 0 {
        return std::future::pending().await;
    }
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    tokio::time::sleep(Duration::from_millis(time_ms).saturating_sub(now)).await;
}

/// Sends all that is there for now.
async fn drain(mut reader: LogReader, watch: Option<&Watch>, sender: &Entries) -> io::Result<LogReader> {
    loop {
        let (back, batch) = blocking(move || {
            let batch = reader.batch()?;
            Ok((reader, batch))
        })
        .await?;
        reader = back;
        if batch.is_empty() {
            return Ok(reader);
        }
        for entry in batch {
            let place = loop {
                tokio::select! {
                    biased;
                    place = sender.reserve() => break place,
                    changed = changed(watch) => changed?,
                }
                // The log goes on while its reader does not.
                reader = blocking(move || reader.take_up_new_files().map(|()| reader)).await?;
            };
            match place {
                Ok(place) => place.send(Ok(entry)),
                Err(_) => return Ok(reader),
            }
        }
    }
}

async fn changed(watch: Option<&Watch>) -> io::Result<()> {
    match watch {
        Some(watch) => watch.changed().await,
        None => std::future::pending().await,
    }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    rcon_spawn::blocking(work).await.map_err(io::Error::other)?
}

/// Says when something was written in the directory of a log.
/// Polls when there is no inotify instance to be had: a user has 128 by default, and root shares them with systemd and all containers.
struct Watch(Option<AsyncFd<OwnedFd>>);

impl Watch {
    fn new(log: &Path) -> Self {
        Self(Self::notifications(log).inspect_err(|error| tracing::debug!(%error, "polling a followed log")).ok())
    }

    #[allow(unsafe_code)]
    fn notifications(log: &Path) -> io::Result<AsyncFd<OwnedFd>> {
        let directory = log.parent().ok_or(io::ErrorKind::InvalidInput)?;
        let fd = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK)?;
        inotify::add_watch(&fd, directory, WatchFlags::MODIFY | WatchFlags::CREATE | WatchFlags::MOVE | WatchFlags::ONLYDIR)?;
        // SAFETY: an `OwnedFd` gives the same descriptor each time, open until it is dropped, and nobody else has it.
        Ok(unsafe { AsyncFd::register_with_interest(fd, Interest::READABLE) }?)
    }

    /// Waits for a change; several at once are one.
    async fn changed(&self) -> io::Result<()> {
        let Some(notifications) = &self.0 else {
            tokio::time::sleep(LOG_POLL_INTERVAL).await;
            return Ok(());
        };
        let mut ready = notifications.readable().await?;
        let mut buffer = [MaybeUninit::uninit(); 4096];
        let mut reader = inotify::Reader::new(notifications.get_ref(), &mut buffer);
        loop {
            match reader.next() {
                Ok(_) => {}
                Err(Errno::WOULDBLOCK) => {
                    ready.clear_ready();
                    return Ok(());
                }
                Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use rcon_oci::log::{LogStream as Stream, RecordEncoder};

    use super::*;

    #[tokio::test]
    async fn who_follows_until_a_time_is_let_go_then_also_by_a_container_that_says_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let mut line = Vec::new();
        RecordEncoder::default().encode(b"once\n", Stream::Stdout, 1_000_000, &mut line).unwrap();
        std::fs::write(&path, line).unwrap();
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64;
        for until_ms in [1000, now + 20] {
            let query = LogQuery { follow: true, until_ms, ..LogQuery::default() };
            let mut stream = read(path.clone(), 3, query, Box::pin(std::future::pending()));
            let all = async { [stream.entries.recv().await.is_some(), stream.entries.recv().await.is_some()] };
            assert_eq!(tokio::time::timeout(Duration::from_secs(20), all).await.unwrap(), [true, false]);
        }
    }
}
