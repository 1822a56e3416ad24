//! The gRPC service `Services`. Thin: each call is authorised by the table and handed on. All reads are linearizable.

pub(crate) mod changes;
pub(crate) mod cluster_ports;
pub(crate) mod enforcement;
mod policy_warnings;
mod preview;
pub(crate) mod routes;
pub(crate) mod rules;
pub(crate) mod spec;
pub(crate) mod tasks;
pub(crate) mod views;
pub(crate) mod volumes;

use rcon_proto::v1;
use rcon_rpc::{
    batches::{self, Batches},
    tonic::{Request, Response, Status},
    v1::services_server::ServicesHandler,
};

pub use self::preview::Preview;
use crate::{
    authorise::table,
    certificates::views::Views,
    reachability::Reachability,
    reports::heard_everywhere,
    shared::{ManagerGate, refused, reply},
};

/// Answers while a manager is behind the gate.
#[derive(Clone)]
pub struct ServicesApi {
    pub gate: ManagerGate,
}

impl ServicesHandler for ServicesApi {
    async fn create(&self, request: Request<v1::CreateServiceRequest>) -> Result<Response<v1::ServiceView>, Status> {
        let at = self.gate.admit(&table::CREATE_SERVICE, &request).await?;
        reply(changes::create(&at.shared, request.into_inner()).await)
    }

    async fn update(&self, request: Request<v1::UpdateServiceRequest>) -> Result<Response<v1::ServiceView>, Status> {
        let at = self.gate.admit(&table::UPDATE_SERVICE, &request).await?;
        reply(changes::update(&at.shared, request.into_inner()).await)
    }

    async fn rollback(&self, request: Request<v1::ServiceChangeRequest>) -> Result<Response<v1::ServiceView>, Status> {
        let at = self.gate.admit(&table::ROLL_BACK_SERVICE, &request).await?;
        reply(changes::roll_back(&at.shared, request.into_inner()).await)
    }

    async fn rebalance(&self, request: Request<v1::ServiceReference>) -> Result<Response<v1::ServiceView>, Status> {
        let at = self.gate.admit(&table::REBALANCE_SERVICE, &request).await?;
        reply(changes::rebalance(&at.shared, &request.into_inner().service).await)
    }

    async fn remove(&self, request: Request<v1::ServiceChangeRequest>) -> Result<Response<v1::RemoveServiceResponse>, Status> {
        let at = self.gate.admit(&table::REMOVE_SERVICE, &request).await?;
        reply(changes::remove(&at.shared, request.into_inner()).await)
    }

    type AwaitVerdictStream = crate::verdicts::Updates;

    async fn await_verdict(&self, request: Request<v1::AwaitRequest>) -> Result<Response<Self::AwaitVerdictStream>, Status> {
        let at = self.gate.admit(&table::AWAIT_VERDICT, &request).await?;
        Ok(Response::new(crate::verdicts::stream(at.shared, request.into_inner())))
    }

    async fn inspect(&self, request: Request<v1::ServiceReference>) -> Result<Response<v1::ServiceView>, Status> {
        let at = self.gate.admit(&table::INSPECT_SERVICE, &request).await?;
        reply(views::inspect(&at.shared, &request.into_inner().service).await)
    }

    async fn await_policy(&self, request: Request<v1::AwaitPolicyRequest>) -> Result<Response<v1::AwaitPolicyResponse>, Status> {
        let at = self.gate.admit(&table::AWAIT_POLICY, &request).await?;
        reply(enforcement::wait(&at.shared, &request.into_inner().services).await)
    }

    async fn predict_paths(&self, request: Request<v1::CheckPathsRequest>) -> Result<Response<v1::PathPrediction>, Status> {
        let at = self.gate.admit(&table::PREDICT_PATHS, &request).await?;
        let (state, heard) = (at.shared.replica.read().await.map_err(refused)?, heard_everywhere(&at.shared).await);
        let services = request.into_inner().services;
        let predict = move || Reachability::new(&state, &heard).predict(&services);
        reply(views::off_runtime(predict).await.flatten())
    }

    type ListStream = Batches<v1::ListServicesResponse>;

    async fn list(&self, request: Request<v1::ListServicesRequest>) -> Result<Response<Self::ListStream>, Status> {
        let at = self.gate.admit(&table::LIST_SERVICES, &request).await?;
        batches::respond(views::list(&at.shared, &request.into_inner()).await)
    }

