//! Services.

use axum::{
    extract::{Path, State},
    http::{HeaderMap, StatusCode},
};
use rcon_compat::{
    image::api::AuthConfig,
    policy,
    swarm::{Converted, ServiceSpec, service_document},
};
use rcon_proto::v1::{self, read_cluster_request::Query as Read};
use rcon_rules::text::id_text;
use rcon_types::{id::ServiceKind, registry::registry_host};
use serde_json::{Value, json};

use super::{
    encryption::encrypt_stack,
    errors::{refused, require_create, require_version, rpc_error, version},
    firewall::closed_ports,
    image::{self, check_unpinning, take_lookup},
};
use crate::{
    Api,
    http::{ApiError, ApiResult, ApiVersion, JsonBody, OrNotFound, Query, created, json},
};

pub async fn list(State(api): State<Api>, version: ApiVersion, query: Query) -> ApiResult {
    let mut filters = query.filters_of(&["id", "label", "mode", "name", "runtime"])?;
    let selects_containers = take_runtime(&mut filters);
    let read = api.cluster.read(Read::Services(v1::ListServicesRequest { filters })).await?;
    let with_status = query.flag("status") && version.at_least(41);
    let document = |view: &v1::ServiceView| {
        let document = service_document(view, &read.networks, false);
        if with_status { document } else { without_status(document) }
    };
    Ok(json(&read.services.iter().filter(|_| selects_containers).map(document).collect()))
}

pub async fn inspect(State(api): State<Api>, Path(id): Path<String>, query: Query) -> ApiResult {
    let (view, networks) = find(&api, &id).await?;
    Ok(json(&without_status(service_document(&view, &networks, query.flag("insertDefaults")))))
}

pub async fn create(
    State(api): State<Api>,
    Path(segment): Path<String>,
    headers: HeaderMap,
    JsonBody(sent): JsonBody<ServiceSpec>,
) -> ApiResult {
    require_create(&segment)?;
    let lookup = take_lookup(&api, &sent);
    let name = sent.name.clone();
    let networks = api.cluster.networks().await?;
    let Converted { mut spec, mut warnings } = sent.create(&networks)?;
    warnings.extend(Box::pin(encrypt_stack(&api, &spec, &networks)).await?);
    let image = Some(image::source(&mut spec, None, lookup));
    let request = v1::CreateServiceRequest { login: login(&headers, &spec), spec: Some(spec), image, ..Default::default() };
    let view = match api.cluster.services_client()?.create(request).await.map_err(refused) {
        Ok(view) => view.into_inner(),
        // A port that is taken is a conflict too.
        Err(error) if error.status == StatusCode::CONFLICT && exists(&api, &name).await => {
            let description = format!("name conflicts with an existing object: service {name} already exists");
            return Err(rpc_error(StatusCode::CONFLICT, "AlreadyExists", &description));
        }
        Err(error) => return Err(error),
    };
    warnings.extend(Box::pin(closed_ports(&api, &view)).await);
    warnings.extend(view.warnings);
    let mut answer = json!({"ID": id_text::<ServiceKind>(&view.service.unwrap_or_default().id)});
    if !warnings.is_empty() {
        answer["Warnings"] = warnings.into();
    }
    Ok(created(&answer))
}

pub async fn update(
    State(api): State<Api>,
    Path(id): Path<String>,
    (api_version, query, headers): (ApiVersion, Query, HeaderMap),
    JsonBody(sent): JsonBody<ServiceSpec>,
) -> ApiResult {
    let lookup = take_lookup(&api, &sent);
    let based_on = version(&query, "service")?;
    let service = find(&api, &id).await?.0.service.unwrap_or_default();
    let (id, current) = (id_text::<ServiceKind>(&service.id), service.spec.unwrap_or_default());
    // A service keeps a login for the repository of each of its two specifications, so the image chooses the source.
    if !["", "spec", "previous-spec"].contains(&query.text("registryAuthFrom").as_str()) {
        return Err(ApiError::bad_request("unsupported registryAuthFrom value"));
    }
    match query.get("rollback") {
        None | Some("none") => {}
        Some("previous") if service.previous_spec.is_none() => {
            return Err(rpc_error(StatusCode::BAD_REQUEST, "FailedPrecondition", &format!("service {id} does not have a previous spec")));
        }
        Some("previous") => {
            require_version(based_on, service.spec_version)?;
            let request = v1::ServiceChangeRequest { service: id, ..Default::default() };
            let view = api.cluster.services_client()?.rollback(request).await.map_err(refused)?.into_inner();
            let warnings = Box::pin(await_policy(&api, &current, &view)).await;
            return Ok(json(&json!({"Warnings": (!warnings.is_empty()).then_some(warnings)})));
        }
        Some(other) => return Err(ApiError::bad_request(format!("unrecognized rollback option {other}"))),
    }
    let networks = api.cluster.networks().await?;
    let Converted { mut spec, mut warnings } = sent.update(&current, &networks, api_version.0)?;
    if spec.name != current.name {
        return Err(rpc_error(StatusCode::NOT_IMPLEMENTED, "Unimplemented", "renaming services is not supported"));
    }
    if spec.mode != current.mode {
        return Err(rpc_error(StatusCode::NOT_IMPLEMENTED, "Unimplemented", "service mode change is not allowed"));
    }
    require_version(based_on, service.spec_version)?;
    if lookup.is_none() {
        Box::pin(check_unpinning(&api, &headers, &spec, &current)).await?;
    }
    let image = Some(image::source(&mut spec, Some(&current), lookup));
    warnings.extend(Box::pin(encrypt_stack(&api, &spec, &networks)).await?);
    let request = v1::UpdateServiceRequest {
        service: id,
        spec_version: based_on,
        login: login(&headers, &spec),
        spec: Some(spec),
        image,
        ..Default::default()
    };
    let view = api.cluster.services_client()?.update(request).await.map_err(refused)?.into_inner();
    warnings.extend(Box::pin(await_policy(&api, &current, &view)).await);
    warnings.extend(Box::pin(closed_ports(&api, &view)).await);
    warnings.extend(view.warnings);
    Ok(json(&json!({"Warnings": (!warnings.is_empty()).then_some(warnings)})))
}

