//! A container's files: changes, archives in and out, and commits.

use axum::{
    body::Body,
    extract::State,
    http::{HeaderName, StatusCode, header::CONTENT_TYPE},
    response::IntoResponse,
};
use futures::TryStreamExt;
use rcon_compat::{
    container::api::{archive_name, commit_changes, path_stat, write_refusal},
    image::api::join_reference,
};
use rcon_operations::FileOwner;
use rcon_proto::v1::{self, FileChangeKind, FileKind};
use serde_json::{Value, json};

use super::lookup::{Container, find};
use crate::{
    Api,
    http::{ApiError, ApiResult, OptionalJsonBody, Query, byte_stream, created, json, upload},
    images::parse_name,
};

const TAR: &str = "application/x-tar";
const PATH_STAT: HeaderName = HeaderName::from_static("x-docker-container-path-stat");

pub async fn changes(State(api): State<Api>, Container { view, .. }: Container) -> ApiResult {
    let changes = api.operations.containers.diff(&view.id).await?.changes;
    let entry = |change: &v1::FileChange| {
        let kind = match change.kind() {
            FileChangeKind::Changed | FileChangeKind::Unspecified => 0,
            FileChangeKind::Added => 1,
            FileChangeKind::Deleted => 2,
        };
        json!({ "Path": change.path, "Kind": kind })
    };
    Ok(json(&if changes.is_empty() { Value::Null } else { changes.iter().map(entry).collect() }))
}

pub async fn export(State(api): State<Api>, Container { view, .. }: Container) -> ApiResult {
    let archive = api.operations.containers.export(&view.id)?;
    api.operations.containers.record_event(&view.id, "export", &[]);
    Ok(byte_stream(TAR, archive.map_ok(|piece| piece.data)))
}

pub async fn stat(State(api): State<Api>, query: Query, container: Container) -> ApiResult {
    let (place, file) = locate(&api, &container, &query, false).await?;
    Ok([(CONTENT_TYPE, TAR.to_owned()), (PATH_STAT, path_stat(&place.path, &file))].into_response())
}

pub async fn download(State(api): State<Api>, query: Query, container: Container) -> ApiResult {
    let (place, file) = locate(&api, &container, &query, false).await?;
    let header = [(PATH_STAT, path_stat(&place.path, &file))];
    let archive = api.operations.containers.read_files(v1::ReadFilesRequest { name: archive_name(&place.path), from: Some(place) })?;
    api.operations.containers.record_event(&container.view.id, "archive-path", &[]);
    Ok((header, byte_stream(TAR, archive.map_ok(|piece| piece.data))).into_response())
}

pub async fn extract(State(api): State<Api>, query: Query, container: Container, body: Body) -> ApiResult {
    let (place, file) = locate(&api, &container, &query, true).await?;
    if file.kind() != FileKind::Directory {
        return Err(ApiError::bad_request("extraction point is not a directory"));
    }
    let directory = if file.link_target.is_empty() { &place.path } else { &file.link_target };
    if let Some(reason) = write_refusal(&container.view, directory) {
        return Err(ApiError::new(StatusCode::FORBIDDEN, reason));
    }
    let owner = if query.flag("copyUIDGID") && !container.view.user.is_empty() { FileOwner::ContainerUser } else { FileOwner::Archive };
    api.operations.containers.write_files_as(place, owner, upload(body)).await?;
    api.operations.containers.record_event(&container.view.id, "extract-to-dir", &[]);
    Ok(StatusCode::OK.into_response())
}

/// The parameter `path`, and what is there. A link at its end is followed if `follow` is set or the path goes on with `/` or `/.`.
async fn locate(api: &Api, container: &Container, query: &Query, follow: bool) -> ApiResult<(v1::FilePath, v1::FileView)> {
    let path = query.get("path").ok_or_else(|| ApiError::bad_request("bad parameter: path cannot be empty"))?;
    let follow = follow || path.ends_with('/') || path.ends_with("/.");
    let place = v1::FilePath { container: container.view.id.clone(), path: path.to_owned(), follow };
    let file = api.operations.containers.stat(place.clone()).await?;
    if !file.exists {
        return Err(ApiError::not_found(format!("Could not find the file {path} in container {}", container.name)));
    }
    Ok((place, file))
}

pub async fn commit(State(api): State<Api>, query: Query, OptionalJsonBody(config): OptionalJsonBody<Value>) -> ApiResult {
    let mut changes = commit_changes(config.unwrap_or(Value::Null))?;
    changes.extend(query.all("changes").filter(|change| !change.trim().is_empty()).map(str::to_owned));
    let (container, message) = (find(&api, &query.text("container"))?.id, query.text("comment"));
    let reference = query.get("repo").map(|repository| join_reference(repository, &query.text("tag"))).unwrap_or_default();
    if !reference.is_empty() {
        parse_name(&reference)?;
    }
    let request = v1::CommitRequest {
        container: container.clone(),
        reference: reference.clone(),
        changes,
        author: query.text("author"),
        message: message.clone(),
        pause: query.flag_or("pause", true),
    };
    let id = api.operations.containers.commit(request).await?.id;
    let attributes = [("comment", message.as_str()), ("imageID", id.as_str()), ("imageRef", reference.as_str())];
    api.operations.containers.record_event(&container, "commit", &attributes);
    Ok(created(&json!({ "Id": id })))
}
