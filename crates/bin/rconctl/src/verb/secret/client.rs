//! Calls of the gRPC service `Secrets`.

use rcon_proto::v1::{self, SecretKind};
use rcon_rpc::batches::collect;

use crate::{
    connect::{Agent, answer},
    report::Report,
};

/// Creates or changes a secret or config.
pub async fn put(agent: &Agent, request: v1::PutSecretRequest) -> Result<v1::PutSecretResponse, Report> {
    Box::pin(answer(agent.secrets().put(request))).await
}

/// One secret or config.
pub async fn inspect(agent: &Agent, kind: SecretKind, name: String) -> Result<v1::SecretView, Report> {
    Box::pin(answer(agent.secrets().inspect(v1::SecretName { kind: kind.into(), name }))).await
}

/// The secrets or configs that match the filters.
pub async fn list(agent: &Agent, kind: SecretKind, filters: Vec<String>) -> Result<Vec<v1::SecretView>, Report> {
    Ok(Box::pin(collect(agent.secrets().list(v1::ListSecretsRequest { kind: kind.into(), filters }))).await?.secrets)
}

/// Removes a secret or config.
pub async fn remove(agent: &Agent, kind: SecretKind, name: String) -> Result<(), Report> {
    Box::pin(answer(agent.secrets().remove(v1::SecretName { kind: kind.into(), name }))).await.map(drop)
}
