//! Channels over byte streams that the caller provides, such as the pipes of `ssh`.
//! Also probes of whether a node can be dialled.

use std::time::Duration;

use rcon_identity::{Identity, JoinSecret, JoinToken, joining_config};
use rcon_types::{Failure, FailureKind, NodeId};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    Address, Channel, ConnectError,
    channel::{transport, within_host},
    dial, limits,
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
    .with_format()
}

/// Whichever succeeds first, or else the error of `preferred`. `fallback` starts when that fails, or after `head_start`.
pub(crate) async fn first_of<T, E>(
    mut preferred: impl Future<Output = Result<T, E>> + Unpin,
    head_start: Duration,
    mut fallback: impl Future<Output = Result<T, E>> + Unpin,
) -> Result<T, E> {
    let result = match tokio::time::timeout(head_start, &mut preferred).await {
        Ok(result) => result,
        Err(_) => tokio::select! {
            result = &mut preferred => result,
            result = &mut fallback => return if result.is_ok() { result } else { preferred.await },
        },
    };
    match result {
        Err(error) => fallback.await.map_err(|_| error),
        connected => connected,
    }
}

/// Checks that the node `expected` answers at `address`, by a TLS handshake.
///
/// # Errors
/// Why it does not.
pub async fn probe(address: &Address, identity: &Identity, expected: NodeId) -> Result<(), Failure> {
    let config = identity.client_config(Some(expected))?;
    Box::pin(dial::tls(address.clone(), config)).await.map(drop).map_err(|error| error.failure())
}

/// Checks by a TLS handshake that whoever listens at `address` has a certificate of the root whose key digest is `greeting`. A joining
/// host makes such a root for itself, as it has no certificate of the cluster yet.
///
/// # Errors
/// Why it does not.
pub async fn probe_greeting(address: &Address, greeting: &[u8]) -> Result<(), Failure> {
    let root = greeting.try_into().map_err(|_| Failure::new(FailureKind::InvalidArgument, "the greeting is no key digest"))?;
    // The secret is not sent.
    let config = joining_config(&JoinToken::new(root, JoinSecret::from_bytes([0; 16])))?;
    let probe = async {
        let stream = dial::tcp(address).await.map_err(|error| error.failure())?;
        let greeted = dial::handshake(address.clone(), config, async { Ok(stream) }).await;
        greeted.map(drop).map_err(|_| Failure::new(FailureKind::Unavailable, format!("another program or host answers at {address}")))
    };
    let probed = tokio::time::timeout(limits::CONNECT_TIMEOUT, Box::pin(probe)).await;
    probed.unwrap_or_else(|_| Err(ConnectError::Timeout { address: address.clone() }.failure()))
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    #[tokio::test]
    async fn the_fallback_is_used_when_the_preferred_way_fails_or_is_silent() {
        let (never, done) = (Duration::from_secs(3600), ready::<Result<u8, u8>>);
        assert_eq!(first_of(done(Ok(1)), never, done(Ok(2))).await, Ok(1));
        assert_eq!(first_of(done(Err(1)), never, done(Ok(2))).await, Ok(2));
        assert_eq!(first_of(pending(), Duration::ZERO, done(Ok(2))).await, Ok(2));
        assert_eq!(first_of(done(Err(1)), never, done(Err(2))).await, Err(1));
    }
}
