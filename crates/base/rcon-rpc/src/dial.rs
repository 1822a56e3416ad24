//! Opening connections, and saying clearly why one could not be opened.

use std::{io, net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};

use nix::sys::socket::{setsockopt, sockopt::TcpMaxSeg};
use rcon_identity::{
    PeerRefused,
    rustls::{self, ClientConfig, pki_types::ServerName},
};
use rcon_types::{Failure, FailureKind};
use thiserror::Error;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpSocket, TcpStream, UnixStream},
    task::JoinSet,
    time::sleep,
};
use tokio_rustls::{TlsConnector, client::TlsStream};

use crate::{Address, Race, http_proxy, limits};

/// Why a server could not be reached.
#[derive(Debug, Error)]
pub enum ConnectError {
    /// The host's name has no address.
    #[error("could not resolve {address}")]
    Resolve {
        /// Who was to be reached.
        address: Address,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// Nobody answers there.
    #[error("could not connect to {address}")]
    Dial {
        /// Who was to be reached.
        address: Address,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// Nobody answered in time.
    #[error("no answer from {address} within {} s", limits::CONNECT_TIMEOUT.as_secs())]
    Timeout {
        /// Who was to be reached.
        address: Address,
    },
    /// Somebody answered who does not speak TLS as nodes do, or who refused us.
    #[error("TLS handshake with {address} failed")]
    Handshake {
        /// Who was to be reached.
        address: Address,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// Somebody answered who is not the one we look for.
    #[error("rejected the certificate of {address}")]
    Refused {
        /// Who was to be reached.
        address: Address,
        /// Why.
        #[source]
        source: PeerRefused,
    },
    /// The agent of this host does not answer.
    #[error("could not reach rcond at `{}`", path.display())]
    Local {
        /// Its socket.
        path: PathBuf,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// The other part of this process has ended.
    #[error("this process is stopping")]
    Stopping,
    /// The caller's own transport failed, and said why.
    #[error(transparent)]
    Transport(Failure),
}

impl ConnectError {
    /// The failure as its user sees it.
    #[must_use]
    pub fn failure(&self) -> Failure {
        let kind = match self {
            Self::Transport(failure) => return failure.clone(),
            Self::Refused { .. } => FailureKind::Unauthenticated,
            Self::Local { source, .. } if source.kind() == io::ErrorKind::PermissionDenied => FailureKind::PermissionDenied,
            _ => FailureKind::Unavailable,
        };
        Failure::from_error(kind, self).hint(self.hint())
    }

    fn hint(&self) -> String {
        match self {
            Self::Resolve { .. } => "check the spelling, or give an IP address".to_owned(),
            Self::Dial { address, .. } | Self::Timeout { address } => {
                let port = address.port();
                let default =
                    if port == crate::DEFAULT_PORT { String::new() } else { format!(" (the default is {})", crate::DEFAULT_PORT) };
                format!("check that rcond runs there and is in a cluster, and that no firewall blocks TCP port {port}{default}")
            }
            Self::Handshake { .. } => "check that the port is rcond's, and that this node is still in the cluster".to_owned(),
            Self::Refused { source, .. } => source.hint().to_owned(),
            Self::Local { source, .. } => match source.kind() {
                io::ErrorKind::PermissionDenied => {
                    "run it as root, or as a member of the group rcon-admin, or of that set as socket_group in rcond.toml".to_owned()
                }
                _ => "start rcond, or set RCON_HOST to its socket; for another machine, set it to ssh://USER@HOST".to_owned(),
            },
            Self::Stopping => "try again when rcond is up".to_owned(),
            Self::Transport(failure) => failure.hint.clone().unwrap_or_default(),
        }
    }
}

/// Which of these nodes takes a TCP connection first, each having `head_start` before the next (as in RFC 8305 §5); `None` where none
/// does within [`limits::CONNECT_TIMEOUT`]. Nothing is sent, and nothing is known yet of who is there.
pub async fn first_to_answer(addresses: impl IntoIterator<Item = Address>, head_start: Duration) -> Option<usize> {
    let mut race = Race::new(addresses.into_iter().map(|address| (head_start, async move { tcp(&address).await })));
    Some(tokio::time::timeout(limits::CONNECT_TIMEOUT, race.next_success()).await.ok()??.0)
}

/// A TLS connection to a node.
pub(crate) async fn tls(address: Address, config: Arc<ClientConfig>) -> Result<TlsStream<TcpStream>, ConnectError> {
    handshake(address.clone(), config, tcp(&address)).await
}

/// A TLS connection to a node, over the stream that `transport` yields.
pub(crate) async fn handshake<S: AsyncRead + AsyncWrite + Unpin>(
    address: Address,
    config: Arc<ClientConfig>,
    transport: impl Future<Output = Result<S, ConnectError>>,
) -> Result<TlsStream<S>, ConnectError> {
    let dialling = async {
        let stream = transport.await?;
        // Names play no part in the verification; the API wants one.
        let name = ServerName::IpAddress(std::net::Ipv4Addr::UNSPECIFIED.into());
        TlsConnector::from(config).connect(name, stream).await.map_err(|source| match peer_refused(&source) {
            Some(source) => ConnectError::Refused { address: address.clone(), source },
            None => ConnectError::Handshake { address: address.clone(), source },
        })
    };
    match tokio::time::timeout(limits::CONNECT_TIMEOUT, dialling).await {
        Ok(result) => result,
        Err(_) => Err(ConnectError::Timeout { address }),
    }
}

/// A TCP connection to a node, through the HTTP proxy if that applies and is needed.
pub(crate) async fn tcp(address: &Address) -> Result<TcpStream, ConnectError> {
    match http_proxy::configured().and_then(|proxy| Some((proxy, proxy.request(address.host(), address.port())?))) {
        Some((proxy, request)) => Box::pin(http_proxy::connect(address, proxy, &request)).await,
        None => direct_tcp(address).await,
    }
}

pub(crate) async fn direct_tcp(address: &Address) -> Result<TcpStream, ConnectError> {
    let resolve_failed = |source| ConnectError::Resolve { address: address.clone(), source };
    let candidates = resolve(address).await.map_err(resolve_failed)?;
    let mut race = Race::new(candidates.into_iter().map(|candidate| (limits::ADDRESS_HEAD_START, connect(candidate))));
    let mut last = None;
    while let Some((_, result)) = race.next_result().await {
        match result {
            Ok(stream) => {
                stream.set_nodelay(true).map_err(|source| ConnectError::Dial { address: address.clone(), source })?;
                return Ok(stream);
            }
            // A missing route in one family says less than the other family's answer.
            Err(error) if last.is_some() && error.kind() == io::ErrorKind::NetworkUnreachable => {}
            Err(error) => last = Some(error),
        }
    }
    Err(match last {
        Some(source) => ConnectError::Dial { address: address.clone(), source },
        None => resolve_failed(io::ErrorKind::NotFound.into()),
    })
}

/// The first IP addresses of a host, in alternating families. IPv4 begins, because a node that has both advertises that one.
///
/// # Errors
/// When the name does not resolve. The caller sets the deadline.
pub async fn resolve(address: &Address) -> io::Result<Vec<SocketAddr>> {
    let found = tokio::net::lookup_host((address.host(), address.port())).await?;
    let (v4, v6): (Vec<_>, Vec<_>) = found.partition(SocketAddr::is_ipv4);
    let alternating = (0..limits::MAX_ADDRESSES_TRIED).flat_map(|position| [v4.get(position), v6.get(position)]);
    Ok(alternating.flatten().copied().take(limits::MAX_ADDRESSES_TRIED).collect())
}

/// The kernel repeats a lost first packet only after a second, and then later and later; so another connection is begun meanwhile, and whichever is
/// there first is taken. After a partition hosts have each other back at once.
async fn connect(to: SocketAddr) -> io::Result<TcpStream> {
    let mut attempts = JoinSet::new();
    loop {
        attempts.spawn(attempt(to));
        tokio::select! {
            Some(done) = attempts.join_next() => return done?,
            () = sleep(limits::CONNECT_AGAIN) => {}
        }
    }
}

async fn attempt(to: SocketAddr) -> io::Result<TcpStream> {
    let socket = if to.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    // Told to the other side, which then sends no larger ones either.
    setsockopt(&socket, TcpMaxSeg, &limits::MAX_SEGMENT_BYTES)?;
    socket.connect(to).await
}

/// A connection to the agent of this host.
pub(crate) async fn unix(path: PathBuf) -> Result<UnixStream, ConnectError> {
    UnixStream::connect(&path).await.map_err(|source| ConnectError::Local { path, source })
}

/// Our own verifier's reason, where it was that which ended the handshake.
fn peer_refused(error: &io::Error) -> Option<PeerRefused> {
    rcon_identity::peer_refused(error.get_ref()?.downcast_ref::<rustls::Error>()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_node_that_answers_is_found_behind_one_that_is_silent_and_one_that_refuses() {
        let sockets = [(); 3].map(|()| TcpSocket::new_v4().unwrap());
        sockets.iter().for_each(|socket| socket.bind(([127, 0, 0, 1], 0).into()).unwrap());
        let addresses = sockets.each_ref().map(|socket| socket.local_addr().unwrap()).map(|at| Address::from_ip(at.ip(), at.port()));
        let [silent, _refusing, answering] = sockets;
        let _listeners = (silent.listen(0).unwrap(), answering.listen(8).unwrap());
        // With its queue full, a listener drops what comes.
        let _queued = tcp(&addresses[0]).await.unwrap();
        assert_eq!(first_to_answer(addresses.clone(), Duration::from_millis(10)).await, Some(2));
        assert_eq!(first_to_answer([addresses[1].clone()], Duration::ZERO).await, None);
    }
}
