//! Reads and sets the endpoints of either WireGuard backend. The connection is opened when it is needed, and again after any error.

use std::{
    collections::HashMap,
    net::{Ipv4Addr, SocketAddr},
};

use rcon_net::{WireguardDevice, WireguardPeer, tunnel_client};
use rcon_packet::control::{Endpoint, PeerStatus, PublicKey};
use rcon_types::{Failure, FailureKind};
use serde::{Deserialize, Serialize};
use tokio::net::UnixStream;

use crate::control::Backend;

/// What WireGuard knows of one peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Reading {
    pub(crate) public_key: PublicKey,
    pub(crate) endpoint: Option<SocketAddr>,
    pub(crate) rx_bytes: u64,
    pub(crate) tx_bytes: u64,
}

/// The readings of all peers, by VTEP address: during a key rotation WireGuard may know a peer by another key than this process.
pub(crate) type Readings = HashMap<Ipv4Addr, Reading>;

/// A backend with the connection to it.
#[derive(Debug)]
pub(crate) struct Wireguard {
    backend: Backend,
    connection: Option<Connection>,
}

#[derive(Debug)]
enum Connection {
    Tunnel(UnixStream),
    Kernel(WireguardDevice),
}

impl Wireguard {
    pub(crate) const fn new(backend: Backend) -> Self {
        Self { backend, connection: None }
    }

    pub(crate) async fn read(&mut self) -> Result<Readings, Failure> {
        let mut connection = self.connect().await?;
        let readings = match &mut connection {
            Connection::Tunnel(stream) => {
                let peers = tunnel_client::status(stream).await.map_err(|error| error.failure())?.peers.into_iter();
                let reading = |peer: PeerStatus| {
                    let PeerStatus { vtep, public_key, endpoint, rx_bytes, tx_bytes, .. } = peer;
                    (vtep, Reading { public_key, endpoint, rx_bytes, tx_bytes })
                };
                peers.map(reading).collect()
            }
            Connection::Kernel(device) => {
                let peers = device.peers().map_err(|error| unavailable(&error))?.into_iter();
                let reading = |peer: WireguardPeer| {
                    let WireguardPeer { vtep, public_key, endpoint, rx_bytes, tx_bytes, .. } = peer;
                    Some((vtep?, Reading { public_key: PublicKey(public_key), endpoint, rx_bytes, tx_bytes }))
                };
                peers.filter_map(reading).collect()
            }
        };
        self.connection = Some(connection);
        Ok(readings)
    }

    pub(crate) async fn set(&mut self, endpoints: Vec<Endpoint>) -> Result<(), Failure> {
        let mut connection = self.connect().await?;
        match &mut connection {
            Connection::Tunnel(stream) => tunnel_client::set_endpoints(stream, endpoints).await.map_err(|error| error.failure())?,
            Connection::Kernel(device) => device.set_endpoints(&endpoints).map_err(|error| unavailable(&error))?,
        }
        self.connection = Some(connection);
        Ok(())
    }

    async fn connect(&mut self) -> Result<Connection, Failure> {
        let connection = match (self.connection.take(), &self.backend) {
            (Some(connection), _) => Ok(connection),
            (None, Backend::Userspace { socket }) => UnixStream::connect(socket).await.map(Connection::Tunnel),
            (None, Backend::Kernel { namespace }) => WireguardDevice::open(namespace).map(Connection::Kernel),
        };
        connection.map_err(|error| unavailable(&error))
    }
}

pub(crate) fn unavailable(error: &std::io::Error) -> Failure {
    Failure::from_error(FailureKind::Unavailable, error)
}
