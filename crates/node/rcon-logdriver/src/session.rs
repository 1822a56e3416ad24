//! Forwards one container's log until all of it is delivered and the container has stopped, or the daemon stops.

use std::{
    io,
    pin::pin,
    sync::{Arc, Mutex},
};

use rcon_engine::ForwardedLog;
use rcon_rules::log_driver::Forwarding;
use rcon_types::MutexExt;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, watch},
    time::{Instant, sleep_until},
};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

use crate::{
    blocking,
    counters::LogCounters,
    format::Message,
    limits::{CHECK_INTERVAL, REMOVED_LOGS, REMOVED_RETENTION, SHORT_RETENTION, WARNING_INTERVAL},
    link::Link,
    source::Source,
    watcher::Watcher,
};

/// The failures in a row at which the daemon's log names an outage. A collector that has only closed an idle connection causes one.
const OUTAGE_FAILURES: usize = 2;

/// What all sessions share.
pub struct Shared {
    pub counters: LogCounters,
    /// Cancelled when the daemon stops: sessions send what is there, and wait for nothing more.
    pub stopping: CancellationToken,
    /// Cancelled a little later: sessions end at once.
    pub stopped: CancellationToken,
    watcher: Watcher,
    /// One permit for each log of a removed container that gets the full retention.
    removed_logs: Arc<Semaphore>,
}

/// What the engine last said of a container.
#[derive(Debug, Clone, Default)]
pub struct Status {
    pub is_alive: bool,
    /// Its name at its last start, if the daemon has seen that.
    pub name: Option<String>,
}

/// Why a session has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// The container has stopped, and its log is delivered.
    Delivered,
    /// The container is removed, and now its log is too.
    Deleted,
    /// The daemon stops.
    Interrupted,
}

struct Session<'a> {
    shared: &'a Shared,
    driver: &'static str,
    container: String,
    source: Arc<Mutex<Source>>,
    next_check: Instant,
    /// When the log of the removed container is given up.
    expiry: Option<(Instant, Option<OwnedSemaphorePermit>)>,
    /// Dropped lines that the daemon's log does not name yet.
    unreported: u64,
    next_warning: Instant,
}

impl Shared {
    pub fn new() -> Self {
        let stopped = CancellationToken::new();
        Self {
            counters: LogCounters::default(),
            stopping: stopped.child_token(),
            watcher: Watcher::new(stopped.clone()),
            stopped,
            removed_logs: Arc::new(Semaphore::new(REMOVED_LOGS)),
        }
    }
}

/// Runs a session. An error is one of the local files; those of the collector are retried.
pub async fn run(shared: &Shared, log: ForwardedLog, status: &mut watch::Receiver<Status>) -> io::Result<End> {
    let (driver, container) = (log.record().log.driver.name(), log.record().name.to_string());
    let forwarding = Forwarding::parse(driver, &log.record().log.options).map_err(io::Error::other)?;
    let mut link = Link::new(&forwarding);
    let source = Arc::new(Mutex::new(blocking(move || Source::open(log, forwarding)).await?));
    let now = Instant::now();
    let mut session =
        Session { shared, driver, container, source, next_check: now + CHECK_INTERVAL, expiry: None, unreported: 0, next_warning: now };
    let end = session.forward(&mut link, status).await;
    link.close().await;
    session.warn_of_drops();
    if matches!(end, Ok(End::Deleted)) {
        session.with_source(|source| source.log().delete()).await?;
    }
    end
}

