//! Tasks.

use std::collections::BTreeSet;

use axum::{
    extract::{Path, State},
    http::StatusCode,
};
use rcon_compat::swarm::task_documents;
use rcon_proto::v1::{self, read_cluster_request::Query as Read};
use rcon_rules::labels::has_label;

use super::{
    nodes,
    services::{self, take_filter, take_runtime},
};
use crate::{
    Api,
    http::{ApiError, ApiResult, OrNotFound, Query, json},
};

pub async fn list(State(api): State<Api>, query: Query) -> ApiResult {
    let mut filters = query.filters_of(&["desired-state", "id", "label", "name", "node", "service", "runtime", "_up-to-date"])?;
    let selects_containers = take_runtime(&mut filters);
    // The CLI's progress bars ask for the tasks of the current specification.
    let only_current = !take_filter(&mut filters, "_up-to-date").is_empty();
    let labels = take_filter(&mut filters, "label");
    let (services, nodes) = (take_filter(&mut filters, "service"), take_filter(&mut filters, "node"));
    let request = v1::ListTasksRequest { services, nodes, filters, ..Default::default() };
    let mut read = match api.cluster.read(Read::Tasks(request.clone())).await {
        Err(error) if error.status == StatusCode::NOT_FOUND => return Err(name_the_missing(&api, &request).await.err().unwrap_or(error)),
        read => read?,
    };
    // As in Swarm, `label` means the labels of a task's service.
    let labelled = read.templates.iter().filter(|template| labels.iter().all(|label| has_label(&template.service_labels, label)));
    let labelled: BTreeSet<_> = labelled.map(|template| template.id.clone()).collect();
    read.tasks.retain(|view| {
        selects_containers && (view.current || !only_current) && view.task.as_ref().is_some_and(|task| labelled.contains(&task.template_id))
    });
    Ok(json(&task_documents(&read).into()))
}

pub async fn inspect(State(api): State<Api>, Path(id): Path<String>) -> ApiResult {
    let document = task_documents(&find(&api, &id).await?).pop();
    Ok(json(&document.ok_or_else(|| ApiError::not_found(missing(&id)))?))
}

/// The task with an id, a prefix of one, or a name: `SERVICE.SLOT.ID`.
pub async fn find(api: &Api, id: &str) -> ApiResult<v1::ReadClusterResponse> {
    let task = id.rsplit_once('.').map(|(_, last)| last).filter(|last| last.parse::<rcon_types::TaskId>().is_ok()).unwrap_or(id);
    api.cluster.read(Read::Tasks(v1::ListTasksRequest { task: task.to_owned(), ..Default::default() })).await.or_not_found(|| missing(id))
}

fn missing(id: &str) -> String {
    format!("task {id} not found")
}

/// Fails, in Docker's words, at the first service or node of a request that does not exist.
async fn name_the_missing(api: &Api, request: &v1::ListTasksRequest) -> ApiResult<()> {
    for service in &request.services {
        services::find(api, service).await?;
    }
    for node in &request.nodes {
        nodes::find(api, node).await?;
    }
    Ok(())
}
