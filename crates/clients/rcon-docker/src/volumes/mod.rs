//! The routes of volumes.

use axum::{
    Router,
    extract::{FromRequest, Path, Request, State},
    http::StatusCode,
    routing::get,
};
use rcon_compat::volume::api as docker;
use rcon_proto::v1;
use rcon_rules::filters::Filters;
use rcon_types::FailureKind;
use serde_json::{Value, json};

use crate::{
    Api,
    http::{ApiError, ApiResult, ApiVersion, OptionalJsonBody, OrNotFound, Query, created, json, no_content},
};

pub fn routes() -> Router<Api> {
    Router::new().route("/volumes", get(list)).route("/volumes/{name}", get(inspect).post(act).put(update).delete(remove))
}

/// `create` and `prune` are also valid names of volumes, so they share the route.
async fn act(State(api): State<Api>, Path(action): Path<String>, version: ApiVersion, query: Query, request: Request) -> ApiResult {
    match action.as_str() {
        "create" => Box::pin(create(&api, version, request)).await,
        "prune" => Box::pin(prune(&api, version, &query)).await,
        _ => Err(ApiError::not_found("page not found")),
    }
}

async fn list(State(api): State<Api>, version: ApiVersion, query: Query) -> ApiResult {
    let filters = query.filters_of(&["dangling", "driver", "label", "name"])?;
    let listed =
        Box::pin(api.operations.volumes.list(v1::ListVolumesRequest { filters, cluster: false, sizes: false, contents: false })).await?;
    let volumes: Vec<Value> = listed.volumes.iter().map(|volume| docker::document(volume, version.0)).collect();
    Ok(json(&json!({"Volumes": volumes, "Warnings": Some(listed.warnings).filter(|warnings| !warnings.is_empty())})))
}

async fn inspect(State(api): State<Api>, Path(name): Path<String>, version: ApiVersion) -> ApiResult {
    let found = Box::pin(api.operations.volumes.inspect_with_warning(&name)).await;
    let location = found.as_ref().err().and_then(|failure| failure.causes.first()).map(|cause| format!(" here; {cause}"));
    let mut volume = found.or_not_found(|| no_such_volume(&name) + &location.unwrap_or_default())?;
    // The only free text that Docker's client prints.
    volume.status.extend(volume.warnings.pop().map(|warning| ("Warning".to_owned(), warning)));
    Ok(json(&docker::document(&volume, version.0)))
}

async fn create(api: &Api, version: ApiVersion, request: Request) -> ApiResult {
    let OptionalJsonBody(body) = OptionalJsonBody::<docker::CreateRequest>::from_request(request, &()).await?;
    let request = body.unwrap_or_default().into_wire(version.0)?;
    Ok(created(&docker::document(&api.operations.volumes.create(request).await?, version.0)))
}

/// Only cluster volumes can be updated, and rcon has none. These are Docker's answers for any other volume.
async fn update(State(api): State<Api>, Path(name): Path<String>) -> ApiError {
    if api.operations.networks.is_manager() {
        return ApiError::not_found(format!("volume {name} not found: only cluster volumes can be updated, and rcon has none"));
    }
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "volume update only valid for cluster volumes, but swarm is unavailable")
}

async fn remove(State(api): State<Api>, Path(name): Path<String>, query: Query) -> ApiResult {
    let force = query.flag("force");
    let request = v1::RemoveVolumeRequest { volume: name.clone(), force, ..Default::default() };
    let Err(failure) = Box::pin(api.operations.volumes.remove_unless_needed(request)).await else { return Ok(no_content()) };
    // `force` ignores a missing volume, so its files still exist. A client would take 404 to mean that they are gone.
    if force && failure.kind == FailureKind::NotFound {
        return Err(ApiError { status: StatusCode::CONFLICT, ..failure.into() });
    }
    let users = api.operations.volumes.inspect(&name).map(|volume| volume.users).unwrap_or_default();
    if failure.kind == FailureKind::FailedPrecondition && !users.is_empty() {
        let id = |user: String| api.operations.containers.resolve(&format!("/{user}")).map_or(user, |id| id.to_string());
        let ids: Vec<String> = users.into_iter().map(id).collect();
        return Err(ApiError::conflict(format!("remove {name}: volume is in use - [{}]", ids.join(", "))));
    }
    Err(failure).or_not_found(|| no_such_volume(&name))
}

/// Since version 1.42, named volumes go only with the filter `all`.
async fn prune(api: &Api, version: ApiVersion, query: &Query) -> ApiResult {
    const KEYS: [&str; 3] = ["all", "label", "label!"];
    let mut filters = query.filters_of(&KEYS)?;
    let all = Filters::parse(&filters, &KEYS)?.boolean("all")?.unwrap_or(!version.at_least(42));
    filters.retain(|filter| !filter.starts_with("all="));
    let pruned = api.operations.volumes.prune_plain(v1::PruneVolumesRequest { all, filters }).await?;
    let mut report = json!({"VolumesDeleted": pruned.removed, "SpaceReclaimed": pruned.reclaimed_bytes});
    if !pruned.warnings.is_empty() {
        report["Warnings"] = json!(pruned.warnings);
    }
    Ok(json(&report))
}

fn no_such_volume(name: &str) -> String {
    format!("get {name}: no such volume")
}
