//! How far a transfer is, for people.

use std::time::{Duration, Instant};

use tokio::sync::mpsc;

use crate::digest::Digest;

/// A part's count of bytes is told no more often than this.
const INTERVAL: Duration = Duration::from_millis(100);

/// News of a transfer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Update {
    /// A sentence about the whole.
    Note(String),
    /// A blob has come further.
    Part(Part),
}

/// One blob on its way.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Part {
    /// Which.
    pub digest: Digest,
    /// What happens to it.
    pub step: PartStep,
    /// Bytes so far.
    pub done_bytes: u64,
    /// Bytes in all.
    pub total_bytes: u64,
}

/// What happens to a blob.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PartStep {
    /// Others come first, or bring it for us.
    Waiting,
    /// It comes from a registry.
    Fetching,
    /// It comes from another node.
    FetchingFromNode,
    /// Its files are written.
    Unpacking,
    /// It is here.
    Complete,
    /// It was here before.
    Exists,
    /// It goes to a registry.
    Pushing,
    /// The registry has it.
    Pushed,
    /// The registry had it before.
    ExistsThere,
}

/// Where news go. Nobody has to listen.
#[derive(Debug, Clone, Default)]
pub struct Progress(Option<mpsc::Sender<Update>>);

impl Progress {
    /// News for a listener.
    #[must_use]
    pub fn to(listener: mpsc::Sender<Update>) -> Self {
        Self(Some(listener))
    }

    /// Tells a sentence.
    pub(crate) async fn note(&self, text: impl Into<String>) {
        self.tell(Update::Note(text.into())).await;
    }

    /// Tells what happens to a blob now.
    pub(crate) async fn part(&self, digest: Digest, step: PartStep, total_bytes: u64) {
        self.tell(Update::Part(Part { digest, step, done_bytes: 0, total_bytes })).await;
    }

    async fn tell(&self, update: Update) {
        if let Some(listener) = &self.0 {
            // A listener that has gone is no reason to stop here: whoever runs the transfer does that.
            let _ = listener.send(update).await;
        }
    }

    /// Counts the bytes of a blob.
    pub(crate) fn counter(&self, digest: Digest, step: PartStep, done_bytes: u64, total_bytes: u64) -> Counter {
        Counter { progress: self.clone(), part: Part { digest, step, done_bytes, total_bytes }, told: None }
    }
}

/// Tells of a blob's bytes now and then.
pub(crate) struct Counter {
    progress: Progress,
    part: Part,
    told: Option<Instant>,
}

impl Counter {
    pub(crate) fn add(&mut self, bytes: usize) {
        self.part.done_bytes += bytes as u64;
        if self.told.is_some_and(|told| told.elapsed() < INTERVAL) {
            return;
        }
        self.told = Some(Instant::now());
        if let Some(listener) = &self.progress.0 {
            // A slow listener misses numbers, never steps.
            let _ = listener.try_send(Update::Part(self.part.clone()));
        }
    }
}
