//! What carries a session: the hijacked connection itself, or a WebSocket on it.

use std::{future::ready, io};

use axum::{
    http::{
        HeaderMap, StatusCode,
        header::{CONNECTION, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, UPGRADE},
    },
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use futures::{SinkExt, StreamExt, sink};
use tokio::{io::AsyncWriteExt, net::unix::OwnedWriteHalf};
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

/// Runs a session on the raw connection; without a terminal, its output is in frames.
pub fn raw(headers: &HeaderMap, version: ApiVersion, tty: bool, session: Session) -> Response {
    let content_type = stream_content_type(version, tty || !headers.contains_key(UPGRADE));
    hijack(headers, content_type, move |RawStream { reader, writer, hangup }| async move {
        let from_client = ReaderStream::with_capacity(reader, READ_BYTES).filter_map(|data| ready(data.ok()));
        let to_client = sink::unfold(writer, move |mut writer: OwnedWriteHalf, (stream, data): Chunk| async move {
            writer.write_all(&if tty { data } else { frame(stream, &data) }).await?;
            Ok::<_, io::Error>(writer)
        });
        session.run(from_client, to_client, &hangup).await;
    })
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
