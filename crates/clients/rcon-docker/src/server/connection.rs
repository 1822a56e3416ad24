//! One client: HTTP/1.1 requests until it leaves, or until a handler hijacks the connection.

use std::{convert::Infallible, future::pending, io};

use axum::{
    body::Body,
    http::{
        Request, StatusCode,
        header::{CONTENT_LENGTH, UPGRADE},
        response::Parts,
    },
};
use futures::FutureExt;
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, join},
    net::UnixStream,
    sync::mpsc,
    time::timeout,
};
use tokio_util::sync::CancellationToken;
use tracing::debug;

use super::{linger::discard_input, request_line::read_start, unread_body::SharedBody};
use crate::{
    http::{Hangup, Hijack, RawStream},
    limits,
    router::Routes,
};

pub async fn serve(socket: UnixStream, routes: Routes, stop: CancellationToken) {
    if let Err(error) = serve_requests(socket, routes, stop).await {
        debug!(%error, "a connection of the Docker API ended");
    }
}

async fn serve_requests(socket: UnixStream, routes: Routes, stop: CancellationToken) -> io::Result<()> {
    let hangup = Hangup::of(&socket)?;
    let (hijacks, mut hijacked) = mpsc::channel::<(Parts, Hijack)>(1);
    let service = service_fn(move |request: Request<Incoming>| {
        let (routes, hijacks) = (routes.clone(), hijacks.clone());
        async move {
            let has_body = !hyper::body::Body::is_end_stream(request.body());
            let request = request.map(SharedBody::new);
            let body = SharedBody::of(&request).filter(|_| has_body);
            let mut response = routes.respond(request.map(Body::new)).await;
            // What a client sends after the head of a hijacked request is its input.
            if let Some(body) = body.filter(|_| response.extensions().get::<Hijack>().is_none()) {
                body.discard_rest().await;
            }
            if has_body {
                // hyper must see that a body was dropped unread before it writes the head, or it closes without `Connection: close`.
                tokio::task::yield_now().await;
            }
            let Some(hijack) = response.extensions_mut().remove::<Hijack>() else { return Ok::<_, Infallible>(response) };
            let _ = hijacks.try_send((response.into_parts().0, hijack));
            // hyper must not write anything; this future is dropped with its connection.
            pending().await
        }
        .boxed()
    });
    let (mut reader, writer) = socket.into_split();
    let Some(start) = stop.run_until_cancelled(timeout(limits::HEAD_TIMEOUT, read_start(&mut reader))).await else { return Ok(()) };
    let mut connection = builder().serve_connection(TokioIo::new(join(io::Cursor::new(start??).chain(reader), writer)), service);
    let mut is_stopping = false;
    let outcome = loop {
        tokio::select! {
            biased;
            ended = &mut connection => break Err(ended),
            Some(hijack) = hijacked.recv() => break Ok(hijack),
            () = hangup.wait() => return Ok(()),
            () = stop.cancelled(), if !is_stopping => {
                is_stopping = true;
                std::pin::Pin::new(&mut connection).graceful_shutdown();
            }
        }
    };
    let (head, hijack) = match outcome {
        Ok(hijack) => hijack,
        Err(ended) => {
            // This shuts our side down; `hangup` keeps the socket open.
            drop(connection);
            stop.run_until_cancelled(discard_input(hangup.socket(), limits::LINGER_TIMEOUT)).await;
            return ended.map_err(io::Error::other);
        }
    };
    let http1::Parts { io, read_buf, .. } = connection.into_parts();
    let (reader, writer) = io.into_inner().into_inner();
    let (start, reader) = reader.into_inner();
    let read_buf = [&read_buf[..], bytes::Buf::chunk(&start)].concat().into();
    let mut socket = reader.reunite(writer).map_err(io::Error::other)?;
    socket.write_all(&encode_head(&head)).await?;
    run_session(hijack, RawStream::new(socket, read_buf, hangup), &stop).await;
    Ok(())
}

/// Closing a socket with unread input resets it, and the client would report that in place of the exit code of its command.
async fn run_session(hijack: Hijack, stream: RawStream, stop: &CancellationToken) {
    let hangup = stream.hangup.clone();
    // Dropping the stream's writer shuts our side down.
    hijack.run(stream).await;
    stop.run_until_cancelled(discard_input(hangup.socket(), limits::SESSION_LINGER_TIMEOUT)).await;
}

fn builder() -> http1::Builder {
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(limits::HEAD_TIMEOUT).max_buf_size(limits::MAX_HEAD_BYTES);
    // A half-close ends only the client's input; `Hangup` notices when the client is gone.
    builder.half_close(true).title_case_headers(true);
    builder
}

/// The status line and headers of a hijacking response, spelt as Docker spells them: some clients compare bytes.
fn encode_head(head: &Parts) -> Vec<u8> {
    let is_raw_upgrade = head.status == StatusCode::SWITCHING_PROTOCOLS && head.headers.get(UPGRADE).is_some_and(|to| to == "tcp");
    let reason = if is_raw_upgrade { "UPGRADED" } else { head.status.canonical_reason().unwrap_or_default() };
    let mut bytes = format!("HTTP/1.1 {} {reason}\r\n", head.status.as_u16()).into_bytes();
    for (name, value) in head.headers.iter().filter(|(name, _)| **name != CONTENT_LENGTH) {
        let mut starts_word = true;
        for byte in name.as_str().bytes() {
            bytes.push(if starts_word { byte.to_ascii_uppercase() } else { byte });
            starts_word = byte == b'-';
        }
        bytes.extend([b": ".as_slice(), value.as_bytes(), b"\r\n"].concat());
    }
    bytes.extend(b"\r\n");
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::hijack_with;

    #[tokio::test]
    async fn a_session_that_leaves_input_unread_ends_without_a_reset() {
        let (mut client, server) = UnixStream::pair().unwrap();
        client.write_all(b"unread").await.unwrap();
        let mut response = hijack_with(axum::response::Response::default(), |stream| async move { drop(stream) });
        let hangup = Hangup::of(&server).unwrap();
        let (stream, stop) = (RawStream::new(server, bytes::Bytes::new(), hangup), CancellationToken::new());
        let read = async move { client.read(&mut [0; 1]).await };
        let ((), read) = tokio::join!(run_session(response.extensions_mut().remove::<Hijack>().unwrap(), stream, &stop), read);
        assert_eq!(read.unwrap(), 0);
    }
}
