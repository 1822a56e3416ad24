//! Reads the rest of a small request body before the response is sent, as Docker does. A Go client that gets a response while it is
//! still sending closes its own pipe, and `docker cp` prints that failure before the reason of the refusal.

use std::{
    pin::Pin,
    sync::{Arc, Mutex},
    task::{Context, Poll},
};

use axum::http::{
    Request,
    header::{EXPECT, UPGRADE},
};
use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use hyper::body::{Body, Frame, Incoming, SizeHint};
use rcon_types::MutexExt;
use tokio::time::timeout;

use crate::limits;

/// A request body that the connection still has after its handler has dropped it.
#[derive(Clone)]
pub struct SharedBody(Arc<Mutex<Incoming>>);

impl SharedBody {
    pub fn new(body: Incoming) -> Self {
        Self(Arc::new(Mutex::new(body)))
    }

    /// None if the client waits for a response before it sends the body, or may continue with another protocol.
    pub fn of(request: &Request<Self>) -> Option<Self> {
        let is_interactive = request.headers().contains_key(EXPECT) || request.headers().contains_key(UPGRADE);
        (!is_interactive).then(|| request.body().clone())
    }

    /// Discards the rest, unless it is too large or too slow, or the handler still reads it.
    pub async fn discard_rest(self) {
        if Arc::strong_count(&self.0) > 1 || self.size_hint().lower() > limits::MAX_UNREAD_BODY_BYTES as u64 {
            return;
        }
        let mut rest = Limited::new(self, limits::MAX_UNREAD_BODY_BYTES);
        let discard = async move { while matches!(rest.frame().await, Some(Ok(_))) {} };
        let _ = timeout(limits::UNREAD_BODY_TIMEOUT, discard).await;
    }
}

impl Body for SharedBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        Pin::new(&mut *self.0.locked()).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.0.locked().is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.locked().size_hint()
    }
}
