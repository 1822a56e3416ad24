//! The service `NodeVolumes`: what this node has, for the managers of its cluster.

use std::sync::{Arc, OnceLock};

use rcon_membership::members::Members;
use rcon_peers::volumes::PRIVILEGE;
use rcon_proto::v1;
use rcon_rpc::{
    failure_to_status,
    tonic::{Request, Response, Status, Streaming},
    v1::{node_volumes_server::NodeVolumesHandler, volumes_server::Volumes},
};
use rcon_session::ledger::Ledger;
use rcon_types::{Failure, FailureKind};

use super::{standby::StandbyService, volumes::VolumesService, wire::reply};

/// This node's volumes for managers. It answers once the agent has given it the parts.
#[derive(Clone, Default)]
pub struct NodeVolumesService {
    parts: Arc<OnceLock<Parts>>,
    /// On the local socket, whose callers may use all volumes of this host anyway.
    is_local: bool,
    standby: StandbyService,
}

struct Parts {
    volumes: VolumesService,
    members: Members,
    ledger: Arc<Ledger>,
}

impl NodeVolumesService {
    /// Gives it something to tell.
    pub fn fill(&self, volumes: rcon_operations::Volumes, members: Members, ledger: Arc<Ledger>) {
        let volumes = volumes.ignoring_finished_tasks(ledger.clone());
        // There is one agent a process.
        let _ = self.parts.set(Parts { volumes: VolumesService(volumes), members, ledger });
    }

    /// The service that receives the snapshots of other nodes' volumes.
    #[must_use]
    pub fn standby(&self) -> StandbyService {
        self.standby.clone()
    }

    /// The same service for the local socket.
    pub(super) fn on_local_socket(&self) -> Self {
        Self { is_local: true, ..self.clone() }
    }

    /// The volumes, for a caller who is a manager by its certificate and by what the cluster says.
    async fn admit<T>(&self, request: &Request<T>) -> Result<&VolumesService, Status> {
        let refused = |kind, why: &str| failure_to_status(Failure::new(kind, why));
        let parts = self.parts.get().ok_or_else(|| refused(FailureKind::Unavailable, "this node is starting"))?;
        if !self.is_local {
            parts.members.admit_manager(request, &parts.ledger, PRIVILEGE).await?;
        }
        Ok(&parts.volumes)
    }
}

impl NodeVolumesHandler for NodeVolumesService {
    async fn report_inventory(
        &self,
        request: Request<v1::ReportInventoryRequest>,
    ) -> Result<Response<v1::ReportInventoryResponse>, Status> {
        reply(self.admit(&request).await?.0.report_inventory().await.map(|()| v1::ReportInventoryResponse {}))
    }

    async fn create(&self, request: Request<v1::CreateVolumeRequest>) -> Result<Response<v1::VolumeView>, Status> {
        self.admit(&request).await?.create(request).await
    }

    type StreamListStream = <VolumesService as Volumes>::StreamListStream;

    async fn stream_list(&self, request: Request<v1::ListVolumesRequest>) -> Result<Response<Self::StreamListStream>, Status> {
        let volumes = self.admit(&request).await?;
        volumes.stream_list(Request::new(v1::ListVolumesRequest { cluster: false, ..request.into_inner() })).await
    }

    type ExportStream = <VolumesService as Volumes>::ExportStream;

    async fn export(&self, request: Request<v1::ExportVolumeRequest>) -> Result<Response<Self::ExportStream>, Status> {
        self.admit(&request).await?.export(request).await
    }

    async fn import(&self, request: Request<Streaming<v1::ImportVolumeRequest>>) -> Result<Response<v1::VolumeView>, Status> {
        self.admit(&request).await?.import(request).await
    }

    async fn remove(&self, request: Request<v1::RemoveVolumeRequest>) -> Result<Response<v1::RemoveVolumeResponse>, Status> {
        self.admit(&request).await?.remove(request).await
    }

    async fn release(&self, request: Request<v1::VolumeReference>) -> Result<Response<v1::ReleaseVolumeResponse>, Status> {
        reply(self.admit(&request).await?.0.release(&request.get_ref().volume).await.map(|()| v1::ReleaseVolumeResponse {}))
    }
}
