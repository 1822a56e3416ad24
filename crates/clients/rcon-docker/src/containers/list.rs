//! Listing, inspecting and pruning containers.

use std::collections::HashMap;

use axum::{extract::State, http::header::CONTENT_TYPE, response::IntoResponse};
use rcon_clock::now_ms;
use rcon_compat::container::api::{self as documents, Size, Summary};
use rcon_proto::v1;
use rcon_types::Failure;
use serde_json::{Value, json};

use super::lookup::Container;
use crate::{
    Api,
    http::{ApiError, ApiResult, ApiVersion, OrNotFound, Query, json},
};

const FILTERS: [&str; 15] = [
    "ancestor",
    "before",
    "exited",
    "expose",
    "health",
    "id",
    "is-task",
    "isolation",
    "label",
    "name",
    "network",
    "publish",
    "since",
    "status",
    "volume",
];

struct Listed {
    views: Vec<v1::ContainerView>,
    /// In the same order; empty unless they were requested.
    sizes: Vec<Size>,
}

pub async fn list(State(api): State<Api>, version: ApiVersion, query: Query) -> ApiResult {
    let mut filters = query.filters_of(&FILTERS)?;
    // Only Windows has more than one kind of isolation.
    filters.retain(|filter| !filter.starts_with("isolation="));
    filters.extend(["before", "since"].iter().filter_map(|key| Some(format!("{key}={}", query.get(key)?))));
    let limit = query.number::<i64>("limit")?.filter(|limit| *limit > 0).map(i64::unsigned_abs);
    let listed = select(&api, &v1::StreamContainersRequest { all: query.flag("all"), filters, limit }, query.flag("size")).await?;
    let mut body = serde_json::to_vec(&summaries(&listed, version)).expect("summaries can be serialised");
    body.push(b'\n');
    Ok(([(CONTENT_TYPE, "application/json")], body).into_response())
}

/// The entries of all containers, with their sizes.
pub async fn rows_with_sizes(api: &Api, version: ApiVersion) -> ApiResult<Vec<Value>> {
    let listed = select(api, &v1::StreamContainersRequest { all: true, ..Default::default() }, true).await?;
    Ok(summaries(&listed, version).iter().map(|summary| json!(summary)).collect())
}

async fn select(api: &Api, request: &v1::StreamContainersRequest, with_sizes: bool) -> ApiResult<Listed> {
    let containers = &api.operations.containers;
    let mut views = containers.list(request).map_err(filter_error)?.containers;
    let (mut sizes, mut image_ids) = (Vec::new(), HashMap::new());
    for view in &mut views {
        containers.add_inactive_endpoints(view);
        // As in Docker, an image whose name has moved on is shown by its id.
        let named = image_ids.entry(view.image.clone()).or_insert_with(|| containers.resolve_image(&view.image).map(|(id, _)| id));
        if named.as_ref() != Some(&view.image_id) && !view.image.contains('@') {
            view.image.clone_from(&view.image_id);
        }
        if with_sizes {
            sizes.push(containers.size(&view.id).await.unwrap_or_default());
        }
    }
    Ok(Listed { views, sizes })
}

fn summaries(listed: &Listed, version: ApiVersion) -> Vec<Summary<'_>> {
    let now = now_ms();
    listed.views.iter().enumerate().map(|(at, view)| documents::summary(view, listed.sizes.get(at).copied(), version.0, now)).collect()
}

/// The messages name a flag of the command line.
fn filter_error(failure: Failure) -> ApiError {
    let Some(detail) = failure.field.as_deref().and_then(|flag| failure.message.strip_prefix(flag)) else { return failure.into() };
    Failure { message: format!("invalid filter{detail}"), ..failure }.into()
}

pub async fn inspect(State(api): State<Api>, version: ApiVersion, query: Query, Container { name, mut view }: Container) -> ApiResult {
    let containers = &api.operations.containers;
    if view.state() == v1::ContainerState::Created {
        // Docker's inspect waits for a start. cAdvisor asks when the cgroup appears, and ignores a container that is not running then.
        view = containers.inspect_after_start(&view.id).await.or_not_found(|| format!("No such container: {name}"))?;
    }
    containers.add_inactive_endpoints(&mut view);
    let size = if query.flag("size") { Some(containers.size(&view.id).await?) } else { None };
    let mut document = documents::inspect(&view, &containers.exec_ids(&view.id), size, version.0);
    if let Some(volumes) = containers.image_volumes(&view.image_id) {
        documents::set_declared_volumes(&mut document, &view, &volumes);
    }
    Ok(json(&document))
}

pub async fn prune(State(api): State<Api>, query: Query) -> ApiResult {
    let report = api.operations.containers.prune(&query.filters_of(&["label", "label!", "until"])?).await.map_err(filter_error)?;
    for error in &report.errors {
        tracing::warn!(error, "could not prune a container");
    }
    let deleted = Some(report.removed).filter(|ids| !ids.is_empty());
    Ok(json(&json!({ "ContainersDeleted": deleted, "SpaceReclaimed": report.reclaimed_bytes })))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_flag_is_reworded_and_the_value_of_a_filter_is_not() {
        let refusal = |text: &str| filter_error(rcon_compat::container::Filter::parse(&[text.to_owned()], 0).err().unwrap()).message;
        assert_eq!(refusal("--filter"), "invalid filter: `--filter` is not KEY=VALUE");
        for text in ["colour=red", "exited=x", "status=x", "until=x", "name=(", "publish=x"] {
            assert!(refusal(text).starts_with("invalid filter"), "{text}");
        }
        let reworded = |message| filter_error(Failure::new(rcon_types::FailureKind::InvalidArgument, message)).message;
        assert_eq!(reworded("invalid filter 'is-task=[--filter]'"), "invalid filter 'is-task=[--filter]'");
    }
}
