//! The updates that a build sends to its client.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use rcon_build::{
    BuildFailure,
    progress::{Heading, Progress},
};
use rcon_proto::v1::{self, build_update::Update};
use rcon_types::{Failure, FailureKind};
use tokio::{
    sync::{Mutex, mpsc},
    time::sleep,
};
use tokio_util::sync::CancellationToken;

/// How long an update may wait for the client. A suspended one would keep a build slot, and stop every prune of the cache.
const READ_TIMEOUT: Duration = Duration::from_secs(600);

/// One item of a build's response.
pub type Message = Result<v1::BuildUpdate, BuildFailure>;

/// A slow client slows its build down. Once the build is cancelled, updates that would have to wait are dropped.
pub struct Client {
    sender: mpsc::Sender<Message>,
    cancel: CancellationToken,
    /// Locked until its text is sent, so that no other step gets between a heading and its output.
    progress: Mutex<Progress>,
    read_timeout: Duration,
    has_stalled: AtomicBool,
}

impl Client {
    pub fn new(sender: mpsc::Sender<Message>, cancel: CancellationToken) -> Self {
        Self { sender, cancel, progress: Mutex::default(), read_timeout: READ_TIMEOUT, has_stalled: AtomicBool::new(false) }
    }

    /// The failure of a build that was cancelled because its client did not read.
    pub fn stalled(&self) -> Option<Failure> {
        self.has_stalled.load(Ordering::Relaxed).then(|| {
            let message = format!("the build was cancelled, as its output was not read for {} s", self.read_timeout.as_secs());
            Failure::new(FailureKind::DeadlineExceeded, message).hint("build again: finished steps are cached")
        })
    }

    /// Shows the heading of an instruction, unless it has been shown.
    pub async fn announce(&self, heading: &Heading<'_>) {
        self.output(heading, &[]).await;
    }

    pub async fn output(&self, heading: &Heading<'_>, bytes: &[u8]) {
        self.show(|progress| progress.write(heading, bytes)).await;
    }

    pub async fn end_line(&self) {
        self.show(Progress::end_line).await;
    }

    pub async fn warn(&self, warnings: Vec<String>) {
        for warning in warnings {
            self.end_line().await;
            self.send(Update::Warning(warning)).await;
        }
    }

    pub async fn send(&self, update: Update) {
        tokio::select! {
            biased;
            // A client that has gone cancels the build.
            _ = self.sender.send(Ok(v1::BuildUpdate { update: Some(update) })) => {}
            () = self.cancel.cancelled() => {}
            () = sleep(self.read_timeout) => {
                self.has_stalled.store(true, Ordering::Relaxed);
                self.cancel.cancel();
            }
        }
    }

    async fn show(&self, render: impl FnOnce(&mut Progress) -> Vec<u8>) {
        let mut progress = self.progress.lock().await;
        let text = render(&mut progress);
        if !text.is_empty() {
            self.send(Update::Output(text.into())).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_client_that_stops_reading_cancels_its_build() {
        let ((sender, _unread), cancel) = (mpsc::channel(1), CancellationToken::new());
        let client = Client { read_timeout: Duration::from_millis(1), ..Client::new(sender, cancel.clone()) };
        client.warn(vec!["fits".to_owned()]).await;
        assert!(!cancel.is_cancelled() && client.stalled().is_none());
        client.warn(vec!["waits".to_owned()]).await;
        assert!(cancel.is_cancelled() && client.stalled().is_some());
    }
}
