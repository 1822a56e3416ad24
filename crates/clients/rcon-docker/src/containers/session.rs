//! A client's session with a process, whatever carries it: what becomes of its input, of the end of that, and of a client that vanishes.

use std::{future::ready, pin::pin, time::Duration};

use bytes::Bytes;
use futures::{Sink, SinkExt, Stream, StreamExt, stream::BoxStream};
use rcon_compat::container::detach_keys::{self, DetachKeys, Watcher};
use rcon_operations::Messages;
use rcon_proto::v1::{self, stream_down::Down, stream_up::Up};
use tokio::{sync::mpsc, time::sleep};
use tokio_stream::wrappers::ReceiverStream;

use crate::http::{ApiError, ApiResult, Hangup, OutputStream};

/// Chunks of input that may wait for the process.
const INPUT_CHUNKS: usize = 4;
/// How long the process may take to accept what a client sent before it closed its connection.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

/// Some output of a process.
pub type Chunk = (OutputStream, Bytes);

/// The outputs that a client wants.
#[derive(Debug, Clone, Copy)]
pub struct Outputs {
    pub stdout: bool,
    pub stderr: bool,
}

impl Outputs {
    pub fn has(self, stream: OutputStream) -> bool {
        if stream == OutputStream::Stderr { self.stderr } else { self.stdout }
    }
}

/// The way from a client to a process' standard input.
pub struct Input {
    pub sender: mpsc::Sender<v1::StreamUp>,
    /// For a terminal.
    pub detach_keys: Option<DetachKeys>,
    /// What the end of the client's input means: [`Up::StdinClosed`] or [`Up::Detach`].
    pub at_end: Up,
    /// Whether input that is still queued is lost unless the session ends by detaching.
    pub flushes_by_detaching: bool,
}

/// Both directions. The session ends with its output.
pub struct Session {
    /// Without one, what the client sends is discarded.
    pub input: Option<Input>,
    pub output: BoxStream<'static, Chunk>,
}

/// A queue for [`Input::sender`], and its other end for the operation.
pub fn input_queue() -> (mpsc::Sender<v1::StreamUp>, Messages<v1::StreamUp>) {
    let (sender, receiver) = mpsc::channel(INPUT_CHUNKS);
    (sender, ReceiverStream::new(receiver).map(Ok).boxed())
}

/// The keys that a text names; the default ones if it is empty.
pub fn detach_keys(text: &str) -> ApiResult<DetachKeys> {
    let keys = if text.is_empty() { detach_keys::DEFAULT } else { text };
    DetachKeys::from_api(keys).ok_or_else(|| ApiError::bad_request(format!("Invalid detach keys ({text}) provided")))
}

/// The wanted output of a process, until it exits or the client detaches.
pub fn output(messages: Messages<v1::StreamDown>, wanted: Outputs) -> BoxStream<'static, Chunk> {
    let running = messages
        .map(|message| message.ok()?.down)
        .take_while(|down| ready(matches!(down, Some(Down::Ready(_) | Down::Stdout(_) | Down::Stderr(_)))));
    let chunks = running.filter_map(move |down| {
        ready(match down {
            Some(Down::Stdout(data)) if wanted.stdout => Some((OutputStream::Stdout, data)),
            Some(Down::Stderr(data)) if wanted.stderr => Some((OutputStream::Stderr, data)),
            _ => None,
        })
    });
    chunks.boxed()
}

impl Session {
    /// Copies in both directions until the output ends or the client is gone.
    pub async fn run(self, from_client: impl Stream<Item = Bytes>, to_client: impl Sink<Chunk>, hangup: &Hangup) {
        let Self { input, mut output } = self;
        let writing = async {
            let (mut to_client, mut is_open) = (pin!(to_client), true);
            // A client that takes no more may still have input on its way.
            while let Some(chunk) = output.next().await {
                is_open = is_open && to_client.send(chunk).await.is_ok();
            }
            let _ = to_client.close().await;
        };
        let reading = async {
            let Some(input) = &input else {
                from_client.count().await;
                return hangup.wait().await;
            };
            input.feed(from_client).await;
            hangup.wait().await;
            if input.flushes_by_detaching {
                input.send(Up::Detach(true)).await;
                std::future::pending::<()>().await;
            }
        };
        let giving_up = async {
            hangup.wait().await;
            sleep(FLUSH_TIMEOUT).await;
        };
        tokio::select! {
            () = writing => {}
            () = reading => {}
            () = giving_up => {}
        }
    }
}

impl Input {
    async fn feed(&self, from_client: impl Stream<Item = Bytes>) {
        let (mut from_client, mut watcher) = (pin!(from_client), self.detach_keys.as_ref().map(Watcher::new));
        while let Some(data) = from_client.next().await {
            let Some(watcher) = &mut watcher else {
                self.send(Up::Stdin(data)).await;
                continue;
            };
            let mut typed = Vec::new();
            let detaches = watcher.push(&data, &mut typed);
            self.send(Up::Stdin(typed.into())).await;
            if detaches {
                return self.send(Up::Detach(true)).await;
            }
        }
        self.send(self.at_end.clone()).await;
    }

    async fn send(&self, up: Up) {
        // If the process has exited, its output ends the session.
        let _ = self.sender.send(v1::StreamUp { up: Some(up) }).await;
    }
}
