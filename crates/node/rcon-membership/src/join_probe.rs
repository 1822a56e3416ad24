//! While a host joins, it answers on its control port, so that the managers can check that they reach it.
//!
//! It has no certificate of the cluster yet, so it serves TLS with one of a temporary root, and nothing behind that. The digest of the
//! root's key is the greeting in its request, which tells it from another host with the same private address.

use std::{
    future::pending,
    net::SocketAddr,
    sync::Arc,
    time::{Duration, SystemTime},
};

use rcon_identity::{CertificateAuthority, Identity, IdentityError, KeyDigest, Membership, NodeKey, RequestedKey, Subject};
use rcon_rpc::Routes;
use rcon_types::{ClusterId, Failure, FailureKind, NodeId, Role};
use tokio::net::TcpListener;

use super::settings::NodeSettings;

/// How far the temporary certificate's validity reaches each way, so that a wrong clock is not taken for an unreachable host.
const VALIDITY: Duration = Duration::from_secs(5 * 365 * 24 * 3600);

/// The temporary identity of a joining host.
pub struct Greeter {
    identity: Arc<Identity>,
    root: KeyDigest,
}

impl Greeter {
    /// `None` if the host was told to join through its own port, where an answer would only obscure the error.
    pub fn new(settings: &NodeSettings) -> Result<Option<Self>, IdentityError> {
        let is_own =
            |manager: SocketAddr| manager == settings.advertised || manager.ip().is_loopback() && manager.port() == settings.listen.port();
        if settings.managers.iter().filter_map(|manager| manager.parse().ok()).any(is_own) {
            return Ok(None);
        }
        let since = (SystemTime::now() - VALIDITY).max(SystemTime::UNIX_EPOCH + VALIDITY);
        let subject = Subject { node_id: NodeId::from_bytes([1; 16]), role: Role::Manager, cluster_id: ClusterId::from_bytes([1; 16]) };
        let (authority, key) = (CertificateAuthority::generate(subject.cluster_id, since)?, NodeKey::generate()?);
        let certificate = authority.issue(&RequestedKey::from_request(&key.certificate_request()?)?, subject, 2 * VALIDITY, since)?;
        let identity = Identity::new(Membership { key, certificate, roots: authority.roots()? })?;
        Ok(Some(Self { identity: Arc::new(identity), root: authority.root_key_digest() }))
    }

    /// What the managers recognise it by.
    pub fn greeting(&self) -> Vec<u8> {
        self.root.to_vec()
    }

    /// Runs `join`, and meanwhile answers TLS handshakes at `listen`.
    pub async fn answering<T>(self, listen: SocketAddr, join: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
        let listener = TcpListener::bind(listen).await;
        let listener = listener.map_err(|error| {
            Failure::from_error(FailureKind::FailedPrecondition, &error).during(format!("could not listen on {listen}"))
        })?;
        tokio::select! {
            joined = join => joined,
            Err(error) = Box::pin(rcon_rpc::serve(listener, self.identity, Routes::default(), pending())) => {
                Err(Failure::from_error(FailureKind::Internal, &error))
            }
        }
    }
}
