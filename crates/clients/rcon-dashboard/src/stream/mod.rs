//! Server-sent events: one task for each open stream, which ends when its browser goes.

pub mod cluster;
mod logs;
pub mod network;
mod policy;
pub mod service;
pub mod stack;
pub mod storage;

use std::convert::Infallible;

use axum::response::{
    IntoResponse, Response,
    sse::{Event, KeepAlive, Sse},
};
use futures::StreamExt;
use serde::Serialize;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio_stream::wrappers::ReceiverStream;

use crate::limits;

/// The receiving end of a stream.
#[derive(Clone)]
pub struct Browser(mpsc::Sender<Event>);

impl Browser {
    /// Waits for room and sends a message. `None` once the browser has gone.
    pub async fn send(&self, name: &'static str, json: String) -> Option<()> {
        self.0.send(Event::default().event(name).data(json)).await.ok()
    }
}

/// Answers with what `feed` sends, and holds `permit` until then.
pub fn respond<F: Future<Output = Option<()>> + Send + 'static>(permit: OwnedSemaphorePermit, feed: impl FnOnce(Browser) -> F) -> Response {
    let (sender, receiver) = mpsc::channel(limits::STREAM_QUEUE);
    let feeding = Box::pin(feed(Browser(sender.clone())));
    tokio::spawn(async move {
        tokio::select! {
            _ = feeding => {}
            () = sender.closed() => {}
        }
        drop(permit);
    });
    Sse::new(ReceiverStream::new(receiver).map(Ok::<_, Infallible>))
        .keep_alive(KeepAlive::new().interval(limits::KEEP_ALIVE))
        .into_response()
}

/// A part of the model as JSON, which is one line.
pub fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("the model has only strings as keys")
}
