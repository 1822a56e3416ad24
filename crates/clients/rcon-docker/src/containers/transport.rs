//! What carries a session: the hijacked connection itself, or a WebSocket on it.

use std::{future::ready, io, os::fd::AsRawFd, time::Duration};

use axum::{
    http::{
        HeaderMap, StatusCode,
        header::{CONNECTION, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, UPGRADE},
    },
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use futures::{SinkExt, StreamExt, sink};
use nix::libc;
use tokio::{
    io::AsyncWriteExt,
    net::{UnixStream, unix::OwnedWriteHalf},
    time::{Instant, sleep},
};
use tokio_tungstenite::{
    WebSocketStream,
    tungstenite::{
        self, Message,
        handshake::derive_accept_key,
        protocol::{Role, WebSocketConfig},
    },
};
use tokio_util::io::ReaderStream;

use super::session::{Chunk, Session};
use crate::http::{ApiError, ApiResult, ApiVersion, RawStream, frame, hijack, stream_content_type};

/// The most input that is read at once; as much as fits a frame to the shim.
const READ_BYTES: usize = 64 * 1024;
/// The largest message of a WebSocket client.
const MAX_MESSAGE_BYTES: usize = 1024 * 1024;
/// How long output waits for a client to read the head of the response, and the pause between two looks.
const HEAD_READ: (Duration, Duration) = (Duration::from_secs(1), Duration::from_millis(1));

/// Runs a session on the raw connection; without a terminal, its output is in frames.
pub fn raw(headers: &HeaderMap, version: ApiVersion, tty: bool, session: Session) -> Response {
    let content_type = stream_content_type(version, tty || !headers.contains_key(UPGRADE));
    hijack(headers, content_type, move |RawStream { reader, writer, hangup }| async move {
        head_read(writer.as_ref()).await;
        let from_client = ReaderStream::with_capacity(reader, READ_BYTES).filter_map(|data| ready(data.ok()));
        let to_client = sink::unfold(writer, move |mut writer: OwnedWriteHalf, (stream, data): Chunk| async move {
            writer.write_all(&if tty { data } else { frame(stream, &data) }).await?;
            Ok::<_, io::Error>(writer)
        });
        session.run(from_client, to_client, &hangup).await;
    })
}

/// Waits until the client has read the head of the response. Docker's Python client reads the head through a buffer and the rest from
/// the socket, so it loses any output that it receives together with the head.
async fn head_read(socket: &UnixStream) {
    let deadline = Instant::now() + HEAD_READ.0;
    while has_unread_output(socket) && Instant::now() < deadline {
        sleep(HEAD_READ.1).await;
    }
}

#[allow(unsafe_code)]
fn has_unread_output(socket: &UnixStream) -> bool {
    let mut bytes: libc::c_int = 0;
    // SAFETY: the descriptor is open while it is borrowed, and SIOCOUTQ, which is TIOCOUTQ for sockets, writes one int.
    unsafe { libc::ioctl(socket.as_raw_fd(), libc::TIOCOUTQ, &raw mut bytes) == 0 && bytes > 0 }
}

/// The answer to a WebSocket handshake (RFC 6455, section 4.2.2).
pub fn websocket_handshake(headers: &HeaderMap) -> ApiResult {
    let key = headers.get(SEC_WEBSOCKET_KEY).ok_or_else(|| ApiError::bad_request("this route needs a WebSocket handshake"))?;
    let accept = [(SEC_WEBSOCKET_ACCEPT, derive_accept_key(key.as_bytes()))];
    Ok((StatusCode::SWITCHING_PROTOCOLS, [(UPGRADE, "websocket"), (CONNECTION, "Upgrade")], accept).into_response())
}

/// Runs a session on a WebSocket. Standard output and standard error are not told apart; before API 1.28, messages are text.
pub async fn websocket(RawStream { reader, writer, hangup }: RawStream, version: ApiVersion, session: Session) {
    let config = WebSocketConfig::default().max_message_size(Some(MAX_MESSAGE_BYTES)).max_frame_size(Some(MAX_MESSAGE_BYTES));
    let (sink, messages) = WebSocketStream::from_raw_socket(tokio::io::join(reader, writer), Role::Server, Some(config)).await.split();
    let from_client = messages
        .take_while(|message| ready(message.is_ok()))
        .filter_map(|message| ready(message.ok().filter(|message| message.is_binary() || message.is_text()).map(Message::into_data)));
    let to_client = sink.with(move |(_, data): Chunk| ready(Ok::<_, tungstenite::Error>(message(data, version))));
    session.run(from_client, to_client, &hangup).await;
}

fn message(data: Bytes, version: ApiVersion) -> Message {
    if version.at_least(28) { Message::binary(data) } else { Message::text(String::from_utf8_lossy(&data).into_owned()) }
}
