//! The updates that a build sends to its client.

use rcon_build::{
    BuildFailure,
    progress::{Heading, Progress},
};
use rcon_proto::v1::{self, build_update::Update};
use tokio::sync::{Mutex, mpsc};
use tokio_util::sync::CancellationToken;

/// One item of a build's response.
pub type Message = Result<v1::BuildUpdate, BuildFailure>;

/// A slow client slows its build down. Once the build is cancelled, updates that would have to wait are dropped.
pub struct Client {
    sender: mpsc::Sender<Message>,
    cancel: CancellationToken,
    /// Locked until its text is sent, so that no other step gets between a heading and its output.
    progress: Mutex<Progress>,
}

impl Client {
    pub fn new(sender: mpsc::Sender<Message>, cancel: CancellationToken) -> Self {
        Self { sender, cancel, progress: Mutex::default() }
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
