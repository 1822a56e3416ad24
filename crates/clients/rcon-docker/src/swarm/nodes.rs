//! Nodes.

use axum::{
    extract::{Path, State},
    http::StatusCode,
};
use rcon_compat::swarm::{NodeSpec, node_document};
use rcon_proto::v1::{self, read_cluster_request::Query as Read};
use rcon_rules::text::id_text;
use rcon_types::id::NodeKind;

use super::errors::{refused, require_version, rpc_error, version};
use crate::{
    Api,
    http::{ApiError, ApiResult, JsonBody, OrNotFound, Query, json},
};

pub async fn list(State(api): State<Api>, query: Query) -> ApiResult {
    let filters = query.filters_of(&["id", "label", "membership", "name", "node.label", "role"])?;
    let nodes = api.cluster.read(Read::Nodes(v1::StreamNodesRequest { filters, stale: false })).await?.nodes;
    let authority = authority(&api).await?;
    Ok(json(&nodes.iter().map(|view| node_document(view, authority.as_ref())).collect()))
}

pub async fn inspect(State(api): State<Api>, Path(id): Path<String>) -> ApiResult {
    let view = find(&api, &id).await?;
    Ok(json(&node_document(&view, authority(&api).await?.as_ref())))
}

pub async fn update(
    State(api): State<Api>,
    Path(id): Path<String>,
    query: Query,
    JsonBody(spec): JsonBody<NodeSpec>,
) -> ApiResult<StatusCode> {
    let based_on = version(&query, "node")?;
    let node = find(&api, &id).await?.node.unwrap_or_default();
    let request = spec.update(&node)?;
    require_version(based_on, node.version)?;
    let is_demotion = node.role() == v1::Role::Manager && request.role() == v1::Role::Worker;
    let mut control = api.cluster.control()?;
    if is_demotion && control.get_cluster(v1::GetClusterRequest::default()).await?.into_inner().managers == 1 {
        return Err(rpc_error(StatusCode::BAD_REQUEST, "FailedPrecondition", "attempting to demote the last manager of the swarm"));
    }
    control.update_node(request).await.map_err(refused)?;
    Ok(StatusCode::OK)
}

pub async fn remove(State(api): State<Api>, Path(id): Path<String>, query: Query) -> ApiResult<StatusCode> {
    let node = id_text::<NodeKind>(&find(&api, &id).await?.node.unwrap_or_default().id);
    api.cluster.control()?.remove_node(v1::RemoveNodeRequest { node, force: query.flag("force") }).await.map_err(refused)?;
    Ok(StatusCode::OK)
}

pub async fn find(api: &Api, id: &str) -> ApiResult<v1::NodeView> {
    let missing = || format!("node {id} not found");
    let mut read = api.cluster.read(Read::Node(v1::NodeReference { node: id.to_owned() })).await.or_not_found(missing)?;
    read.nodes.pop().ok_or_else(|| ApiError::not_found(missing()))
}

/// The root CA; a worker cannot ask for it.
async fn authority(api: &Api) -> ApiResult<Option<v1::AuthorityView>> {
    let Ok(mut control) = api.cluster.control() else { return Ok(None) };
    Ok(Some(control.get_authority(v1::GetAuthorityRequest {}).await?.into_inner()))
}
