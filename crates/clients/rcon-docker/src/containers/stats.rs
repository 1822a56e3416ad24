//! A container's processes and resource usage.

use std::time::Duration;

use axum::extract::State;
use futures::stream;
use rcon_clock::now_ns;
use rcon_compat::container::api as documents;
use rcon_proto::v1;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::lookup::{Container, find, require_running};
use crate::{
    Api,
    http::{ApiError, ApiResult, Query, json, json_lines},
};

/// The time between two samples, as in Docker.
const INTERVAL: Duration = Duration::from_secs(1);

pub async fn top(State(api): State<Api>, query: Query, Container { view, .. }: Container) -> ApiResult {
    require_running(&view)?;
    let options = query.text("ps_args").split_whitespace().map(str::to_owned).collect();
    let found = api.operations.containers.processes(v1::ProcessesRequest { container: view.id.clone(), options }).await?;
    api.operations.containers.record_event(&view.id, "top", &[]);
    let processes: Vec<Vec<String>> = found.processes.into_iter().map(|process| process.cells).collect();
    Ok(json(&json!({ "Titles": found.titles, "Processes": processes })))
}

pub async fn stats(State(api): State<Api>, query: Query, Container { view, .. }: Container) -> ApiResult {
    let (is_stream, is_one_shot) = (query.flag_or("stream", true), query.flag("one-shot"));
    if is_stream && is_one_shot {
        return Err(ApiError::bad_request("cannot have stream=true and one-shot=true"));
    }
    if is_stream {
        // It ends when the container is removed.
        return Ok(json_lines(stream::unfold((api, view.id, None::<Value>), |(api, id, previous)| async move {
            let document = sample(&api, &id, previous.as_ref()).await.ok()?;
            Some((document.clone(), (api, id, Some(document))))
        })));
    }
    let first = sample(&api, &view.id, None).await?;
    if is_one_shot || require_running(&view).is_err() {
        return Ok(json(&first));
    }
    Ok(json(&sample(&api, &view.id, Some(&first)).await?))
}

/// The first sample at once, and each other one an interval after the one before.
async fn sample(api: &Api, id: &str, previous: Option<&Value>) -> ApiResult<Value> {
    if previous.is_some() {
        sleep(INTERVAL).await;
    }
    let container = find(api, id)?;
    let mut files = api.operations.containers.counters(id).await?;
    if container.network_mode == "host" {
        // These are the host's interfaces.
        files.remove("net/dev");
    }
    let mut document = documents::stats(&files, now_ns(), previous);
    document["name"] = format!("/{}", container.name).into();
    document["id"] = container.id.into();
    Ok(document)
}
