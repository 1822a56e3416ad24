//! Starting, stopping, pausing, awaiting and removing a container.

use axum::{
    extract::State,
    http::{HeaderMap, StatusCode, header::CONTENT_LENGTH},
    response::IntoResponse,
};
use futures::{FutureExt, stream};
use rcon_compat::container::{api::check_signal, is_up};
use rcon_operations::WaitCondition;
use rcon_proto::v1::{self, ContainerState};
use rcon_types::{Failure, FailureKind};
use serde_json::json;

use super::{
    lookup::{Container, require_running},
    start_error::start_error,
};
use crate::{
    Api,
    http::{ApiError, ApiResult, ApiVersion, Query, json_lines, no_content},
};

/// A longer body than this is more than `{}` or `null`.
const MAX_EMPTY_BODY_BYTES: u64 = 7;

pub async fn start(State(api): State<Api>, query: Query, headers: HeaderMap, Container { view, .. }: Container) -> ApiResult {
    let length = headers.get(CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse::<u64>().ok());
    if length.is_some_and(|length| length > MAX_EMPTY_BODY_BYTES) {
        return Err(ApiError::bad_request(
            "starting container with non-empty request body was deprecated since API v1.22 and removed in v1.24",
        ));
    }
    if query.get("checkpoint").is_some() {
        return Err(ApiError::new(StatusCode::NOT_IMPLEMENTED, "rcon does not restore containers from checkpoints"));
    }
    match view.state() {
        ContainerState::Paused => Err(ApiError::conflict("cannot start a paused container, try unpause instead")),
        ContainerState::Removing => Err(ApiError::conflict("container is marked for removal and cannot be started")),
        _ if is_up(&view) => Ok(StatusCode::NOT_MODIFIED.into_response()),
        _ => {
            let outcome = Box::pin(api.operations.containers.start(&view.id)).await;
            if outcome.is_err() && view.auto_remove {
                // Clients wait for this. If the process itself could not be started, the container is gone already.
                let _ = api
                    .operations
                    .containers
                    .remove(v1::RemoveContainerRequest { container: view.id.clone(), force: false, volumes: true })
                    .await;
            }
            started(&view, outcome)
        }
    }
}

pub async fn restart(State(api): State<Api>, query: Query, Container { view, .. }: Container) -> ApiResult {
    started(&view, Box::pin(api.operations.containers.restart(stop_request(&view, &query)?)).await)
}

fn started(container: &v1::ContainerView, outcome: Result<v1::StartContainerResponse, Failure>) -> ApiResult {
    let started = outcome.map_err(|failure| start_error(container, failure))?;
    // The response has no place for them.
    started.warnings.iter().for_each(|warning| tracing::warn!(container = container.name, "{warning}"));
    Ok(no_content())
}

pub async fn stop(State(api): State<Api>, query: Query, Container { view, .. }: Container) -> ApiResult {
    // Also for one that looks stopped: a start may be under way.
    api.operations.containers.stop(stop_request(&view, &query)?).await?;
    Ok(if is_up(&view) { no_content() } else { StatusCode::NOT_MODIFIED.into_response() })
}

fn stop_request(container: &v1::ContainerView, query: &Query) -> ApiResult<v1::StopContainerRequest> {
    check_signal(&query.text("signal"))?;
    // A negative timeout waits for ever.
    let timeout_s = query.number::<i64>("t")?.map(|seconds| u32::try_from(seconds).unwrap_or(u32::MAX));
    Ok(v1::StopContainerRequest { container: container.id.clone(), timeout_s, signal: query.text("signal") })
}

pub async fn kill(State(api): State<Api>, query: Query, Container { name, view }: Container) -> ApiResult {
    let signal = query.text("signal");
    check_signal(&signal)?;
    match api.operations.containers.kill(v1::KillContainerRequest { container: view.id.clone(), signal: signal.clone() }).await {
        Ok(()) => Ok(no_content()),
        Err(failure) => match failure.kind {
            FailureKind::InvalidArgument => Err(ApiError::bad_request(format!("cannot kill container: {name}: invalid signal: {signal}"))),
            // It was between two runs; a signal that stops it has cancelled the next.
            FailureKind::FailedPrecondition if view.state() == ContainerState::Restarting => Ok(no_content()),
            FailureKind::FailedPrecondition => {
                Err(ApiError::conflict(format!("cannot kill container: {name}: container {} is not running", view.id)))
            }
            _ => Err(failure.into()),
        },
    }
}

pub async fn pause(State(api): State<Api>, Container { view, .. }: Container) -> ApiResult {
    require_running(&view)?;
    if view.state() == ContainerState::Paused {
        return Err(ApiError::conflict(format!("Container {} is already paused", view.id)));
    }
    api.operations.containers.pause(&view.id).await?;
    Ok(no_content())
}

pub async fn unpause(State(api): State<Api>, Container { view, .. }: Container) -> ApiResult {
    if view.state() != ContainerState::Paused {
        return Err(ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, format!("Container {} is not paused", view.id)));
    }
    api.operations.containers.unpause(&view.id).await?;
    Ok(no_content())
}

/// The head of the response tells the client that its waiter is registered, so that it may start the container.
pub async fn wait(State(api): State<Api>, version: ApiVersion, query: Query, Container { view, .. }: Container) -> ApiResult {
    let condition = match query.get("condition").filter(|_| version.at_least(30)) {
        None | Some("not-running") => WaitCondition::NotRunning,
        Some("next-exit") => WaitCondition::NextExit,
        Some("removed") => WaitCondition::Removed,
        Some(other) => return Err(ApiError::bad_request(format!("invalid condition: {other:?}"))),
    };
    let document = api.operations.containers.wait_for(&view.id, condition)?.map(move |exit| {
        // Whoever waits around a start learns of its failure from the start.
        let could_not_start = condition == WaitCondition::NotRunning && (125..=127).contains(&exit.exit_code) && !exit.error.is_empty();
        json!({ "StatusCode": exit.exit_code, "Error": could_not_start.then(|| json!({ "Message": exit.error })) })
    });
    Ok(json_lines(stream::once(document)))
}

pub async fn remove(State(api): State<Api>, query: Query, Container { name, view }: Container) -> ApiResult {
    if query.flag("link") {
        return Err(remove_link().await);
    }
    let force = query.flag("force");
    let refusal = match view.state() {
        ContainerState::Running => Some("running: stop the container before removing or force remove"),
        ContainerState::Restarting => Some("restarting: stop the container before removing or force remove"),
        ContainerState::Paused => Some("paused and must be unpaused first"),
        _ => None,
    };
    if let Some(state) = refusal.filter(|_| !force) {
        return Err(ApiError::conflict(format!("cannot remove container {name:?}: container is {state}")));
    }
    api.operations.containers.remove(v1::RemoveContainerRequest { container: view.id, force, volumes: query.flag("v") }).await?;
    Ok(no_content())
}

/// A link is named `CONTAINER/ALIAS`.
pub async fn remove_link() -> ApiError {
    ApiError::new(StatusCode::NOT_IMPLEMENTED, "rcon does not remove links: create the container again without the link")
}
