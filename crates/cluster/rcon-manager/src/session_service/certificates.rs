//! The key of a certificate goes only to an ingress node, and only while a route uses it. It is in no assignments, so it never reaches a
//! node's disk.

use rcon_proto::{certificates::KEYS_PER_REQUEST, secrets::SecretId, v1};
use rcon_state::State;
use rcon_types::{Failure, FailureKind, NodeId};

use crate::shared::Shared;

/// Asks a quorum unless this manager has the requested versions: it may be behind the one that assigned them.
pub(super) async fn get(
    shared: &Shared,
    node: NodeId,
    request: &v1::GetCertificatesRequest,
) -> Result<v1::GetCertificatesResponse, Failure> {
    if request.certificates.len() > KEYS_PER_REQUEST {
        return Err(Failure::new(FailureKind::InvalidArgument, format!("a request names at most {KEYS_PER_REQUEST} certificates")));
    }
    if let Ok(response) = for_node(&shared.replica.state(), node, request)
        && request.certificates.iter().all(|asked| response.keys.iter().any(|key| key.id == asked.id && key.version == asked.version))
    {
        return Ok(response);
    }
    for_node(&shared.replica.read().await?, node, request)
}

fn for_node(state: &State, node: NodeId, request: &v1::GetCertificatesRequest) -> Result<v1::GetCertificatesResponse, Failure> {
    let assigned = crate::ingress::assignment(state, node)
        .ok_or_else(|| Failure::new(FailureKind::PermissionDenied, "the calling node is not an ingress node, or there is no route"))?;
    let keys = request.certificates.iter().filter_map(|asked| {
        let current = assigned.certificates.iter().find(|current| current.id == asked.id)?;
        let pem = state.secret_data(SecretId::from_slice(&current.id).ok()?, current.version)?.data.clone();
        Some(v1::CertificateKey { id: current.id.clone(), version: current.version, pem })
    });
    Ok(v1::GetCertificatesResponse { keys: keys.collect() })
}
