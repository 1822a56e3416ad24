//! A host whose data directory is a copy of a running node's, as on a cloned virtual machine.
//!
//! Two hosts with one identity would displace each other's session, tunnel and Raft log. The one that finds the other running stays outside
//! the cluster, and records that on disk so that it does not take over when the other restarts.

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
};

use rcon_identity::Identity;
use rcon_proto::v1;
use rcon_rpc::{Address, v1::certificate_authority_client::CertificateAuthorityClient};
use rcon_session::file::{self, Durability};
use rcon_types::{Failure, FailureKind};
use tokio::{net::TcpStream, sync::watch, time::timeout};
use tracing::warn;

use crate::limits;

/// Whether a host answers at `address` with this node's own certificate. This host must not be serving there itself.
pub async fn answers_as_this_node(identity: &Arc<Identity>, address: SocketAddr) -> bool {
    // Usually nobody is there, and a node that has merely moved should not wait long.
    if !matches!(timeout(limits::DUPLICATE_CONNECT, TcpStream::connect(address)).await, Ok(Ok(_))) {
        return false;
    }
    let Ok(channel) = rcon_rpc::connect(&Address::from_ip(address.ip(), address.port()), identity, Some(identity.node_id())) else {
        return false;
    };
    // Any answer of the service proves the handshake, a refusal too. Errors of the connection have no details.
    let answer =
        timeout(rcon_session::limits::MANAGER_CALL, CertificateAuthorityClient::new(channel).standing(v1::StandingRequest {})).await;
    answer.is_ok_and(|answer| answer.map_or_else(|status| !status.details().is_empty(), |_| true))
}

/// Whether a manager has refused the session because another host runs as this node.
pub fn is_refused_as_duplicate(refusal: Option<&Failure>) -> bool {
    refusal.is_some_and(|failure| failure.kind == FailureKind::AlreadyExists)
}

/// Returns when managers have said so twice in a row. Once may be a late heartbeat from this host's previous address.
pub async fn confirmed_by_managers(mut refusals: watch::Receiver<Option<Failure>>) {
    let mut count = 0;
    while count < 2 {
        if refusals.changed().await.is_err() {
            return std::future::pending().await;
        }
        count = if is_refused_as_duplicate(refusals.borrow_and_update().as_ref()) { count + 1 } else { 0 };
    }
}

/// Records that this host is a copy.
pub fn mark(data_dir: &Path) {
    if let Err(error) = file::replace(&marker(data_dir), &[], Durability::Synced) {
        warn!(%error, "could not record that this host is a copy of another node");
    }
}

/// Whether that was recorded.
pub fn is_marked(data_dir: &Path) -> bool {
    fs::symlink_metadata(marker(data_dir)).is_ok()
}

/// Forgets it, together with the identity.
pub fn unmark(data_dir: &Path) -> std::io::Result<()> {
    file::forget(&marker(data_dir))
}

/// What the user of such a host is told.
pub fn failure(data_dir: &Path) -> Failure {
    Failure::new(FailureKind::FailedPrecondition, "another host runs as the same node: this host's data directory is a copy").hint(format!(
        "run `rconctl swarm leave` here, which does not affect the other host, and join again. If this host is to replace the other one, \
         turn that off for good, delete `{}` and restart rcond",
        marker(data_dir).display()
    ))
}

fn marker(data_dir: &Path) -> PathBuf {
    data_dir.join("agent/duplicate")
}
