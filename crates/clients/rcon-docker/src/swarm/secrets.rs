//! Secrets and configs, which have the same routes.

use axum::{
    Extension, Router,
    extract::{Path, State},
    http::StatusCode,
    routing::{get, post},
};
use futures::{StreamExt, TryStreamExt, stream};
use rcon_compat::swarm::{SecretSpec, secret_document};
use rcon_proto::{
    secrets::SecretIdKind,
    v1::{self, SecretKind},
};
use rcon_rpc::batches::collect;
use rcon_rules::text::id_text;
use serde_json::{Value, json};

use super::errors::{refused, require_create, require_version, rpc_error, version};
use crate::{
    Api,
    http::{ApiResult, JsonBody, OrNotFound, Query, created, json, no_content},
};

/// How many configs of a list are fetched at once.
const FETCHED_AT_ONCE: usize = 8;

/// The state and the kind of a route.
type Of = (State<Api>, Extension<SecretKind>);

pub fn routes(kind: SecretKind) -> Router<Api> {
    Router::new()
        .route("/", get(list))
        .route("/{id}", get(inspect).delete(remove).post(create))
        .route("/{id}/update", post(update))
        .layer(Extension(kind))
}

async fn list((State(api), Extension(kind)): Of, query: Query) -> ApiResult {
    let request = v1::ListSecretsRequest { kind: kind.into(), filters: query.filters_of(&["id", "label", "name", "names"])? };
    let views = collect(api.cluster.secrets_client()?.list(request)).await?.secrets;
    if kind == SecretKind::Secret {
        return Ok(json(&views.iter().map(secret_document).collect()));
    }
    // Docker lists configs with their data. One that is removed meanwhile is left out.
    let fetch = |view: v1::SecretView| {
        let api = api.clone();
        async move {
            match find(&api, kind, &id_text::<SecretIdKind>(&view.secret.unwrap_or_default().id)).await {
                Err(error) if error.status == StatusCode::NOT_FOUND => Ok(None),
                found => found.map(|view| Some(secret_document(&view))),
            }
        }
    };
    let documents: Vec<Option<Value>> = stream::iter(views).map(fetch).buffered(FETCHED_AT_ONCE).try_collect().await?;
    Ok(json(&documents.into_iter().flatten().collect()))
}

async fn inspect((State(api), Extension(kind)): Of, Path(id): Path<String>) -> ApiResult {
    Ok(json(&secret_document(&find(&api, kind, &id).await?)))
}

async fn create((State(api), Extension(kind)): Of, Path(segment): Path<String>, JsonBody(spec): JsonBody<SecretSpec>) -> ApiResult {
    require_create(&segment)?;
    let (mut client, taken) = (api.cluster.secrets_client()?, format!("{} {} already exists", kind.noun(), spec.name));
    let stored = client.put(spec.create(kind)?).await.map_err(refused).map_err(|error| match error.status {
        StatusCode::CONFLICT => rpc_error(StatusCode::CONFLICT, "AlreadyExists", &taken),
        _ => error,
    })?;
    Ok(created(&json!({"ID": id_text::<SecretIdKind>(&stored.into_inner().secret.unwrap_or_default().id)})))
}

async fn update(
    (State(api), Extension(kind)): Of,
    Path(id): Path<String>,
    query: Query,
    JsonBody(spec): JsonBody<SecretSpec>,
) -> ApiResult<StatusCode> {
    let based_on = version(&query, kind.noun())?;
    let current = find(&api, kind, &id).await?.secret.unwrap_or_default();
    let (request, mut client) = (spec.update(&current)?, api.cluster.secrets_client()?);
    require_version(based_on, current.version)?;
    let trial = v1::PutSecretRequest { dry_run: true, ..request.clone() };
    if client.put(trial).await.map_err(refused)?.into_inner().data_changed {
        return Err(SecretSpec::only_labels().into());
    }
    client.put(v1::PutSecretRequest { data: None, ..request }).await.map_err(refused)?;
    Ok(StatusCode::OK)
}

async fn remove((State(api), Extension(kind)): Of, Path(id): Path<String>) -> ApiResult {
    let view = find(&api, kind, &id).await?;
    let (secret, users) = (view.secret.unwrap_or_default(), view.services.into_keys().collect::<Vec<_>>());
    if !users.is_empty() {
        let services = if users.len() == 1 { "service" } else { "services" };
        let description = format!("{} '{}' is in use by the following {services}: {}", kind.noun(), secret.name, users.join(", "));
        return Err(rpc_error(StatusCode::BAD_REQUEST, "InvalidArgument", &description));
    }
    let request = v1::SecretName { kind: kind.into(), name: id_text::<SecretIdKind>(&secret.id) };
    api.cluster.secrets_client()?.remove(request).await.map_err(refused)?;
    Ok(no_content())
}

async fn find(api: &Api, kind: SecretKind, id: &str) -> ApiResult<v1::SecretView> {
    let found = api.cluster.secrets_client()?.inspect(v1::SecretName { kind: kind.into(), name: id.to_owned() }).await;
    Ok(found.or_not_found(|| format!("{} {id} not found", kind.noun()))?.into_inner())
}
