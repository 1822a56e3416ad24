//! Responses after which the connection is a raw byte stream in both directions, as attach and exec use it.
//!
//! Docker hijacks the connection also for clients that ask for no upgrade, which hyper's upgrades cannot do. So a handler attaches a
//! session to its response, and the server takes the socket back from hyper, writes the head and runs the session.

use std::{
    io::{self, Cursor},
    os::fd::AsFd,
    sync::{Arc, Mutex},
};

use axum::{
    http::{
        HeaderMap, StatusCode,
        header::{CONNECTION, CONTENT_TYPE, UPGRADE},
    },
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use futures::{FutureExt, future::BoxFuture};
use rcon_types::MutexExt;
use tokio::{
    io::{AsyncReadExt, Chain, Interest},
    net::{
        UnixStream,
        unix::{OwnedReadHalf, OwnedWriteHalf},
    },
};

/// A client's connection after the head of the response. Dropping it closes the connection.
pub struct RawStream {
    /// What the client sends after its request. It ends at the client's half-close.
    pub reader: Chain<Cursor<Bytes>, OwnedReadHalf>,
    pub writer: OwnedWriteHalf,
    pub hangup: Hangup,
}

impl RawStream {
    /// `unread` has been received already.
    pub fn new(socket: UnixStream, unread: Bytes, hangup: Hangup) -> Self {
        let (reader, writer) = socket.into_split();
        Self { reader: Cursor::new(unread).chain(reader), writer, hangup }
    }
}

/// Tells a client that has closed its connection from one that has only finished sending.
#[derive(Clone)]
pub struct Hangup(Arc<UnixStream>);

impl Hangup {
    pub fn of(socket: &UnixStream) -> io::Result<Self> {
        // A descriptor of its own, so that clearing its readiness does not stall the socket's writer.
        UnixStream::from_std(socket.as_fd().try_clone_to_owned()?.into()).map(Arc::new).map(Self)
    }

    /// The client's socket.
    pub fn socket(&self) -> &UnixStream {
        &self.0
    }

    /// Completes when both directions are closed. Data that the client sent before may still be unread.
    pub async fn wait(&self) {
        while self.0.ready(Interest::WRITABLE).await.is_ok_and(|ready| !ready.is_write_closed()) {
            // Clears the readiness, to wait for the next event.
            let _ = self.0.try_io(Interest::WRITABLE, || Err::<(), _>(io::ErrorKind::WouldBlock.into()));
        }
    }
}

type Session = Box<dyn FnOnce(RawStream) -> BoxFuture<'static, ()> + Send>;

/// The session of a response, in its extensions.
#[derive(Clone)]
pub struct Hijack(Arc<Mutex<Option<Session>>>);

impl Hijack {
    /// Runs the session, unless a clone has done so.
    pub async fn run(self, stream: RawStream) {
        let session = self.0.locked().take();
        if let Some(session) = session {
            session(stream).await;
        }
    }
}

/// `101 UPGRADED`, or 200 if the request with these headers asked for no upgrade; then `session` has the connection.
pub fn hijack<F>(request: &HeaderMap, content_type: &'static str, session: impl FnOnce(RawStream) -> F + Send + 'static) -> Response
where
    F: Future<Output = ()> + Send + 'static,
{
    let head = if request.contains_key(UPGRADE) {
        (StatusCode::SWITCHING_PROTOCOLS, [(CONTENT_TYPE, content_type), (CONNECTION, "Upgrade"), (UPGRADE, "tcp")]).into_response()
    } else {
        [(CONTENT_TYPE, content_type)].into_response()
    };
    hijack_with(head, session)
}

/// The status and headers of `head`; then `session` has the connection. The request's body must have been read.
pub fn hijack_with<F>(mut head: Response, session: impl FnOnce(RawStream) -> F + Send + 'static) -> Response
where
    F: Future<Output = ()> + Send + 'static,
{
    let session: Session = Box::new(move |stream| session(stream).boxed());
    head.extensions_mut().insert(Hijack(Arc::new(Mutex::new(Some(session)))));
    head
}
