//! The dependencies of a membership.

use std::{path::PathBuf, sync::Arc};

use rcon_identity::IdentityStore;
use rcon_net::HostNet;
use rcon_networking::networking::Networking;
use rcon_session::{ledger::Ledger, reports::Statuses, withdrawals::Withdrawals};
use rcon_types::Revision;
use tokio::sync::watch;

use crate::{cluster_side::ClusterSide, host::Attributes};

/// What a membership is made with.
pub struct Parts {
    /// The version of `rcond`, with its commit.
    pub version: &'static str,
    /// Where identity and settings are kept.
    pub data_dir: PathBuf,
    /// The node's keys and certificate.
    pub store: Arc<IdentityStore>,
    /// The node's assignments.
    pub ledger: Arc<Ledger>,
    /// The containers' networks, told of the way to the managers.
    pub networking: Arc<Networking>,
    /// What serves other nodes.
    pub side: Arc<dyn ClusterSide>,
    /// The revision that the kernel follows.
    pub applied: watch::Receiver<Revision>,
    /// Knows the host's interfaces.
    pub net: HostNet,
    /// The host's labels and generic resources.
    pub attributes: Attributes,
    /// The statuses of this node's tasks.
    pub statuses: watch::Receiver<Statuses>,
    /// Takes this node's tasks out of service.
    pub withdrawals: Withdrawals,
}
