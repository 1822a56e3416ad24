//! Successful responses: documents, streams of JSON lines, and streams of bytes.

use std::convert::Infallible;

use axum::{
    body::Body,
    http::{StatusCode, header::CONTENT_TYPE},
    response::{IntoResponse, Response},
};
use bytes::{BufMut, Bytes, BytesMut};
use futures::{Stream, StreamExt};
use rcon_types::Failure;
use serde_json::Value;

use super::ApiVersion;

const JSON: &str = "application/json";

/// The origin of a frame in a multiplexed stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OutputStream {
    Stdout = 1,
    Stderr = 2,
    /// An error of the daemon; clients end with its text.
    SystemError = 3,
}

/// 200 with a document.
pub fn json(document: &Value) -> Response {
    ([(CONTENT_TYPE, JSON)], line(document)).into_response()
}

/// 201 with a document.
pub fn created(document: &Value) -> Response {
    (StatusCode::CREATED, json(document)).into_response()
}

/// 204.
pub fn no_content() -> Response {
    StatusCode::NO_CONTENT.into_response()
}

/// 200 at once, then each document as a line in a chunk of its own. The stream is dropped when the client goes away.
pub fn json_lines(documents: impl Stream<Item = Value> + Send + 'static) -> Response {
    let lines = documents.map(|document| Ok::<_, Infallible>(line(&document)));
    ([(CONTENT_TYPE, JSON)], Body::from_stream(lines)).into_response()
}

/// 200 at once, then the bytes. A failure closes the connection without the last chunk, so the client sees that the body is incomplete.
pub fn byte_stream(content_type: &'static str, chunks: impl Stream<Item = Result<Bytes, Failure>> + Send + 'static) -> Response {
    ([(CONTENT_TYPE, content_type)], Body::from_stream(chunks)).into_response()
}

/// The media type of a container's output.
pub const fn stream_content_type(version: ApiVersion, tty: bool) -> &'static str {
    if tty || !version.at_least(42) { "application/vnd.docker.raw-stream" } else { "application/vnd.docker.multiplexed-stream" }
}

/// One frame of a multiplexed stream: the origin, three zeros, the length in big-endian order, and the data.
pub fn frame(stream: OutputStream, data: &[u8]) -> Bytes {
    let mut frame = BytesMut::with_capacity(8 + data.len());
    frame.put_slice(&[stream as u8, 0, 0, 0]);
    frame.put_u32(u32::try_from(data.len()).expect("output comes in chunks far below 4 GiB"));
    frame.put_slice(data);
    frame.freeze()
}

fn line(document: &Value) -> Vec<u8> {
    let mut line = serde_json::to_vec(document).expect("a JSON value can be serialised");
    line.push(b'\n');
    line
}
