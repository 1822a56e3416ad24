//! The gRPC service `Stacks`: deploys, rollbacks and removals, each of which changes the services in one transaction.
//!
//! [`deploy`], [`rollback`] and [`remove`] plan in pure code; [`release`] waits, prepares and commits.

mod call;
mod deploy;
mod directory_volumes;
mod files;
mod jobs;
mod networks;
mod plan;
mod relative_binds;
mod release;
mod remove;
mod rollback;
mod secrets;
mod staying;
#[cfg(test)]
mod tests;

use rcon_proto::v1;
use rcon_rpc::{
    batches::{self, Batches},
    tonic::{Request, Response, Status, Streaming},
    v1::stacks_server::StacksHandler,
};

pub(crate) use self::release::fail;
use crate::{
    authorise::table,
    shared::{ManagerGate, refused, reply},
};

/// Answers while a manager is behind the gate.
#[derive(Clone)]
pub struct StacksApi {
    pub gate: ManagerGate,
}

impl StacksHandler for StacksApi {
    async fn begin(&self, request: Request<v1::BeginDeployRequest>) -> Result<Response<v1::BeginDeployResponse>, Status> {
        let at = self.gate.admit(&table::BEGIN_DEPLOY, &request).await?;
        reply(release::take_ticket(&at.shared).await.map(|ticket| v1::BeginDeployResponse { ticket }))
    }

    type DeployStream = Batches<v1::DeployUpdate>;

    async fn deploy(&self, request: Request<Streaming<v1::DeployRequest>>) -> Result<Response<Self::DeployStream>, Status> {
        let at = self.gate.admit(&table::DEPLOY_STACK, &request).await?;
        Ok(call::respond(at.shared, |call| rcon_spawn::boxed(release::deploy(call, request.into_inner()))))
    }

    type RollbackStream = Batches<v1::DeployUpdate>;

    async fn rollback(&self, request: Request<v1::RollbackRequest>) -> Result<Response<Self::RollbackStream>, Status> {
        let at = self.gate.admit(&table::ROLL_BACK_STACK, &request).await?;
        Ok(call::respond(at.shared, |call| rcon_spawn::boxed(release::roll_back(call, request.into_inner()))))
    }

    type RemoveStream = Batches<v1::DeployUpdate>;

    async fn remove(&self, request: Request<v1::RemoveStacksRequest>) -> Result<Response<Self::RemoveStream>, Status> {
        let at = self.gate.admit(&table::REMOVE_STACKS, &request).await?;
        Ok(call::respond(at.shared, |call| rcon_spawn::boxed(remove::run(call, request.into_inner()))))
    }

    type HistoryStream = Batches<v1::StackHistoryResponse>;

    async fn history(&self, request: Request<v1::StackHistoryRequest>) -> Result<Response<Self::HistoryStream>, Status> {
        let at = self.gate.admit(&table::STACK_HISTORY, &request).await?;
        at.shared.replica.require_migrated().await.map_err(refused)?;
        let state = at.shared.replica.read().await.map_err(refused)?;
        let releases = state.stack(&request.get_ref().stack).into_iter().flat_map(|stack| &stack.releases);
        let releases = releases.map(|release| v1::Release { services: Vec::new(), variables: None, ..release.clone() }).collect();
        batches::respond(Ok(v1::StackHistoryResponse { releases }))
    }
}
