//! TLS to the tasks of a route with `protocol=https`. It is there because the task demands it, and does not authenticate the task: such
//! certificates are usually made by the image itself. The cluster's network decides who is reached, as it does for the other protocols.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    sync::{Arc, LazyLock},
    task::{Context, Poll},
};

use rcon_identity::{
    AnyCertificate,
    rustls::{ClientConfig, Error, pki_types::ServerName},
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
    time::timeout,
};
use tokio_rustls::{TlsConnector, client};

use crate::{limits, rules::headers::Hop};

/// Takes an end without `close_notify` as an end, because many servers send none. HTTP notices a truncated body that has a length.
pub(super) struct TlsStream {
    stream: client::TlsStream<TcpStream>,
}

/// Fails with `InvalidData` if the task does not speak TLS 1.2 or 1.3.
pub(super) async fn handshake(stream: TcpStream, name: ServerName<'static>, hop: Hop) -> io::Result<TlsStream> {
    static HTTP1: LazyLock<Result<TlsConnector, Error>> = LazyLock::new(|| connector("http/1.1"));
    static HTTP2: LazyLock<Result<TlsConnector, Error>> = LazyLock::new(|| connector("h2"));
    let connector = if hop == Hop::Http2 { HTTP2.clone() } else { HTTP1.clone() }.map_err(io::Error::other)?;
    // A server that handles one request at a time answers only when it is free.
    Ok(TlsStream { stream: timeout(limits::DEAD_PEER, connector.connect(name, stream)).await?? })
}

fn connector(protocol: &str) -> Result<TlsConnector, Error> {
    let builder = ClientConfig::builder_with_provider(Arc::new(rcon_identity::crypto_provider())).with_safe_default_protocol_versions()?;
    let mut config = builder.dangerous().with_custom_certificate_verifier(Arc::new(AnyCertificate)).with_no_client_auth();
    config.alpn_protocols = vec![protocol.into()];
    Ok(Arc::new(config).into())
}

impl AsyncRead for TlsStream {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match Pin::new(&mut self.stream).poll_read(context, buffer) {
            Poll::Ready(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => Poll::Ready(Ok(())),
            other => other,
        }
    }
}

impl AsyncWrite for TlsStream {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(mut self: Pin<&mut Self>, context: &mut Context<'_>, slices: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
