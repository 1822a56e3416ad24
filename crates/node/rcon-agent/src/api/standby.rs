//! The service `Standby`.

use std::sync::{Arc, OnceLock};

use rcon_membership::members::Members;
use rcon_proto::v1::{self, standby_piece::Part};
use rcon_rpc::{
    Caller, caller, failure_to_status,
    tonic::{Request, Status, Streaming},
    v1::standby_server::StandbyHandler,
};
use rcon_types::{Failure, FailureKind, NodeId};

use super::wire::{Reply, confirmed_upload, missing_head, reply};
use crate::standby::{Leases, Receiver};

/// Receives snapshots from other nodes, and grants them leases. It answers once the agent has given it the parts.
#[derive(Clone, Default)]
pub struct StandbyService(Arc<OnceLock<(Receiver, Members, Arc<Leases>)>>);

impl StandbyService {
    pub(crate) fn fill(&self, receiver: Receiver, members: Members, leases: Arc<Leases>) {
        // There is one agent a process.
        let _ = self.0.set((receiver, members, leases));
    }

    async fn admit<T>(&self, request: &Request<T>) -> Result<(&Receiver, NodeId), Status> {
        let (receiver, members, _) = self.0.get().ok_or_else(starting)?;
        Ok((receiver, members.admit_without_quorum(request).await?.node_id))
    }
}

impl StandbyHandler for StandbyService {
    async fn list_snapshots(&self, request: Request<v1::ListStandbySnapshotsRequest>) -> Reply<v1::ListStandbySnapshotsResponse> {
        let (receiver, caller) = self.admit(&request).await?;
        reply(receiver.snapshots(request.get_ref().id, caller).map(|snapshots| v1::ListStandbySnapshotsResponse { snapshots }))
    }

    async fn receive_snapshot(&self, request: Request<Streaming<v1::StandbyPiece>>) -> Reply<v1::ReceiveSnapshotResponse> {
        let (receiver, caller) = self.admit(&request).await?;
        let mut pieces = request.into_inner();
        let Some(v1::StandbyPiece { part: Some(Part::Head(head)) }) = pieces.message().await? else {
            return Err(missing_head("the first message of a stream must name the snapshot"));
        };
        let data = |piece: v1::StandbyPiece| if let Some(Part::Data(data)) = piece.part { Some(data) } else { None };
        reply(receiver.receive(head, caller, confirmed_upload(pieces, data)).await.map(|()| v1::ReceiveSnapshotResponse {}))
    }

    async fn mirror_history(&self, request: Request<v1::MirrorHistoryRequest>) -> Reply<v1::MirrorHistoryResponse> {
        let (receiver, caller) = self.admit(&request).await?;
        reply(receiver.mirror(request.into_inner(), caller).await)
    }

    async fn renew_lease(&self, request: Request<v1::RenewLeaseRequest>) -> Reply<v1::RenewLeaseResponse> {
        let (_, members, leases) = self.0.get().ok_or_else(starting)?;
        let node = match caller(&request)? {
            // The usual check may wait for a manager that is down.
            Caller::Node(peer) if leases.knows(&peer) => peer.node_id,
            _ => members.admit_without_quorum(&request).await?.node_id,
        };
        reply(Ok(leases.answer(node, request.get_ref())))
    }
}

fn starting() -> Status {
    failure_to_status(Failure::new(FailureKind::Unavailable, "this node is starting"))
}
