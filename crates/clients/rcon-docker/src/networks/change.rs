//! Creating, removing and pruning networks.

use axum::{
    extract::{FromRequest, Path, Request, State},
    http::StatusCode,
};
use rcon_clock::now_ms;
use rcon_compat::{
    network::{api::CreateRequest, spans_hosts},
    prune,
};
use rcon_proto::v1;
use rcon_rules::text::id_text;
use rcon_types::{Failure, FailureKind, failure::Reason, id::NetworkKind};
use serde_json::json;

use super::{Visible, find, not_found};
use crate::{
    Api,
    http::{ApiError, ApiResult, ApiVersion, JsonBody, OrNotFound, Query, created, error_message, json, no_content},
};

/// `create` and `prune` are also valid names of networks, so they share the route.
pub async fn act(State(api): State<Api>, Path(action): Path<String>, version: ApiVersion, query: Query, request: Request) -> ApiResult {
    match action.as_str() {
        "create" => {
            let JsonBody(body) = JsonBody::<CreateRequest>::from_request(request, &()).await?;
            Box::pin(create(&api, version, body)).await
        }
        "prune" => Box::pin(prune(&api, &query)).await,
        _ => Err(ApiError::not_found("page not found")),
    }
}

async fn create(api: &Api, version: ApiVersion, request: CreateRequest) -> ApiResult {
    let (spec, mut warnings) = request.spec(version.0)?;
    let name = spec.name.clone();
    if matches!(name.as_str(), "bridge" | "host" | "none" | "default") {
        return Err(forbidden(format!("operation is not permitted on predefined {name} network ")));
    }
    if matches!(spec.driver.as_str(), "host" | "null") {
        return Err(forbidden(format!("only one instance of \"{}\" network is allowed", spec.driver)));
    }
    if spans_hosts(&spec.driver) && !api.operations.networks.is_manager() {
        // Fails with Docker's words for this node's state.
        Box::pin(api.cluster.networks()).await?;
    }
    let request = rcon_proto::v1::CreateNetworkRequest { spec: Some(spec), ignore_unknown_options: true };
    let answer = match Box::pin(api.operations.networks.create(request)).await {
        Ok(answer) => answer,
        Err(failure) => return Err(creation_error(&Visible::read(api).await, &name, failure)),
    };
    warnings.extend(answer.warnings);
    let id = id_text::<NetworkKind>(&answer.network.unwrap_or_default().id);
    Ok(created(&json!({"Id": id, "Warning": warnings.join("; ")})))
}

/// Clients take a 409 to mean that the network is there, so a subnet or an interface that is taken must not be one.
fn creation_error(visible: &Visible, name: &str, failure: Failure) -> ApiError {
    if visible.networks.iter().any(|network| network.row.name == name) {
        return ApiError::conflict(format!("network with name {name} already exists"));
    }
    let message = error_message(&failure);
    match failure.kind {
        _ if failure.reason == Some(Reason::SubnetOverlap) => {
            forbidden(format!("Pool overlaps with other one on this address space: {message}"))
        }
        FailureKind::AlreadyExists => forbidden(message),
        _ => failure.into(),
    }
}

pub async fn remove(State(api): State<Api>, Path(term): Path<String>) -> ApiResult {
    let network = find(&api, &term, "").await?.ok_or_else(|| ApiError::not_found(not_found(&term)))?;
    let (id, name) = (&network.row.id, &network.row.name);
    if network.is_predefined() {
        return Err(forbidden(format!("{name} is a pre-defined network and cannot be removed")));
    }
    match Box::pin(api.operations.networks.remove_when_drained(id)).await {
        Err(failure) if failure.kind == FailureKind::FailedPrecondition && network.is_in_cluster() => {
            Err(ApiError::bad_request(error_message(&failure)))
        }
        Err(failure) if failure.kind == FailureKind::FailedPrecondition => {
            let running = api.operations.containers.list(&v1::StreamContainersRequest::default())?.containers;
            let text = |endpoint: &serde_json::Value, field: &str| endpoint[field].as_str().unwrap_or_default().to_owned();
            let endpoints: Vec<String> = rcon_compat::network::api::containers(&network, &running)
                .values()
                .map(|endpoint| format!("name:{:?} id:\"{:.12}\"", text(endpoint, "Name"), text(endpoint, "EndpointID")))
                .collect();
            Err(forbidden(format!("error while removing network: network {name} has active endpoints ({})", endpoints.join(", "))))
        }
        removed => removed.or_not_found(|| not_found(&term)).map(|()| no_content()),
    }
}

async fn prune(api: &Api, query: &Query) -> ApiResult {
    let request = prune::networks(&query.filters_of(&["label", "label!", "until"])?, now_ms())?;
    let removed = api.operations.networks.prune(&request).await?;
    Ok(json(&json!({"NetworksDeleted": Some(removed).filter(|names| !names.is_empty())})))
}

pub fn forbidden(message: String) -> ApiError {
    ApiError::new(StatusCode::FORBIDDEN, message)
}
