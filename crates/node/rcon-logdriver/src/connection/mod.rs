//! One connection to a collector, which knows how many messages of a batch have arrived.

mod datagram;
mod stream;

use std::{io, net::SocketAddr, path::PathBuf, sync::Arc};

use rcon_image::TlsFiles;
use rcon_rules::log_driver::{Address, HostPort, Timing, Tls};
use rcon_types::{Failure, FailureKind};
use tokio::{
    net::{TcpStream, UdpSocket, UnixDatagram, UnixStream, lookup_host},
    time::timeout,
};
use tokio_rustls::{TlsConnector, rustls::pki_types::ServerName};

use crate::{
    blocking,
    format::Message,
    limits::{ADDRESS_TIMEOUT, CONNECT_TIMEOUT},
};
use datagram::{DatagramSocket, Datagrams};
use stream::{Stream, StreamSocket};

/// Where a local syslog daemon listens.
const LOCAL_SYSLOG: &str = "/dev/log";

/// What became of the messages of the last batch.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Progress {
    /// How many messages, from the first, need not be sent again.
    pub done: usize,
    /// How many of these were too large to be sent.
    pub oversized: usize,
}

pub enum Connection {
    Stream(Stream),
    Datagrams(Datagrams),
}

impl Connection {
    /// `attempt` counts the failures before; UDP uses it to try each address of a name in turn.
    pub async fn open(address: &Address, timing: Timing, attempt: usize) -> io::Result<Self> {
        let stream = |socket| async move { Stream::new(socket, timing).await.map(Self::Stream) };
        let datagrams = |socket| Self::Datagrams(Datagrams::new(socket));
        let open = async {
            match address {
                Address::Udp(target) => Ok(datagrams(DatagramSocket::Udp(connect_udp(target, attempt).await?))),
                Address::Tcp(target) => stream(StreamSocket::Tcp(connect_tcp(target).await?)).await,
                Address::Tls(target, tls) => stream(connect_tls(target, tls).await?).await,
                Address::Unix(path) => stream(StreamSocket::Unix(UnixStream::connect(path).await?)).await,
                Address::UnixDatagram(path) => connect_unix_datagram(path).map(datagrams),
                Address::LocalSyslog => match connect_unix_datagram(LOCAL_SYSLOG) {
                    Ok(socket) => Ok(datagrams(socket)),
                    Err(_) => stream(StreamSocket::Unix(UnixStream::connect(LOCAL_SYSLOG).await?)).await,
                },
            }
        };
        timeout(CONNECT_TIMEOUT, open).await?
    }

    /// Sends a batch and waits until it has arrived. It may be cancelled, but then the connection must not be used again.
    pub async fn send(&mut self, messages: &[Message]) -> io::Result<()> {
        match self {
            Self::Stream(stream) => stream.send(messages).await,
            Self::Datagrams(datagrams) => datagrams.send(messages).await,
        }
    }

    /// How far the last batch got. Each batch is reported once.
    pub fn take_progress(&mut self) -> Progress {
        match self {
            Self::Stream(stream) => Progress { done: stream.take_delivered(), oversized: 0 },
            Self::Datagrams(datagrams) => datagrams.take_progress(),
        }
    }

    /// Closes the connection in order.
    pub async fn close(self) {
        if let Self::Stream(stream) = self {
            stream.close().await;
        }
    }

    /// Closes the connection and discards what has not arrived, because that will be sent again.
    pub fn abort(self) {
        if let Self::Stream(stream) = self {
            stream.abort();
        }
    }
}

/// Checks that this node has the certificates and the key that an address needs.
///
/// # Errors
/// When one of them cannot be read or used.
pub async fn check_tls_files(address: &Address) -> Result<(), Failure> {
    let Address::Tls(_, tls) = address else { return Ok(()) };
    connector(tls).await.map(drop).map_err(|error| {
        Failure::new(FailureKind::InvalidArgument, format!("--log-opt: {error}"))
            .hint("the TLS files must be on the node that runs the container")
    })
}

/// Reads the files for each connection, so renewed certificates are picked up.
async fn connector(tls: &Tls) -> io::Result<TlsConnector> {
    let files = TlsFiles {
        authorities: tls.ca_certificate.as_ref().map(PathBuf::from),
        client: tls.client.as_ref().map(|(certificate, key)| (certificate.into(), key.into())),
        verify: !tls.skip_verify,
    };
    blocking(move || files.client_config().map(|config| TlsConnector::from(Arc::new(config)))).await
}

async fn connect_tls(target: &HostPort, tls: &Tls) -> io::Result<StreamSocket> {
    let name = ServerName::try_from(target.host.clone()).map_err(io::Error::other)?;
    let connector = connector(tls).await?;
    Ok(StreamSocket::Tls(Box::new(connector.connect(name, connect_tcp(target).await?).await?)))
}

async fn connect_tcp(target: &HostPort) -> io::Result<TcpStream> {
    let mut failure = no_address();
    for address in resolve(target).await? {
        match timeout(ADDRESS_TIMEOUT, TcpStream::connect(address)).await.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            // A port of the ephemeral range on which nothing listens can connect to itself.
            Ok(stream) if stream.local_addr()? == address => failure = io::ErrorKind::ConnectionRefused.into(),
            Ok(stream) => return stream.set_nodelay(true).map(|()| stream),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

async fn connect_udp(target: &HostPort, attempt: usize) -> io::Result<UdpSocket> {
    let address = resolve(target).await?.into_iter().cycle().nth(attempt % 64).ok_or_else(no_address)?;
    let socket = UdpSocket::bind(if address.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).await?;
    socket.connect(address).await?;
    Ok(socket)
}

fn connect_unix_datagram(path: &str) -> io::Result<DatagramSocket> {
    let socket = UnixDatagram::unbound()?;
    socket.connect(path)?;
    Ok(DatagramSocket::Unix(socket))
}

/// IPv4 addresses come first.
async fn resolve(target: &HostPort) -> io::Result<Vec<SocketAddr>> {
    let mut addresses: Vec<_> = lookup_host((target.host.as_str(), target.port)).await?.collect();
    addresses.sort_by_key(SocketAddr::is_ipv6);
    Ok(addresses)
}

fn no_address() -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, "the name has no address")
}
