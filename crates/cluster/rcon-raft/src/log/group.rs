//! Group commit: whoever waits for the disk while it syncs shares the next fsync.
//!
//! raft-log gives each flush its own fsync when it may not linger, and lingering costs a lone write a millisecond. So here one
//! flush is under way at a time; what is appended meanwhile goes with the next, which starts as the one before ends.

use std::{
    io,
    sync::{Arc, Mutex, RwLock, Weak},
};

use openraft::storage::IOFlushed;
use raft_log::{RaftLog, api::raft_log_writer::RaftLogWriter as _, codeq::Span as _};
use rcon_types::{MutexExt, RwLockExt};
use tokio::sync::oneshot;

use super::{
    mark::{Mark, Synced},
    record::LogTypes,
};
use crate::types::TypeConfig;

/// The open log. `None` once it is closed.
pub(crate) type Shared = RwLock<Option<OpenLog>>;

/// The log and who waits for its disk.
pub(crate) struct OpenLog {
    pub(crate) log: RaftLog<LogTypes>,
    queue: Arc<Queue>,
    /// Records that nobody waits for (the committed index), not handed to the disk yet.
    unsent: bool,
    mark: Arc<Mark>,
    end: u64,
}

/// Who waits for a flush that has not begun. Its lock is held for moments and never around the log: a flush may be given up by whoever
/// holds that.
#[derive(Default)]
struct Queue(Mutex<Waiting>);

#[derive(Default)]
struct Waiting {
    waiters: Vec<Waiter>,
    flushing: bool,
    /// Why nothing will be synced any more: raft-log's thread ends with the first error.
    broken: Option<(io::ErrorKind, String)>,
}

/// Somebody who waits for the disk.
pub(crate) enum Waiter {
    /// openraft, for appended entries.
    Append(IOFlushed<TypeConfig>),
    /// A saved vote, or the log's end.
    Done(oneshot::Sender<io::Result<()>>),
    /// Only that it happens matters.
    Nobody,
}

impl Waiter {
    fn tell(self, result: io::Result<()>) {
        match self {
            Self::Append(flushed) => flushed.io_completed(result),
            Self::Done(done) => drop(done.send(result)),
            Self::Nobody => {}
        }
    }
}

fn copy(result: &io::Result<()>) -> io::Result<()> {
    result.as_ref().copied().map_err(|e| io::Error::new(e.kind(), e.to_string()))
}

impl Queue {
    fn push(&self, waiter: Waiter) {
        self.0.locked().waiters.push(waiter);
    }

    /// Whose flush is next, if one may begin now; nobody waits where that is empty.
    fn next(&self) -> io::Result<Option<Vec<Waiter>>> {
        let mut waiting = self.0.locked();
        if let Some((kind, why)) = waiting.broken.clone() {
            let error = || io::Error::new(kind, why.clone());
            for waiter in std::mem::take(&mut waiting.waiters) {
                waiter.tell(Err(error()));
            }
            return Err(error());
        }
        if waiting.flushing {
            return Ok(None);
        }
        waiting.flushing = !waiting.waiters.is_empty();
        Ok(Some(std::mem::take(&mut waiting.waiters)))
    }

    /// Tells those of a flush how it went; where it failed, also those who came meanwhile.
    fn finish(&self, of_this: Vec<Waiter>, result: io::Result<()>) {
        for waiter in of_this {
            waiter.tell(copy(&result));
        }
        let mut waiting = self.0.locked();
        waiting.flushing = false;
        if let Err(error) = result {
            for waiter in std::mem::take(&mut waiting.waiters) {
                waiter.tell(Err(io::Error::new(error.kind(), error.to_string())));
            }
            waiting.broken = Some((error.kind(), error.to_string()));
        }
    }
}

impl OpenLog {
    pub(crate) fn new(log: RaftLog<LogTypes>, mark: Arc<Mark>, end: u64) -> Self {
        Self { log, queue: Arc::default(), unsent: false, mark, end }
    }

    /// Notes where the log ends after a record was written.
    pub(crate) fn wrote(&mut self, segment: raft_log::types::Segment) {
        self.end = self.end.max(segment.end().0);
        self.unsent = true;
    }

