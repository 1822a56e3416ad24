//! The service `NodeSession`: what a node and the managers say to each other.

mod certificates;
mod endpoints;
pub mod flush;
mod images;
mod logins;
mod needed_volumes;
mod secrets;
mod stream;
mod volumes;

use std::pin::Pin;

use rcon_proto::{convert, v1};
use rcon_rpc::{
    batches::{self, Batches},
    remote_address,
    tonic::{Request, Response, Status},
    v1::node_session_server::NodeSessionHandler,
};
use rcon_types::NodeId;
use tokio::sync::mpsc;
use tokio_stream::{Stream, StreamExt, wrappers::ReceiverStream};

use crate::{
    assignments,
    authorise::table,
    cluster_read,
    control_service::leave,
    limits::SESSION_QUEUE,
    reports::heard_everywhere,
    shared::{ManagerGate, Shared, refused, reply},
};

/// The service behind a gate.
#[derive(Clone)]
pub struct SessionService {
    gate: ManagerGate,
}

impl SessionService {
    /// The service behind a gate.
    #[must_use]
    pub const fn new(gate: ManagerGate) -> Self {
        Self { gate }
    }
}

impl NodeSessionHandler for SessionService {
    type SessionStream = Pin<Box<dyn Stream<Item = Result<v1::SessionDown, Status>> + Send>>;

    async fn session(&self, request: Request<rcon_rpc::tonic::Streaming<v1::SessionUp>>) -> Result<Response<Self::SessionStream>, Status> {
        let (sender, receiver) = mpsc::channel(SESSION_QUEUE);
        match self.gate.admit(&table::SESSION, &request).await {
            Ok(at) => {
                let node = at.caller.node().map_err(refused)?;
                let seen_at = remote_address(&request).map(|address| address.ip().to_canonical());
                rcon_spawn::task(stream::run(at.shared, stream::Visitor { node, seen_at }, request.into_inner(), sender));
            }
            // A node that was removed for good is told so in the protocol, not only by a status that could mean anything.
            Err(status) if self.gate.is_removed(&request) => {
                // The queue is new and holds both.
                for last in [Ok(removed()), Err(status)] {
                    let _ = sender.try_send(Box::new(last));
                }
            }
            Err(status) => return Err(status),
        }
        Ok(Response::new(Box::pin(ReceiverStream::new(receiver).map(|message| *message))))
    }

    async fn attach(&self, request: Request<v1::AttachRequest>) -> Result<Response<v1::AttachResponse>, Status> {
        let at = self.gate.admit(&table::ATTACH, &request).await?;
        let node = at.caller.node().map_err(refused)?;
        reply(endpoints::attach(&at.shared, node, request.into_inner()).await)
    }

    async fn detach(&self, request: Request<v1::DetachRequest>) -> Result<Response<v1::DetachResponse>, Status> {
        let at = self.gate.admit(&table::DETACH, &request).await?;
        let node = at.caller.node().map_err(refused)?;
        reply(endpoints::detach(&at.shared, node, &request.into_inner()).await)
    }

    async fn leave(&self, request: Request<v1::LeaveRequest>) -> Result<Response<v1::LeaveResponse>, Status> {
        let at = self.gate.admit(&table::LEAVE, &request).await?;
        let node = at.caller.node().map_err(refused)?;
        reply(leave(&at.shared, node, request.into_inner().force).await)
    }

    async fn find_network(&self, request: Request<v1::FindNetworkRequest>) -> Result<Response<v1::FindNetworkResponse>, Status> {
        let at = self.gate.admit(&table::FIND_NETWORK, &request).await?;
        reply(endpoints::find_network(&at.shared, &request.into_inner().network).await)
    }

    async fn find_overlaps(&self, request: Request<v1::FindOverlapsRequest>) -> Result<Response<v1::FindOverlapsResponse>, Status> {
        let at = self.gate.admit(&table::FIND_OVERLAPS, &request).await?;
        let state = at.shared.replica.state();
        reply(at.caller.node().map(|node| v1::FindOverlapsResponse { warnings: crate::overlaps::warnings(&state, node) }))
    }

    async fn get_registry_login(
        &self,
        request: Request<v1::GetRegistryLoginRequest>,
    ) -> Result<Response<v1::GetRegistryLoginResponse>, Status> {
        let at = self.gate.admit(&table::GET_REGISTRY_LOGIN, &request).await?;
        let node = at.caller.node().map_err(refused)?;
        reply(logins::for_task(&at.shared.replica.state(), node, &request.into_inner().task_id))
    }

    async fn get_secret(&self, request: Request<v1::GetSecretRequest>) -> Result<Response<v1::SecretData>, Status> {
        let at = self.gate.admit(&table::GET_SECRET, &request).await?;
        let node = at.caller.node().map_err(refused)?;
        reply(secrets::get(&at.shared, node, &request.into_inner()).await)
    }