/// Waits for the nodes if the allow lists have changed. The change is stored by now, so what goes wrong is a warning.
async fn await_policy(api: &Api, before: &v1::ServiceSpec, after: &v1::ServiceView) -> Vec<String> {
    let Some(spec) = after.service.as_ref().and_then(|service| service.spec.as_ref()).filter(|spec| spec.policy != before.policy) else {
        return Vec::new();
    };
    let request = v1::AwaitPolicyRequest { services: vec![spec.name.clone()] };
    let nodes = match api.cluster.services_client().ok() {
        Some(mut client) => client.await_policy(request).await.ok().map(|response| response.into_inner()),
        None => None,
    };
    let Some(nodes) = nodes else { return vec!["could not check that the nodes enforce the allow lists".to_owned()] };
    let pending =
        policy::pending_causes(&nodes).into_iter().map(|cause| format!("the allow lists are not enforced everywhere yet: {cause}"));
    pending.chain(policy::down_warning(&nodes)).collect()
}

pub async fn remove(State(api): State<Api>, Path(id): Path<String>) -> ApiResult<StatusCode> {
    let request = v1::ServiceChangeRequest { service: id.clone(), passes_protection: true, ..Default::default() };
    api.cluster.services_client()?.remove(request).await.or_not_found(|| missing(&id))?;
    Ok(StatusCode::OK)
}

/// A service and its networks.
pub async fn find(api: &Api, id: &str) -> ApiResult<(v1::ServiceView, Vec<v1::Network>)> {
    let mut read = api.cluster.read(Read::Service(v1::ServiceReference { service: id.to_owned() })).await.or_not_found(|| missing(id))?;
    Ok((read.services.pop().ok_or_else(|| ApiError::not_found(missing(id)))?, read.networks))
}

/// Removes the filter `runtime`, and returns whether it selects containers, which all of rcon's tasks are.
pub fn take_runtime(filters: &mut Vec<String>) -> bool {
    let runtimes = take_filter(filters, "runtime");
    runtimes.is_empty() || runtimes.iter().any(|runtime| ["", "container"].contains(&runtime.as_str()))
}

/// Removes the filters with a key, and returns their values.
pub fn take_filter(filters: &mut Vec<String>, key: &str) -> Vec<String> {
    let prefix = format!("{key}=");
    filters.extract_if(.., |filter| filter.starts_with(&prefix)).map(|filter| filter[prefix.len()..].to_owned()).collect()
}

fn missing(id: &str) -> String {
    format!("service {id} not found")
}

async fn exists(api: &Api, name: &str) -> bool {
    find(api, name).await.is_ok_and(|(view, _)| view.service.and_then(|service| service.spec).is_some_and(|spec| spec.name == name))
}

fn without_status(mut document: Value) -> Value {
    if let Some(fields) = document.as_object_mut() {
        fields.remove("ServiceStatus");
    }
    document
}

/// The login that a client sends for the registry of the service's image.
fn login(headers: &HeaderMap, spec: &v1::ServiceSpec) -> Option<v1::RegistryLogin> {
    let credentials = AuthConfig::from_header(headers.get("x-registry-auth")?.to_str().ok()?).credentials()?;
    let host = registry_host(&spec.task.as_ref()?.container.as_ref()?.image).to_owned();
    Some(v1::RegistryLogin { host, user: credentials.user, secret: credentials.secret, ..Default::default() })
}
