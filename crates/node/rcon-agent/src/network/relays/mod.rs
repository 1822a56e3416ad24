//! The two helper processes for nodes without a direct path: `rcond peer-paths` chooses the path to each such peer, and `rcond peer-relay`
//! forwards packets for other nodes.
//!
//! Each runs only while the assignments ask for it. Both get the node's TLS credentials over their control sockets, and keep them in memory.

mod paths;
mod published;
mod server;
mod tables;

use std::{
    path::Path,
    sync::{Mutex, PoisonError},
};

use rcon_identity::Credentials;
use rcon_types::Failure;
use tokio::{net::UnixStream, sync::watch};

pub use self::paths::PathsControl;
use self::published::YieldedPort;
use crate::network::helpers::{Helper, socket_helper};

/// Whether this node may use relays, and serve as one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Access {
    /// The daemon has no credentials: it is starting, locked, or in no cluster. Running helpers keep those that they have.
    Unknown,
    /// It is a member.
    Member(Credentials),
    /// The cluster has removed it.
    Removed,
}

/// The two helper processes of this host.
pub struct RelayHelpers {
    paths: Helper,
    relay: Helper,
    access: watch::Sender<Access>,
    /// Why the relay could not be started or configured.
    relay_failure: Mutex<Option<Failure>>,
    yielded: YieldedPort,
}

impl RelayHelpers {
    /// The helpers with their sockets in `run_dir`; nothing is started yet.
    #[must_use]
    pub fn new(data_dir: &Path, run_dir: &Path) -> Self {
        Self {
            paths: socket_helper("peer-paths", run_dir),
            relay: socket_helper("peer-relay", run_dir),
            access: watch::Sender::new(Access::Unknown),
            relay_failure: Mutex::new(None),
            yielded: YieldedPort::open(data_dir.join("agent/published-relay-port")),
        }
    }

    /// Whether the relay leaves its port to a container or service that published it first.
    #[must_use]
    pub fn has_yielded_its_port(&self) -> bool {
        self.yielded.get().is_some()
    }

    /// Passes new credentials, or their loss, on to the helpers.
    pub fn set_access(&self, access: Access) {
        self.access.send_if_modified(|known| std::mem::replace(known, access) != *known);
    }

    /// What `rcond peer-paths` reports; `None` if it does not run or answer.
    pub async fn paths_status(&self) -> Option<rcon_peer_paths::control::Status> {
        rcon_peer_paths::control::status(&mut UnixStream::connect(self.paths.socket()).await.ok()?).await.ok()
    }

    /// What `rcond peer-relay` reports; `None` if it does not run or answer.
    pub async fn relay_status(&self) -> Option<rcon_peer_relay::control::Status> {
        rcon_peer_relay::control::status(&mut UnixStream::connect(self.relay.socket()).await.ok()?).await.ok()
    }

    /// Why this node's relay does not serve; `None` if it does, or need not.
    pub async fn relay_failure(&self) -> Option<Failure> {
        let failure = self.relay_failure.lock().unwrap_or_else(PoisonError::into_inner).clone();
        match failure {
            Some(failure) => Some(failure),
            None => self.relay_status().await?.error,
        }
    }
}
