//! Calls of the gRPC service `Secrets`.

use rcon_proto::v1::{self, SecretKind};
use rcon_rpc::{
    batches::collect,
    status::is_unknown_method,
    tonic::{Response, Status},
};

use crate::{connect::Agent, report::Report};

/// Creates or changes a secret or config.
pub async fn put(agent: &Agent, request: v1::PutSecretRequest) -> Result<v1::PutSecretResponse, Report> {
    Box::pin(agent.secrets().put(request)).await.map(Response::into_inner).map_err(explain)
}

/// One secret or config.
pub async fn inspect(agent: &Agent, kind: SecretKind, name: String) -> Result<v1::SecretView, Report> {
    Box::pin(agent.secrets().inspect(v1::SecretName { kind: kind.into(), name })).await.map(Response::into_inner).map_err(explain)
}

/// The secrets or configs that match the filters.
pub async fn list(agent: &Agent, kind: SecretKind, filters: Vec<String>) -> Result<Vec<v1::SecretView>, Report> {
    Ok(Box::pin(collect(agent.secrets().list(v1::ListSecretsRequest { kind: kind.into(), filters }))).await.map_err(explain)?.secrets)
}

/// Removes a secret or config.
pub async fn remove(agent: &Agent, kind: SecretKind, name: String) -> Result<(), Report> {
    Box::pin(agent.secrets().remove(v1::SecretName { kind: kind.into(), name })).await.map(drop).map_err(explain)
}

/// Fails if a specification has secrets or configs and the daemon predates them: it would drop them in silence.
pub async fn require_support(agent: &Agent, spec: &v1::ServiceSpec) -> Result<(), Report> {
    if spec.secrets().is_empty() {
        return Ok(());
    }
    match Box::pin(agent.secrets().inspect(v1::SecretName::default())).await {
        Err(status) if is_unknown_method(&status) => Err(explain(status)),
        _ => Ok(()),
    }
}

fn explain(status: Status) -> Report {
    crate::older_daemon::explain(status, "secrets and configs")
}
