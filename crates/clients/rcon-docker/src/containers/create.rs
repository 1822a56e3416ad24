//! Creating a container, and changing its name and limits.

use axum::{extract::State, http::StatusCode};
use rcon_compat::container::api::{self as documents, Creation};
use rcon_proto::v1;
use rcon_types::{ContainerName, Failure, FailureKind, NameError, failure::Reason};
use serde_json::{Value, json};

use super::lookup::{Container, find};
use crate::{
    Api,
    http::{ApiError, ApiResult, ApiVersion, JsonBody, Query, created, json, no_content},
    images::no_such_image,
};

pub async fn create(State(api): State<Api>, version: ApiVersion, query: Query, JsonBody(body): JsonBody<Value>) -> ApiResult {
    let containers = &api.operations.containers;
    let Creation { mut request, options, needs_image_command, mut warnings } = documents::creation(body, version.0)?;
    (request.name, request.platform) = (query.text("name"), query.text("platform"));
    if needs_image_command {
        request.command = containers.resolve_image(&request.image).map(|(_, command)| command).unwrap_or_default();
    }
    let image = v1::ImageReference { image: request.image.clone(), platform: request.platform.clone() };
    let links = request.names.as_ref().map(|names| names.links.clone()).unwrap_or_default();
    let unnamed_variable = request.env.iter().find(|variable| variable.split('=').next() == Some("")).cloned();
    match Box::pin(containers.create_with(request, options)).await {
        Ok(made) => {
            warnings.extend(made.warnings);
            Ok(created(&json!({ "Id": made.id, "Warnings": warnings })))
        }
        Err(failure) if failure.kind == FailureKind::NotFound => Err(missing(&api, image, &links, failure).await),
        Err(failure) => Err(match unnamed_variable.filter(|_| failure.kind == FailureKind::InvalidArgument) {
            Some(variable) => ApiError::bad_request(format!("invalid environment variable: {variable}")),
            None => refused_name(&api, &query.text("name"), failure),
        }),
    }
}

/// Clients answer a 404 by pulling the image, so of all else that is missing only a volume driver gets one, as in Docker.
async fn missing(api: &Api, wanted: v1::ImageReference, links: &[String], failure: Failure) -> ApiError {
    let v1::ImageReference { image, platform } = wanted.clone();
    if api.operations.containers.resolve_image(&image).is_none() {
        no_such_image(&image)
    } else if api.operations.images.inspect(wanted).await.is_err() {
        // This is the wording of older Engines, which Docker's Python client matches to decide on a pull.
        ApiError::not_found(format!("image with reference {image} was found but does not match the specified platform: wanted {platform}"))
    } else if failure.reason == Some(Reason::UnknownDriver) {
        failure.into()
    } else if let Some(error) = links.iter().find_map(|link| missing_link(api, link)) {
        error
    } else {
        ApiError { status: StatusCode::BAD_REQUEST, ..failure.into() }
    }
}

/// Docker's words if the container of `NAME[:ALIAS]` does not exist.
fn missing_link(api: &Api, link: &str) -> Option<ApiError> {
    let name = link.split(':').next()?.trim_start_matches('/');
    find(api, name).err().map(|error| ApiError::bad_request(format!("could not get container for {name}: {}", error.message)))
}

/// Docker's words if the failure is that this name is invalid, or that a container has it.
fn refused_name(api: &Api, name: &str, failure: Failure) -> ApiError {
    if failure.kind == FailureKind::InvalidArgument && matches!(ContainerName::parse_typed(name), Err(NameError::Characters { .. })) {
        return ApiError::bad_request(format!("Invalid container name ({name}), only [a-zA-Z0-9][a-zA-Z0-9_.-] are allowed"));
    }
    let name = name.trim_start_matches('/');
    // With a slash it is a name, even if it is the id of another container.
    match find(api, &format!("/{name}")) {
        Ok(holder) if failure.kind == FailureKind::AlreadyExists && holder.name == name => ApiError::conflict(format!(
            "Conflict. The container name \"/{name}\" is already in use by container \"{}\". You have to remove (or rename) that container to \
             be able to reuse that name.",
            holder.id
        )),
        _ => failure.into(),
    }
}

pub async fn rename(State(api): State<Api>, query: Query, Container { view, .. }: Container) -> ApiResult {
    let name = query.text("name");
    if name.is_empty() {
        return Err(ApiError::bad_request("Neither old nor new names may be empty"));
    }
    if name.trim_start_matches('/') == view.name {
        return Err(ApiError::bad_request("Renaming a container with the same name as its current name"));
    }
    let renamed = api.operations.containers.rename(v1::RenameContainerRequest { container: view.id, name: name.clone() }).await;
    renamed.map(|_| no_content()).map_err(|failure| refused_name(&api, &name, failure))
}

pub async fn update(State(api): State<Api>, Container { view, .. }: Container, JsonBody(body): JsonBody<Value>) -> ApiResult {
    let (request, mut warnings) = documents::update(view.id, body)?;
    if view.auto_remove && request.restart.is_some_and(|policy| policy.kind() != v1::restart_policy::Kind::No) {
        return Err(ApiError::conflict("Restart policy cannot be updated because AutoRemove is enabled for the container"));
    }
    warnings.extend(api.operations.containers.update(request).await?.warnings);
    Ok(json(&json!({ "Warnings": Some(warnings).filter(|warnings| !warnings.is_empty()) })))
}
