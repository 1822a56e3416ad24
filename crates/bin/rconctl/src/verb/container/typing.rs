//! Standard input on its way to a process.

use std::time::Duration;

use rcon_proto::v1::{self, stream_up::Up};
use tokio::{io::AsyncReadExt, sync::mpsc, time::timeout};

use rcon_compat::container::detach_keys::{DetachKeys, Watcher};

/// Size of the pieces that standard input travels in.
const PIECE_BYTES: usize = 32 * 1024;
/// How many of them may wait for the agent.
pub const PIECES: usize = 16;
/// How long the first of the detach keys is held back for the next one; then it was meant for the container.
const HOLD: Duration = Duration::from_secs(1);

/// Copies standard input up until it ends; from a terminal, until the keys are pressed that leave it.
pub async fn feed(up: mpsc::Sender<v1::StreamUp>, terminal: Option<DetachKeys>) {
    match terminal {
        Some(keys) => feed_keys(up, Watcher::new(&keys)).await,
        None => feed_bytes(up).await,
    }
}

async fn feed_bytes(up: mpsc::Sender<v1::StreamUp>) {
    let mut input = tokio::io::stdin();
    let mut piece = vec![0; PIECE_BYTES];
    while let Ok(length @ 1..) = input.read(&mut piece).await {
        if !send(&up, Up::Stdin(piece[..length].to_vec().into())).await {
            return;
        }
    }
    send(&up, Up::StdinClosed(true)).await;
}

/// A terminal has no end: when it is closed, we are, too.
async fn feed_keys(up: mpsc::Sender<v1::StreamUp>, mut watcher: Watcher) {
    let mut input = tokio::io::stdin();
    let mut piece = vec![0; PIECE_BYTES];
    loop {
        let mut out = Vec::new();
        let read = if watcher.holds() {
            // What is read just then stays in the input's buffer.
            timeout(HOLD, input.read(&mut piece)).await.ok()
        } else {
            Some(input.read(&mut piece).await)
        };
        let left = match read {
            None => {
                watcher.release(&mut out);
                false
            }
            Some(Ok(length @ 1..)) => watcher.push(&piece[..length], &mut out),
            Some(_) => return,
        };
        if !out.is_empty() && !send(&up, Up::Stdin(out.into())).await {
            return;
        }
        if left {
            send(&up, Up::Detach(true)).await;
            return;
        }
    }
}

/// False when the process reads no more.
async fn send(up: &mpsc::Sender<v1::StreamUp>, message: Up) -> bool {
    up.send(v1::StreamUp { up: Some(message) }).await.is_ok()
}
