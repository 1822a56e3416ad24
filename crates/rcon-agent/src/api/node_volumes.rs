//! The service `NodeVolumes`: what this node has, for the managers of its cluster.

use std::sync::{Arc, OnceLock};

use rcon_proto::v1;
use rcon_rpc::{
    failure_to_status,
    tonic::{self, Request, Response, Status, Streaming},
    v1::{node_volumes_server::NodeVolumes, volumes_server::Volumes},
};
use rcon_types::{Failure, FailureKind, Role};

use super::volumes::VolumesService;
use crate::{cluster::members::Members, session::ledger::Ledger};

/// This node's volumes for managers. It answers once the agent has given it the parts.
#[derive(Clone, Default)]
pub struct NodeVolumesService(Arc<OnceLock<Parts>>);

struct Parts {
    volumes: VolumesService,
    members: Members,
    ledger: Arc<Ledger>,
}

impl NodeVolumesService {
    /// Gives it something to tell.
    pub fn fill(&self, volumes: VolumesService, members: Members, ledger: Arc<Ledger>) {
        // There is one agent a process.
        let _ = self.0.set(Parts { volumes, members, ledger });
    }

    /// The volumes, for a caller who is a manager by its certificate and by what the cluster says.
    async fn admit<T>(&self, request: &Request<T>) -> Result<&VolumesService, Status> {
        let refused = |kind, why: &str| failure_to_status(Failure::new(kind, why));
        let parts = self.0.get().ok_or_else(|| refused(FailureKind::Unavailable, "this node is starting"))?;
        let peer = parts.members.admit(request).await?;
        let managers = &parts.ledger.current().managers;
        if peer.role != Role::Manager || !managers.iter().any(|manager| manager.node_id[..] == peer.node_id.to_bytes()[..]) {
            return Err(refused(FailureKind::PermissionDenied, "only managers see and move the volumes of other nodes"));
        }
        Ok(&parts.volumes)
    }
}

#[tonic::async_trait]
impl NodeVolumes for NodeVolumesService {
    async fn list(&self, request: Request<v1::ListVolumesRequest>) -> Result<Response<v1::ListVolumesResponse>, Status> {
        let volumes = self.admit(&request).await?;
        let filters = request.into_inner().filters;
        volumes.list(Request::new(v1::ListVolumesRequest { filters, cluster: false })).await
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
}