impl Session<'_> {
    async fn forward(&mut self, link: &mut Link, status: &mut watch::Receiver<Status>) -> io::Result<End> {
        let directory = self.with_source(|source| Ok(source.log().directory())).await?;
        let watch = self.shared.watcher.watch(&directory);
        loop {
            // The state is read before the log, so nothing follows an empty batch of a stopped container.
            let Status { is_alive, name } = status.borrow_and_update().clone();
            let is_stopping = self.shared.stopping.is_cancelled();
            let read = move |source: &mut Source| {
                name.into_iter().for_each(|name| source.rename(name));
                Ok((source.log().is_removed()?, source.batch()?))
            };
            let (is_removed, batch) = self.with_source(read).await?;
            if !batch.is_empty() {
                match self.deliver(link, &batch).await? {
                    Some(end) => return Ok(end),
                    None => continue,
                }
            }
            match (is_removed, is_alive, is_stopping) {
                (true, ..) => return Ok(End::Deleted),
                (_, false, _) => return Ok(End::Delivered),
                (_, _, true) => return Ok(End::Interrupted),
                _ => {}
            }
            tokio::select! {
                () = watch.changed() => {}
                changed = status.changed() => if changed.is_err() { return Ok(End::Interrupted) },
                () = self.shared.stopping.cancelled() => {}
                () = sleep_until(self.next_warning), if self.unreported > 0 => self.warn_of_drops(),
            }
        }
    }

    /// Retries until a batch is delivered, or the session must end.
    async fn deliver(&mut self, link: &mut Link, mut messages: &[Message]) -> io::Result<Option<End>> {
        while !messages.is_empty() {
            if link.failures() > 0 && self.shared.stopping.is_cancelled() {
                return Ok(Some(End::Interrupted));
            }
            let (outcome, failures) = (self.supervise(link.attempt(messages)).await, link.failures());
            let progress = link.finish_attempt(matches!(outcome, Ok(Ok(()))));
            let (done, rest) = messages.split_at(progress.done.min(messages.len()));
            self.commit(done, progress.oversized).await;
            messages = rest;
            let (container, collector) = (self.container.as_str(), link.address());
            match outcome {
                Ok(Ok(())) if failures >= OUTAGE_FAILURES => info!(container, %collector, "the log collector is reachable again"),
                Ok(Ok(())) => {}
                Ok(Err(error)) => {
                    self.shared.counters.update(self.driver, |counts| counts.errors += 1);
                    if link.failures() == OUTAGE_FAILURES {
                        warn!(container, %collector, %error, "could not send to the log collector; lines wait in the local log");
                    } else {
                        debug!(container, %collector, %error, "could not send to the log collector");
                    }
                }
                Err(End::Deleted) => {
                    self.count_dropped(messages.len() as u64);
                    return self.with_source(Source::skip_all).await.map(|()| Some(End::Deleted));
                }
                Err(end) => return Ok(Some(end)),
            }
        }
        Ok(None)
    }

    /// Waits for an attempt, and meanwhile checks what becomes of the log.
    async fn supervise(&mut self, attempt: impl Future<Output = io::Result<()>>) -> Result<io::Result<()>, End> {
        let mut attempt = pin!(attempt);
        self.next_check = self.next_check.max(Instant::now() + CHECK_INTERVAL / 2);
        loop {
            tokio::select! {
                outcome = &mut attempt => return Ok(outcome),
                () = self.shared.stopped.cancelled() => return Err(End::Interrupted),
                () = sleep_until(self.next_check) => {}
            }
            self.next_check = Instant::now() + CHECK_INTERVAL;
            // The next read reports a lasting error.
            let is_removed = self.with_source(|source| source.skip_rotated().and_then(|()| source.log().is_removed())).await;
            if is_removed.unwrap_or(false) && self.has_expired() {
                return Err(End::Deleted);
            }
        }
    }

    /// Starts the retention of a removed container's log with the first call.
    fn has_expired(&mut self) -> bool {
        let (expiry, _) = self.expiry.get_or_insert_with(|| {
            let permit = self.shared.removed_logs.clone().try_acquire_owned().ok();
            (Instant::now() + if permit.is_some() { REMOVED_RETENTION } else { SHORT_RETENTION }, permit)
        });
        Instant::now() >= *expiry
    }

    /// Counts messages that need not be sent again, and stores the cursor after them.
    async fn commit(&mut self, done: &[Message], oversized: usize) {
        let Some(cursor) = done.last().map(|message| message.cursor) else { return };
        let sent = done.iter().filter(|message| !message.frames.is_empty()).count().saturating_sub(oversized);
        self.shared.counters.update(self.driver, |counts| counts.sent += sent as u64);
        self.count_dropped(oversized as u64);
        if let Err(error) = self.with_source(move |source| source.log().store_cursor(&cursor)).await {
            // The disk is full. Sending goes on, and a restart of the daemon repeats lines.
            debug!(container = self.container, %error, "could not store the position in a forwarded log");
        }
    }

    async fn with_source<T: Send + 'static>(&mut self, work: impl FnOnce(&mut Source) -> io::Result<T> + Send + 'static) -> io::Result<T> {
        let source = self.source.clone();
        let (outcome, dropped) = blocking(move || {
            let mut source = source.locked();
            Ok((work(&mut source), source.take_dropped()))
        })
        .await?;
        self.count_dropped(dropped);
        outcome
    }

    fn count_dropped(&mut self, lines: u64) {
        self.shared.counters.update(self.driver, |counts| counts.dropped += lines);
        self.unreported += lines;
        if Instant::now() >= self.next_warning {
            self.warn_of_drops();
        }
    }

    fn warn_of_drops(&mut self) {
        let lines = std::mem::take(&mut self.unreported);
        if lines > 0 {
            warn!(container = self.container, driver = self.driver, lines, "log lines were dropped before the collector got them");
            self.next_warning = Instant::now() + WARNING_INTERVAL;
        }
    }
}
