//! The two helper processes for nodes without a direct path: `rcond peer-paths` chooses the path to each such peer, and `rcond peer-relay`
//! forwards packets for other nodes.
//!
//! Each runs only while the assignments ask for it. Both get the node's TLS credentials over their control sockets, and keep them in memory.

mod http_proxy;
mod locations;
mod paths;
mod published;
mod server;
mod shared_port;
mod tables;

use std::{path::Path, sync::Arc};

use rcon_identity::Credentials;
use rcon_types::Failure;
use tokio::sync::{Notify, watch};

pub use self::{locations::Locations, paths::PathsControl};
use self::{published::YieldedPort, shared_port::Followed};
use crate::helpers::{Helper, Supervisor};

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
    paths: Arc<Helper>,
    relay: Arc<Helper>,
    access: watch::Sender<Access>,
    yielded: YieldedPort,
    proxy_addresses: watch::Sender<Vec<std::net::SocketAddr>>,
    /// Notified when [`RelayHelpers::shared_port`] has another answer for the same assignments.
    pub(crate) shared_port_changed: Notify,
    followed: watch::Sender<Followed>,
    /// Where relays and peers are found.
    pub locations: watch::Sender<Locations>,
}

impl RelayHelpers {
    /// Nothing is started yet.
    #[must_use]
    pub fn new(data_dir: &Path, helpers: &Supervisor) -> Self {
        Self {
            paths: Arc::clone(&helpers.peer_paths),
            relay: Arc::clone(&helpers.peer_relay),
            access: watch::Sender::new(Access::Unknown),
            proxy_addresses: watch::Sender::default(),
            shared_port_changed: Notify::new(),
            followed: watch::Sender::default(),
            locations: watch::Sender::default(),
            yielded: YieldedPort::open(data_dir.join("agent/published-relay-port")),
        }
    }

    /// Whether the relay leaves its port to a container or service that published it first.
    #[must_use]
    pub(crate) fn has_yielded_its_port(&self) -> bool {
        self.yielded.get().is_some()
    }

    /// Passes new credentials, or their loss, on to the helpers.
    pub fn set_access(&self, access: Access) {
        self.access.send_if_modified(|known| std::mem::replace(known, access) != *known);
    }

    /// What `rcond peer-paths` reports; `None` if it does not run or answer.
    pub async fn paths_status(&self) -> Option<rcon_peer_paths::control::Status> {
        rcon_peer_paths::control::status(&mut self.paths.running().await?).await.ok()
    }

    /// What `rcond peer-relay` reports; `None` if it does not run or answer.
    pub async fn relay_status(&self) -> Option<rcon_peer_relay::control::Status> {
        rcon_peer_relay::control::status(&mut self.relay.running().await?).await.ok()
    }

    /// Why this node's relay does not serve; `None` if it does, or need not.
    pub async fn relay_failure(&self) -> Option<Failure> {
        let failure = self.relay.problem().borrow().clone();
        match failure {
            Some(failure) => Some(failure),
            None => self.relay_status().await?.error,
        }
    }
}
