//! Channels over byte streams that the caller provides: the pipes of `ssh`, or a connection that a node behind NAT has opened.

use std::{sync::Arc, time::Duration};

use rcon_identity::{Identity, IdentityError};
use rcon_types::{Failure, NodeId};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    Address, Channel, ConnectError,
    channel::{across_hosts, transport, with_certificate, within_host},
    dial,
};

/// After how much silence a client asks whether a daemon at the far end of a stream is alive, and how long it waits for the answer.
const KEEPALIVE: Duration = Duration::from_secs(30);

/// A stream of bytes in both directions.
pub trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> ByteStream for S {}

/// A channel to the local socket of a daemon, over the stream that `open` yields whenever a connection is needed. The stream must
/// authenticate and encrypt by itself. Must be called inside a tokio runtime.
pub fn connect_stream<S, F>(open: impl Fn() -> F + Send + 'static) -> Channel
where
    S: ByteStream + 'static,
    F: Future<Output = Result<S, Failure>> + Send + 'static,
{
    let endpoint = within_host().http2_keep_alive_interval(KEEPALIVE).keep_alive_timeout(KEEPALIVE);
    Channel::plain(transport(endpoint, move || {
        let opening = open();
        async move { opening.await.map_err(ConnectError::Transport) }
    }))
}

/// Like [`crate::connect`], but over the stream that `offered` yields; `address` is dialled only if it yields none. TLS runs inside
/// that stream, so it need not be trusted. Must be called inside a tokio runtime.
///
/// # Errors
/// When TLS cannot be set up.
pub fn connect_reverse<S, F>(
    address: &Address,
    identity: &Arc<Identity>,
    expected: NodeId,
    offered: impl Fn() -> F + Clone + Send + Sync + 'static,
) -> Result<Channel, IdentityError>
where
    S: ByteStream + 'static,
    F: Future<Output = Option<S>> + Send + 'static,
{
    let (address, config) = (address.clone(), identity.client_config(Some(expected))?);
    let connect = move || {
        let (offer, fallback) = (offered(), address.clone());
        let stream = async move {
            let stream: Box<dyn ByteStream> = match offer.await {
                Some(stream) => Box::new(stream),
                None => Box::new(dial::tcp(&fallback).await?),
            };
            Ok(stream)
        };
        dial::handshake(address.clone(), Arc::clone(&config), stream)
    };
    Ok(with_certificate(identity, move || transport(across_hosts(), connect.clone())))
}