    /// Has `waiter` told once all that was written so far is on disk.
    pub(crate) fn sync(&mut self, waiter: Waiter, shared: &Arc<Shared>) -> io::Result<()> {
        self.queue.push(waiter);
        self.pump(&Arc::downgrade(shared))
    }

    /// Hands what was written to the operating system without waiting for the disk.
    pub(crate) fn write_out(&mut self, shared: &Arc<Shared>) -> io::Result<()> {
        self.pump(&Arc::downgrade(shared))
    }

    fn pump(&mut self, shared: &Weak<Shared>) -> io::Result<()> {
        let Some(waiters) = self.queue.next()? else { return Ok(()) };
        if waiters.is_empty() {
            return if std::mem::take(&mut self.unsent) { self.log.flush(false, None) } else { Ok(()) };
        }
        self.unsent = false;
        let done = self.flush_for(waiters, shared);
        self.log.flush(true, Some(done))
    }

    fn flush_for(&self, waiters: Vec<Waiter>, shared: &Weak<Shared>) -> FlushDone {
        let index = self.log.log_state().last().map_or(0, |id| id.index());
        FlushDone {
            shared: Weak::clone(shared),
            queue: Arc::clone(&self.queue),
            waiters: Some(waiters),
            mark: Arc::clone(&self.mark),
            synced: Synced { offset: self.end, index },
        }
    }
}

/// What raft-log's thread does after an fsync. Dropped without it when that thread ended before: whatever ended it was another write's error.
pub(crate) struct FlushDone {
    shared: Weak<Shared>,
    queue: Arc<Queue>,
    /// None once they were told.
    waiters: Option<Vec<Waiter>>,
    mark: Arc<Mark>,
    synced: Synced,
}

impl raft_log::Callback for FlushDone {
    fn send(mut self, result: Result<(), io::Error>) {
        // The mark is first: nothing is acknowledged that it does not cover.
        let result = result.and_then(|()| self.mark.advance(self.synced));
        let is_synced = result.is_ok();
        self.queue.finish(self.waiters.take().unwrap_or_default(), result);
        let Some(shared) = self.shared.upgrade() else { return };
        let mut guard = shared.write_locked();
        let Some(open) = guard.as_mut() else { return };
        if let Err(error) = open.pump(&self.shared) {
            tracing::error!(%error, "the Raft log can no longer be synced");
        }
        if is_synced && let Err(error) = open.log.set_flushed_offset(self.synced.offset) {
            tracing::warn!(%error, "could not open the Raft log for reading; its new entries stay in memory");
        }
    }
}

impl Drop for FlushDone {
    fn drop(&mut self) {
        if let Some(waiters) = self.waiters.take() {
            self.queue.finish(waiters, Err(io::Error::other("the log writer stopped before this was written; see its error")));
        }
    }
}

#[cfg(test)]
mod tests {
    use openraft::{storage::RaftLogStorage as _, testing::log::StoreBuilder as _, type_config::TypeConfigExt as _};

    use super::*;
    use crate::{
        log::suite_tests::{Fresh, log_id},
        types::{Entry, Payload},
    };

    fn entry(index: u64) -> [Entry; 1] {
        [Entry { log_id: log_id(index), payload: Payload::Blank }]
    }

    #[tokio::test]
    async fn a_flush_that_is_never_made_is_an_error_for_all_who_wait_and_for_whoever_writes_next() {
        let (_directory, mut log, _) = Fresh.build().await.unwrap();
        let (first, told_first) = oneshot::channel();
        // As raft-log does with what is queued behind a write that failed.
        let lost = log.write(|open, shared| {
            open.queue.push(Waiter::Done(first));
            let waiters = open.queue.next()?.expect("nothing is flushed now");
            Ok(open.flush_for(waiters, &Arc::downgrade(shared)))
        });
        let (meanwhile, told_meanwhile) = TypeConfig::oneshot();
        log.append(entry(0), IOFlushed::signal(meanwhile)).await.unwrap();
        drop(lost.unwrap());
        assert!(told_first.await.unwrap().is_err());
        assert!(told_meanwhile.await.unwrap().is_err());
        let (next, told_next) = TypeConfig::oneshot();
        assert!(log.append(entry(1), IOFlushed::signal(next)).await.is_err(), "consensus hears it and starts again");
        assert!(told_next.await.unwrap().is_err());
    }
}
