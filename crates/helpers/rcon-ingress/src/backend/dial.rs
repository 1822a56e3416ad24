//! Opens connections to backends. Each is driven by a task of its own, which ends when its sender is dropped and its responses are read.

use std::{io, net::SocketAddr, time::Duration};

use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use socket2::{SockRef, TcpKeepalive};
use tokio::{
    net::{TcpSocket, TcpStream},
    time::timeout,
};

use crate::{body::RequestBody, limits, rules::headers::Hop};

pub(super) async fn http1(address: SocketAddr, hop: Hop, dead_after: Duration) -> io::Result<http1::SendRequest<RequestBody>> {
    let stream = connect(address, hop, dead_after).await?;
    let handshake = http1::Builder::new()
        // Some old servers take header names only in their usual case.
        .title_case_headers(true)
        // Browsers accept both forms, and a proxy repairs them (RFC 9112 §5.1, §5.2).
        .allow_spaces_after_header_name_in_responses(true)
        .allow_obsolete_multiline_headers_in_responses(true)
        .max_headers(limits::RESPONSE_HEADERS)
        .max_buf_size(limits::BUFFER_BYTES)
        .handshake(stream);
    let (sender, connection) = handshake.await.map_err(io::Error::other)?;
    tokio::spawn(connection.with_upgrades());
    Ok(sender)
}

pub(super) async fn http2(address: SocketAddr) -> io::Result<http2::SendRequest<RequestBody>> {
    let stream = connect(address, Hop::Http2, limits::DEAD_BACKEND).await?;
    // Clients share the connection, so the streams of slow ones must not be able to fill its window.
    let window = limits::STREAM_WINDOW * (limits::POOL_STREAMS as u32 + 1);
    let handshake = http2::Builder::new(TokioExecutor::new())
        .initial_stream_window_size(limits::STREAM_WINDOW)
        .initial_connection_window_size(window)
        .max_header_list_size(limits::HEAD_BYTES as u32)
        .max_send_buf_size(limits::BUFFER_BYTES)
        .handshake(stream);
    let (sender, connection) = handshake.await.map_err(io::Error::other)?;
    tokio::spawn(connection);
    Ok(sender)
}

/// Makes a connection fail when its peer is gone, whether or not there is data to send.
pub(crate) fn detect_dead_peer(socket: &SockRef<'_>, after: Duration) -> io::Result<()> {
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(after / 2).with_interval(after / 10))?;
    socket.set_tcp_user_timeout(Some(after))
}

async fn connect(address: SocketAddr, hop: Hop, dead_after: Duration) -> io::Result<TokioIo<TcpStream>> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    if hop == Hop::WebSocket {
        SockRef::from(&socket).set_tcp_mss(limits::WEBSOCKET_MSS)?;
    }
    let stream = timeout(limits::CONNECT, socket.connect(address)).await??;
    stream.set_nodelay(true)?;
    detect_dead_peer(&SockRef::from(&stream), dead_after)?;
    Ok(TokioIo::new(stream))
}