    type ListTasksStream = Batches<v1::ListTasksResponse>;

    async fn list_tasks(&self, request: Request<v1::ListTasksRequest>) -> Result<Response<Self::ListTasksStream>, Status> {
        let at = self.gate.admit(&table::LIST_TASKS, &request).await?;
        batches::respond(tasks::list(&at.shared, &request.into_inner()).await)
    }

    type ListRoutesStream = Batches<v1::ListRoutesResponse>;

    async fn list_routes(&self, request: Request<v1::ListRoutesRequest>) -> Result<Response<Self::ListRoutesStream>, Status> {
        let at = self.gate.admit(&table::LIST_ROUTES, &request).await?;
        let state = at.shared.replica.read().await.map_err(refused)?;
        let mut listed =
            views::off_runtime(move || v1::ListRoutesResponse { routes: Views::of(&state, rcon_clock::now_ms()).routes() }).await;
        if let Ok(listed) = &mut listed {
            at.shared.dns_records.check(&mut listed.routes).await;
        }
        batches::respond(listed)
    }

    type ListVolumesStream = Batches<v1::ListVolumesResponse>;

    async fn list_volumes(&self, request: Request<v1::ListRecordedVolumesRequest>) -> Result<Response<Self::ListVolumesStream>, Status> {
        let at = self.gate.admit(&table::LIST_VOLUMES, &request).await?;
        batches::respond(volumes::list(&at.shared, &request.into_inner().name).await)
    }

    async fn adopt_volume(&self, request: Request<v1::AdoptVolumeRequest>) -> Result<Response<v1::VolumeChange>, Status> {
        let at = self.gate.admit(&table::ADOPT_VOLUME, &request).await?;
        reply(volumes::adopt(&at.shared, &request.into_inner()).await)
    }

    async fn replicate_volume(&self, request: Request<v1::ReplicateVolumeRequest>) -> Result<Response<v1::ReplicationChange>, Status> {
        let at = self.gate.admit(&table::REPLICATE_VOLUME, &request).await?;
        reply(crate::replication::commands::replicate(&at.shared, &request.into_inner()).await)
    }

    async fn promote_volume(&self, request: Request<v1::PromoteVolumeRequest>) -> Result<Response<v1::ReplicationChange>, Status> {
        let at = self.gate.admit(&table::PROMOTE_VOLUME, &request).await?;
        reply(crate::replication::commands::promote(&at.shared, &request.into_inner()).await)
    }

    async fn promote_node_volumes(&self, request: Request<v1::PromoteNodeVolumesRequest>) -> Result<Response<v1::NodePromotion>, Status> {
        let at = self.gate.admit(&table::PROMOTE_NODE_VOLUMES, &request).await?;
        reply(crate::replication::node_promotion::promote(&at.shared, &request.into_inner()).await)
    }

    async fn change_snapshots(&self, request: Request<v1::VolumeSnapshotsRequest>) -> Result<Response<v1::VolumeSnapshots>, Status> {
        let at = self.gate.admit(&table::CHANGE_SNAPSHOTS, &request).await?;
        reply(crate::replication::change_snapshots(&at.shared, &request.into_inner()).await)
    }

    async fn roll_back_volume(&self, request: Request<v1::RollBackVolumeRequest>) -> Result<Response<v1::VolumeRollback>, Status> {
        let at = self.gate.admit(&table::ROLL_BACK_VOLUME, &request).await?;
        reply(crate::replication::roll_back(&at.shared, &request.into_inner()).await)
    }

    async fn forget_volume(&self, request: Request<v1::ForgetVolumeRequest>) -> Result<Response<v1::VolumeChange>, Status> {
        let at = self.gate.admit(&table::FORGET_VOLUME, &request).await?;
        reply(volumes::forget(&at.shared, &request.into_inner()).await)
    }

    async fn begin_volume_move(&self, request: Request<v1::BeginVolumeMoveRequest>) -> Result<Response<v1::VolumeMove>, Status> {
        let at = self.gate.admit(&table::BEGIN_VOLUME_MOVE, &request).await?;
        reply(volumes::begin_move(&at.shared, request.into_inner()).await)
    }

    async fn end_volume_move(&self, request: Request<v1::EndVolumeMoveRequest>) -> Result<Response<v1::VolumeChange>, Status> {
        let at = self.gate.admit(&table::END_VOLUME_MOVE, &request).await?;
        reply(volumes::end_move(&at.shared, request.into_inner()).await)
    }
}
