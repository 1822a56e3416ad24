//! One HTTP request to a plugin, on a connection of its own.

use std::{io, time::Duration};

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::{Request, client::conn::http1, header};
use hyper_util::rt::TokioIo;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpStream, UnixStream},
    time::timeout,
};

use crate::plugin::discovery::Address;

/// How long a plugin may take: a mount may have to wait for a remote server.
const DEADLINE: Duration = Duration::from_secs(60);
/// Longest answer, bytes.
const ANSWER_BYTES: usize = 1024 * 1024;
const MEDIA_TYPE: &str = "application/vnd.docker.plugins.v1.2+json";

pub(super) enum HttpError {
    /// Nothing was sent, so the request may be repeated.
    Connect(io::Error),
    /// The plugin may have acted on the request.
    Exchange(String),
}

/// Returns the status and the body of the answer.
pub(super) async fn post(address: &Address, method: &str, body: String) -> Result<(u16, Bytes), HttpError> {
    let call = async {
        match address {
            Address::Unix(path) => exchange(UnixStream::connect(path).await.map_err(HttpError::Connect)?, method, body).await,
            Address::Tcp(host) => exchange(TcpStream::connect(host).await.map_err(HttpError::Connect)?, method, body).await,
        }
    };
    timeout(DEADLINE, call).await.map_err(|_| HttpError::Exchange(format!("no answer within {} s", DEADLINE.as_secs())))?
}

async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    method: &str,
    body: String,
) -> Result<(u16, Bytes), HttpError> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(failed)?;
    // The task ends when the sender is dropped, and its errors are reported there.
    rcon_spawn::task(connection);
    let request = Request::post(format!("/{method}"))
        .header(header::HOST, "plugin")
        .header(header::ACCEPT, MEDIA_TYPE)
        .header(header::CONTENT_TYPE, MEDIA_TYPE)
        .body(Full::new(Bytes::from(body)))
        .map_err(failed)?;
    let response = sender.send_request(request).await.map_err(failed)?;
    let status = response.status().as_u16();
    let body = Limited::new(response.into_body(), ANSWER_BYTES).collect().await.map_err(failed)?;
    Ok((status, body.to_bytes()))
}

fn failed(error: impl ToString) -> HttpError {
    HttpError::Exchange(error.to_string())
}
