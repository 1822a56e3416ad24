//! The gRPC service `Secrets`, for secrets and configs. Thin: each call is authorised by the table and handed on. All reads are
//! linearizable.

pub(crate) mod put;
#[cfg(test)]
mod tests;
mod views;

use std::time::SystemTime;

use rcon_proto::v1::{self, op::Op};
use rcon_rpc::{
    batches::{self, Batches},
    tonic::{Request, Response, Status},
    v1::secrets_server::SecretsHandler,
};
use rcon_state::State;
use rcon_types::{Failure, FailureKind};

use crate::{
    authorise::table,
    certificates::changes::require_ordinary,
    random::{self, RandomError},
    replica::Change,
    services::Preview,
    shared::{ManagerGate, Shared, refused, reply},
    transaction::milliseconds,
};

/// Answers while a manager is behind the gate.
#[derive(Clone)]
pub struct SecretsApi {
    pub gate: ManagerGate,
}

impl SecretsHandler for SecretsApi {
    async fn put(&self, request: Request<v1::PutSecretRequest>) -> Result<Response<v1::PutSecretResponse>, Status> {
        let at = self.gate.admit(&table::PUT_SECRET, &request).await?;
        reply(store(&at.shared, &request.into_inner()).await)
    }

    async fn inspect(&self, request: Request<v1::SecretName>) -> Result<Response<v1::SecretView>, Status> {
        let at = self.gate.admit(&table::INSPECT_SECRET, &request).await?;
        reply(views::inspect(&at.shared.replica.read().await.map_err(refused)?, request.get_ref()))
    }

    type ListStream = Batches<v1::ListSecretsResponse>;

    async fn list(&self, request: Request<v1::ListSecretsRequest>) -> Result<Response<Self::ListStream>, Status> {
        let at = self.gate.admit(&table::LIST_SECRETS, &request).await?;
        batches::respond(views::list(&at.shared.replica.read().await.map_err(refused)?, request.get_ref()))
    }

    async fn remove(&self, request: Request<v1::SecretName>) -> Result<Response<v1::RemoveSecretResponse>, Status> {
        let at = self.gate.admit(&table::REMOVE_SECRET, &request).await?;
        reply(remove(&at.shared, &request.into_inner()).await)
    }
}

async fn store(shared: &Shared, request: &v1::PutSecretRequest) -> Result<v1::PutSecretResponse, Failure> {
    let new_id = random::id().map_err(RandomError::failure)?;
    let mut response = v1::PutSecretResponse::default();
    let decide = |state: &State| {
        let decision = put::decide(state, request, new_id, milliseconds(SystemTime::now()))?;
        require_ordinary(state, decision.id)?;
        let relies_on = decision.relies_on(state);
        response = decision.response;
        let Some(op) = decision.op.map(Op::PutSecret) else { return Ok(None) };
        // Also for a real write: what the state machine would refuse stays out of the log.
        let mut preview = Preview::of(state);
        preview.apply(op.clone())?;
        response.secret = preview.state.secret(decision.id).cloned();
        Ok((!request.dry_run).then(|| Change { ops: vec![op], relies_on }))
    };
    let applied = shared.replica.change(decide).await?.applied;
    let secret = response.secret.get_or_insert_default();
    if let Some(applied) = applied {
        secret.version = applied.index;
        tracing::info!(name = secret.name, data_version = secret.data_version, "a {} was stored", secret.kind().noun());
    } else if response.created {
        secret.id.clear();
    }
    Ok(response)
}

async fn remove(shared: &Shared, request: &v1::SecretName) -> Result<v1::RemoveSecretResponse, Failure> {
    let kind = known_kind(request.kind)?;
    let decide = |state: &State| {
        let (id, secret) = state.secret_by_reference(kind, &request.name)?;
        require_ordinary(state, id)?;
        Ok(Some(Change::new(vec![Op::RemoveSecret(secret.id.clone())])))
    };
    shared.replica.change(decide).await?;
    tracing::info!(name = request.name, "a {} was removed", kind.noun());
    Ok(v1::RemoveSecretResponse {})
}

/// The kind in a request.
pub fn known_kind(kind: i32) -> Result<v1::SecretKind, Failure> {
    v1::SecretKind::try_from(kind).map_err(|_| Failure::new(FailureKind::InvalidArgument, "the kind is neither secret nor config"))
}
