//! Running commands in a container.

use std::future::ready;

use axum::{
    extract::{Path, State},
    http::{HeaderMap, StatusCode},
    response::IntoResponse,
};
use futures::{StreamExt, stream};
use rcon_compat::container::api::{ExecConfig, ExecInstance, ExecStart};
use rcon_proto::v1::stream_up::Up;
use rcon_types::{Failure, FailureKind};
use serde_json::json;

use super::{
    attach::window_size,
    lookup::{Container, require_running, require_unpaused},
    session::{self, Input, Outputs, Session},
    start_error::not_runnable,
    transport,
};
use crate::{
    Api,
    http::{ApiError, ApiResult, ApiVersion, JsonBody, OptionalJsonBody, OutputStream, Query, created, error_message, json},
};

pub async fn create(State(api): State<Api>, Container { name, view }: Container, JsonBody(config): JsonBody<ExecConfig>) -> ApiResult {
    let instance = config.instance(view.id.clone())?;
    require_running(&view)?;
    require_unpaused(&view, &name, "exec")?;
    api.operations.containers.check_user(&view.id, &instance.head.user).await?;
    Ok(created(&json!({ "Id": api.operations.containers.create_exec(instance)? })))
}

pub async fn start(
    State(api): State<Api>,
    version: ApiVersion,
    Path(id): Path<String>,
    headers: HeaderMap,
    OptionalJsonBody(options): OptionalJsonBody<ExecStart>,
) -> ApiResult {
    let options = options.unwrap_or_default();
    let containers = &api.operations.containers;
    let instance = containers.inspect_exec(&id)?;
    let container = containers.inspect(&instance.head.container)?;
    require_running(&container)?;
    require_unpaused(&container, &container.id, "exec")?;
    let keys = session::detach_keys(&instance.detach_keys)?;
    if let Some(size) = options.size() {
        containers.resize_exec(&id, size).await?;
    }
    let (sender, queue) = session::input_queue();
    let session = match Box::pin(containers.start_exec(&id, queue)).await {
        Ok(messages) if options.detach => {
            rcon_spawn::task(messages.count());
            return Ok(StatusCode::OK.into_response());
        }
        // With nothing to copy, Docker ends the connection at once, and the process goes on.
        Ok(messages) if !(instance.head.stdin || instance.stdout || instance.stderr) => {
            rcon_spawn::task(messages.count());
            Session { input: None, output: stream::empty().boxed() }
        }
        Ok(messages) => {
            let detach_keys = instance.head.tty.then_some(keys);
            let input = Input { sender, detach_keys, at_end: Up::StdinClosed(true), flushes_by_detaching: false };
            let output = session::output(messages, Outputs { stdout: instance.stdout, stderr: instance.stderr });
            Session { input: instance.head.stdin.then_some(input), output }
        }
        // The instance is gone, has run before, or must wait.
        Err(failure) if matches!(failure.kind, FailureKind::NotFound | FailureKind::Conflict | FailureKind::ResourceExhausted) => {
            return Err(failure.into());
        }
        Err(failure) if options.detach => return Err(ApiError::bad_request(start_error(&instance, &failure))),
        // Clients show the output, and then ask for the exit code.
        Err(failure) => {
            let text = format!("{}\r\n", start_error(&instance, &failure));
            Session { input: None, output: stream::once(ready((OutputStream::Stdout, text.into()))).boxed() }
        }
    };
    Ok(transport::raw(&headers, version, options.tty, session))
}

fn start_error(instance: &ExecInstance, failure: &Failure) -> String {
    let reason =
        if matches!(failure.exit_code, Some(126 | 127)) { not_runnable(&instance.head.command, failure) } else { error_message(failure) };
    format!("OCI runtime exec failed: exec failed: {reason}")
}

pub async fn resize(State(api): State<Api>, Path(id): Path<String>, query: Query) -> ApiResult {
    let size = window_size(&query)?;
    let containers = &api.operations.containers;
    let container = containers.inspect(&containers.inspect_exec(&id)?.head.container)?;
    require_running(&container)?;
    require_unpaused(&container, &container.id, "exec")?;
    containers.resize_exec(&id, size).await?;
    Ok(StatusCode::OK.into_response())
}

pub async fn inspect(State(api): State<Api>, Path(id): Path<String>) -> ApiResult {
    Ok(json(&api.operations.containers.inspect_exec(&id)?.document()))
}