    async fn get_certificates(
        &self,
        request: Request<v1::GetCertificatesRequest>,
    ) -> Result<Response<v1::GetCertificatesResponse>, Status> {
        let at = self.gate.admit(&table::GET_CERTIFICATES, &request).await?;
        let node = at.caller.node().map_err(refused)?;
        reply(certificates::get(&at.shared, node, &request.into_inner()).await)
    }

    async fn store_certificate(
        &self,
        request: Request<v1::StoreCertificateRequest>,
    ) -> Result<Response<v1::StoreCertificateResponse>, Status> {
        let at = self.gate.admit(&table::STORE_CERTIFICATE, &request).await?;
        let node = at.caller.node().map_err(refused)?;
        reply(certificates::store(&at.shared, node, &request.into_inner()).await)
    }

    type ReadClusterStream = Batches<v1::ReadClusterResponse>;

    async fn read_cluster(&self, request: Request<v1::ReadClusterRequest>) -> Result<Response<Self::ReadClusterStream>, Status> {
        let at = self.gate.admit(&table::READ_CLUSTER_AS_NODE, &request).await?;
        let node = at.caller.node().map_err(refused)?;
        batches::respond(cluster_read::read_as_node(&at.shared, node, request.into_inner()).await)
    }

    async fn report_volumes(&self, request: Request<v1::ReportVolumesRequest>) -> Result<Response<v1::ReportVolumesResponse>, Status> {
        let at = self.gate.admit(&table::REPORT_VOLUMES, &request).await?;
        let node = at.caller.node().map_err(refused)?;
        reply(volumes::report(&at.shared, node, request.into_inner()).await)
    }

    async fn sync_replicas(&self, request: Request<v1::SyncReplicasRequest>) -> Result<Response<v1::SyncReplicasResponse>, Status> {
        let at = self.gate.admit(&table::SYNC_REPLICAS, &request).await?;
        let node = at.caller.node().map_err(refused)?;
        reply(crate::replication::sync::sync(&at.shared, node, request.into_inner()).await)
    }

    async fn find_needed_volumes(
        &self,
        request: Request<v1::FindNeededVolumesRequest>,
    ) -> Result<Response<v1::FindNeededVolumesResponse>, Status> {
        let at = self.gate.admit(&table::FIND_NEEDED_VOLUMES, &request).await?;
        let node = at.caller.node().map_err(refused)?;
        reply(needed_volumes::find(&at.shared, node, request.into_inner()).await)
    }

    async fn find_needed_images(
        &self,
        request: Request<v1::FindNeededImagesRequest>,
    ) -> Result<Response<v1::FindNeededImagesResponse>, Status> {
        let at = self.gate.admit(&table::FIND_NEEDED_IMAGES, &request).await?;
        Ok(Response::new(images::find_needed(&at.shared, request.into_inner()).await))
    }

    type ListServiceImagesStream = Batches<v1::ListServiceImagesResponse>;

    async fn list_service_images(
        &self,
        request: Request<v1::ListServiceImagesRequest>,
    ) -> Result<Response<Self::ListServiceImagesStream>, Status> {
        let at = self.gate.admit(&table::LIST_SERVICE_IMAGES, &request).await?;
        batches::respond(Ok(images::pinned(&at.shared.replica.state())))
    }

    type StreamMembersStream = Batches<v1::ListMembersResponse>;

    async fn stream_members(&self, request: Request<v1::ListMembersRequest>) -> Result<Response<Self::StreamMembersStream>, Status> {
        let at = self.gate.admit(&table::STREAM_MEMBERS, &request).await?;
        batches::respond(Ok(members(&at.shared, request.get_ref()).await))
    }
}

async fn members(shared: &Shared, request: &v1::ListMembersRequest) -> v1::ListMembersResponse {
    let is_wanted = |node: &&v1::Node| !request.only_not_ready || node.state() != v1::NodeState::Ready;
    let mut members: Vec<v1::Peer> =
        shared.replica.state().nodes().map(|(_, node)| node).filter(is_wanted).map(assignments::member).collect();
    if members.is_empty() {
        return v1::ListMembersResponse::default();
    }
    let heard = heard_everywhere(shared).await;
    for member in &mut members {
        let translated = NodeId::from_slice(&member.node_id).ok().and_then(|id| heard.get(&id)?.translated);
        member.translated_address = translated.map(convert::ip_bytes).unwrap_or_default();
        let heard = NodeId::from_slice(&member.node_id).ok().and_then(|id| heard.get(&id));
        let punctual = heard.filter(|heard| u128::from(heard.silent_ms) < 3 * heard.interval.duration().as_millis());
        member.applied_revision = punctual.map_or(0, |heard| heard.applied_revision);
    }
    v1::ListMembersResponse { members }
}

const _: () = assert!(SESSION_QUEUE >= 2, "a removed node is sent two messages at once");

/// What a removed node is told.
fn removed() -> v1::SessionDown {
    let removed = v1::Removed { message: "this node was removed from the cluster".to_owned() };
    v1::SessionDown { down: Some(v1::session_down::Down::Removed(removed)) }
}
