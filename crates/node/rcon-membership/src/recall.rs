//! Managers call the nodes that they do not hear, and say where they are.
//!
//! A node learns of a manager's new address from another manager. Where there is no other, or all have moved while the node was away, it would
//! look for them at their old addresses for ever.

use std::sync::{Arc, OnceLock};

use rcon_proto::v1;
use rcon_rpc::{
    Address, Caller, caller, failure_to_status,
    tonic::{Request, Response, Status},
    v1::recall_server::RecallHandler,
};
use rcon_types::{Failure, FailureKind, Role};

use crate::membership::Membership;

/// The service `Recall`. It answers once the agent has given it the membership.
#[derive(Clone, Default)]
pub struct RecallService(Arc<OnceLock<Arc<Membership>>>);

impl RecallService {
    /// Gives it somebody to tell.
    pub fn fill(&self, membership: Arc<Membership>) {
        // There is one agent a process.
        let _ = self.0.set(membership);
    }
}

impl RecallHandler for RecallService {
    async fn recall(&self, request: Request<v1::RecallRequest>) -> Result<Response<v1::RecallResponse>, Status> {
        let refused = |kind, why: &str| failure_to_status(Failure::new(kind, why));
        let view = self.0.get().and_then(|membership| membership.view());
        let view = view.ok_or_else(|| refused(FailureKind::Unavailable, "this node is starting"))?;
        // No manager can be asked who is one. So it must be one that this node would call anyway, and has to prove that again when it is called.
        let is_known = |node| view.link.candidates().iter().any(|known| known.node == Some(node));
        let manager = match caller(&request)? {
            Caller::Node(peer)
                if peer.role == Role::Manager && peer.cluster_id == view.identity.own().cluster_id && is_known(peer.node_id) =>
            {
                peer.node_id
            }
            _ => return Err(refused(FailureKind::PermissionDenied, "only managers may send a node their addresses")),
        };
        let said = address(&request.get_ref().address).map_err(failure_to_status)?;
        // A manager behind 1:1 NAT may not know its new public address.
        let source = rcon_rpc::remote_address(&request).map(|source| source.ip().to_canonical()).filter(|ip| !ip.is_loopback());
        let seen = source.map(|ip| Address::from_ip(ip, said.port()));
        view.link.recalled_at(manager, std::iter::once(said).chain(seen).collect());
        if let Ok(lost) = rcon_types::NodeId::from_slice(&request.get_ref().lost_manager_id) {
            view.link.abandon(lost);
        }
        Ok(Response::new(v1::RecallResponse {}))
    }
}

fn address(text: &str) -> Result<Address, Failure> {
    text.parse::<Address>().map_err(|error| Failure::from_error(FailureKind::InvalidArgument, &error))
}
