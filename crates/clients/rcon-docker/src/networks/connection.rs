//! Connecting containers to networks, and disconnecting them.

use axum::{
    extract::{Path, State},
    http::StatusCode,
    response::IntoResponse,
};
use rcon_compat::container::{api::EndpointSettings, is_up};
use rcon_proto::v1;
use rcon_types::FailureKind;
use serde::Deserialize;
use tracing::warn;

use super::{change::forbidden, find, not_found};
use crate::{
    Api, containers,
    http::{ApiError, ApiResult, JsonBody, OrNotFound},
};

/// The body of both requests.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Connection {
    container: String,
    endpoint_config: EndpointSettings,
    force: bool,
}

pub async fn connect(State(api): State<Api>, Path(term): Path<String>, JsonBody(body): JsonBody<Connection>) -> ApiResult {
    let container = containers::find(&api, &body.container)?;
    // A worker does not know an attachable overlay before a container joins it.
    let known = find(&api, &term, "").await?.map(|network| network.row);
    let name = known.as_ref().map_or_else(|| term.clone(), |row| row.name.clone());
    if is_unchanged_by(&container, &name) {
        return Ok(StatusCode::OK.into_response());
    }
    // A stopped container records the name, and shows it in inspect. An id is kept only where the name is ambiguous.
    let reference = match &known {
        Some(row) if is_found_by_name(&api, row).await => &name,
        _ => &term,
    };
    let request = v1::NetworkConnectRequest { container: container.id, attachment: Some(body.endpoint_config.attachment(reference)?) };
    let connected = match Box::pin(api.operations.containers.connect_with(request, true)).await {
        Err(failure) if failure.kind == FailureKind::AlreadyExists && container.endpoints.iter().any(|known| known.network == name) => {
            return Err(forbidden(format!("endpoint with name {} already exists in network {name}", container.name)));
        }
        other if known.is_none() => other.or_not_found(|| not_found(&term))?,
        other => other?,
    };
    // The response has no body to carry them.
    for warning in connected.warnings {
        warn!(container = container.name, network = name, "{warning}");
    }
    Ok(StatusCode::OK.into_response())
}

pub async fn disconnect(State(api): State<Api>, Path(term): Path<String>, JsonBody(body): JsonBody<Connection>) -> ApiResult {
    let container = containers::find(&api, &body.container)?;
    let row = find(&api, &term, "").await?.map(|network| network.row);
    if row.as_ref().is_some_and(|row| is_unchanged_by(&container, &row.name)) {
        return Ok(StatusCode::OK.into_response());
    }
    // A stopped container has recorded the network as it was named then, and the network may be gone.
    let mut references = vec![term.clone()];
    if let Some(row) = &row {
        let is_id_of_another = matches!(find(&api, &row.name, "").await, Ok(Some(other)) if other.row.id != row.id);
        references.extend((!is_id_of_another).then(|| row.name.clone()));
        references.push(row.id.clone());
    }
    references.dedup();
    for network in references {
        let request = v1::NetworkDisconnectRequest { container: container.id.clone(), network, force: body.force };
        match Box::pin(api.operations.containers.disconnect(request)).await {
            Err(failure) if failure.kind == FailureKind::NotFound => {}
            outcome => return Ok(outcome.map(|()| StatusCode::OK.into_response())?),
        }
    }
    let name = row.ok_or_else(|| ApiError::not_found(not_found(&term)))?.name;
    let network = if is_up(&container) { "network" } else { "the network" };
    Err(ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, format!("container {} is not connected to {network} {name}", container.id)))
}

/// Inspect lists the modes `none` and `host` as networks, so tools disconnect and connect them like any other. As in Docker, the
/// container keeps its mode, and one that runs in the host's network is refused.
fn is_unchanged_by(container: &v1::ContainerView, network: &str) -> bool {
    container.network_mode == network && (network == "none" || (network == "host" && !is_up(container)))
}

/// False if the network's name is ambiguous, or is the id of another network.
async fn is_found_by_name(api: &Api, row: &v1::HostNetwork) -> bool {
    matches!(find(api, &row.name, "").await, Ok(Some(found)) if found.row.id == row.id)
}
