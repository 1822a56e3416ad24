//! The bodies that are streamed through the proxy, each with its protection against a slow client.

use std::{
    future::poll_fn,
    io,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use tokio::{
    runtime::Handle,
    time::{Sleep, sleep, timeout},
};

use crate::{exchange::Exchange, rules::headers};

/// From the client to the task. Empty by default.
#[derive(Debug, Default)]
pub(crate) struct RequestBody {
    incoming: Option<Incoming>,
    /// How long the client may pause.
    stall: Option<Duration>,
    /// Runs while it does.
    pause: Option<Pin<Box<Sleep>>>,
    /// How long an unread rest is discarded after the drop.
    linger: Option<Duration>,
}

impl RequestBody {
    pub(crate) fn new(incoming: Incoming, linger: Option<Duration>) -> Self {
        Self { incoming: Some(incoming), stall: None, pause: None, linger }
    }

    pub(crate) fn limit_pauses(&mut self, stall: Duration) {
        self.stall = Some(stall);
    }
}

/// Dropping an unread HTTP/2 body resets its stream, and curl then discards a response that came early, such as a 401 or a 413.
impl Drop for RequestBody {
    fn drop(&mut self) {
        let Some((mut rest, linger)) = self.incoming.take().filter(|rest| !rest.is_end_stream()).zip(self.linger) else { return };
        let Ok(runtime) = Handle::try_current() else { return };
        runtime.spawn(async move {
            let discard = async { while let Some(Ok(_)) = poll_fn(|context| Pin::new(&mut rest).poll_frame(context)).await {} };
            let _ = timeout(linger, discard).await;
        });
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let this = self.get_mut();
        let Some(incoming) = &mut this.incoming else { return Poll::Ready(None) };
        if let Poll::Ready(mut frame) = Pin::new(incoming).poll_frame(context) {
            this.pause = None;
            if let Some(trailers) = frame.as_mut().and_then(|frame| frame.as_mut().ok()?.trailers_mut()) {
                headers::trailers_for_backend(trailers);
            }
            return Poll::Ready(frame.map(|frame| frame.map_err(io::Error::other)));
        }
        let Some(stall) = this.stall else { return Poll::Pending };
        ready!(this.pause.get_or_insert_with(|| Box::pin(sleep(stall))).as_mut().poll(context));
        Poll::Ready(Some(Err(io::ErrorKind::TimedOut.into())))
    }

    fn is_end_stream(&self) -> bool {
        self.incoming.as_ref().is_none_or(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.incoming.as_ref().map_or_else(|| SizeHint::with_exact(0), Body::size_hint)
    }
}

/// Where a response's body comes from.
#[derive(Debug)]
pub(crate) enum Content {
    /// The proxy's own text; empty once it is sent.
    Own(Bytes),
    Backend(Incoming),
}

/// To the client. The exchange ends with it.
pub(crate) struct ResponseBody {
    content: Content,
    /// Absent where a WebSocket has it.
    exchange: Option<Exchange>,
}

impl ResponseBody {
    pub(crate) fn new(content: Content, mut exchange: Option<Exchange>) -> Self {
        if let Some(exchange) = &mut exchange {
            exchange.offer(0);
        }
        Self { content, exchange }
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let this = self.get_mut();
        // hyper asks for more only when it has room for it.
        if let Some(exchange) = &mut this.exchange {
            exchange.taken();
        }
        let frame = match &mut this.content {
            Content::Own(text) => (!text.is_empty()).then(|| Ok(Frame::data(std::mem::take(text)))),
            Content::Backend(incoming) => ready!(Pin::new(incoming).poll_frame(context)),
        };
        if let (Some(exchange), Some(Ok(frame))) = (&mut this.exchange, &frame) {
            exchange.offer(frame.data_ref().map_or(0, Bytes::len));
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        match &self.content {
            Content::Own(text) => text.is_empty(),
            Content::Backend(incoming) => incoming.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.content {
            Content::Own(text) => SizeHint::with_exact(text.len() as u64),
            Content::Backend(incoming) => incoming.size_hint(),
        }
    }
}
