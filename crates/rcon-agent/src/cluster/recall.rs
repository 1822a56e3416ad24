//! Managers call the nodes that they do not hear, and say where they are.
//!
//! A node learns of a manager's new address from another manager. Where there is no other, or all have moved while the node was away, it would
//! look for them at their old addresses for ever.

use std::sync::{Arc, OnceLock};

use futures::{StreamExt, stream};
use rcon_identity::Identity;
use rcon_proto::v1;
use rcon_rpc::{
    Address, Caller, caller, failure_to_status, status_to_failure,
    tonic::{self, Request, Response, Status},
    v1::{recall_client::RecallClient, recall_server::Recall},
};
use rcon_types::{Failure, FailureKind, Role};
use tokio::time::sleep;
use tracing::debug;

use crate::{
    cluster::{
        members::{Member, Members},
        membership::Membership,
    },
    limits,
    session::ledger::Ledger,
};

/// Nodes that are called at the same time.
const AT_ONCE: usize = 32;

/// The service `Recall`. It answers once the agent has given it the membership.
#[derive(Clone, Default)]
pub struct RecallService(Arc<OnceLock<Arc<Membership>>>);

impl RecallService {
    /// Gives it somebody to tell.
    pub(crate) fn fill(&self, membership: Arc<Membership>) {
        // There is one agent a process.
        let _ = self.0.set(membership);
    }
}

#[tonic::async_trait]
impl Recall for RecallService {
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
            _ => return Err(refused(FailureKind::PermissionDenied, "only its managers tell a node where they are")),
        };
        view.link.recalled(manager, &address(&request.get_ref().address).map_err(failure_to_status)?);
        Ok(Response::new(v1::RecallResponse {}))
    }
}

/// Calls whoever is missing while this host is a manager, for ever.
pub async fn call_missing(members: Members, ledger: Arc<Ledger>) {
    loop {
        sleep(limits::RECALL).await;
        let (Some(own), set) = (members.own(), ledger.current()) else { continue };
        let Some(here) = set.managers.iter().find(|manager| manager.node_id[..] == own.node_id().to_bytes()[..]) else { continue };
        let missing: Vec<Member> =
            members.all().await.iter().filter(|member| !member.is_ready && member.id != own.node_id()).cloned().collect();
        let own = &own;
        let tell = |member: Member| async move {
            if let Err(failure) = call(own, &member, &here.address).await {
                debug!(node = member.hostname, failure = failure.message, "could not call a node that is missing");
            }
        };
        stream::iter(missing).for_each_concurrent(AT_ONCE, tell).await;
    }
}

async fn call(own: &Arc<Identity>, member: &Member, here: &str) -> Result<(), Failure> {
    let channel = rcon_rpc::connect(&address(&member.address)?, own, Some(member.id))?;
    RecallClient::new(channel).recall(v1::RecallRequest { address: here.to_owned() }).await.map(drop).map_err(status_to_failure)
}

fn address(text: &str) -> Result<Address, Failure> {
    text.parse::<Address>().map_err(|error| Failure::from_error(FailureKind::InvalidArgument, &error))
}
