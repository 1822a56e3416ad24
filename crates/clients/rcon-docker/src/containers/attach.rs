//! Attaching to a container's main process, and the size of its terminal.

use std::future::ready;

use axum::{
    body::{Body, to_bytes},
    extract::State,
    http::{HeaderMap, StatusCode, header::CONTENT_LENGTH},
    response::IntoResponse,
};
use futures::{StreamExt, stream};
use rcon_clock::now_ns;
use rcon_compat::container::api::{console_size, stdin_once};
use rcon_proto::v1::{self, ContainerState, stream_up::Up};
use tokio::time::timeout;

use super::{
    logs::{has_log, origin},
    lookup::{Container, require_running, require_unpaused},
    session::{self, Input, Outputs, Session},
    transport,
};
use crate::{
    Api,
    http::{ApiError, ApiResult, ApiVersion, Query, hijack_with},
    limits,
};

pub async fn attach(
    State(api): State<Api>,
    (version, query, headers): (ApiVersion, Query, HeaderMap),
    container: Container,
    body: Body,
) -> ApiResult {
    if headers.contains_key(CONTENT_LENGTH) {
        // Some clients repeat the parameters in a body, which is no input.
        let _ = timeout(limits::JSON_TIMEOUT, to_bytes(body, limits::SMALL_JSON_BYTES)).await;
    }
    let session = open(&api, &container, &query, |stream| query.flag(stream)).await?;
    Ok(transport::raw(&headers, version, container.view.tty, session))
}

pub async fn attach_websocket(
    State(api): State<Api>,
    version: ApiVersion,
    query: Query,
    headers: HeaderMap,
    container: Container,
) -> ApiResult {
    let handshake = transport::websocket_handshake(&headers)?;
    let session = open(&api, &container, &query, |stream| query.flag(stream) || !version.at_least(42)).await?;
    Ok(hijack_with(handshake, move |connection| transport::websocket(connection, version, session)))
}

/// Attaches before the response is sent, so a client that starts the container after that misses nothing.
async fn open(api: &Api, container: &Container, query: &Query, wants: impl Fn(&str) -> bool) -> ApiResult<Session> {
    let (containers, view) = (&api.operations.containers, &container.view);
    let keys = session::detach_keys(&query.text("detachKeys"))?;
    require_unpaused(view, &container.name, "attach")?;
    if view.state() == ContainerState::Restarting {
        require_running(view)?;
    }
    let wanted = Outputs { stdout: wants("stdout"), stderr: wants("stderr") };
    let mut session = Session { input: None, output: stream::empty().boxed() };
    let stdin = wants("stdin") && view.life.as_ref().is_some_and(|life| life.open_stdin);
    // With nothing to copy, Docker ends the connection at once, unless the container's input closes with its client.
    let has_streams = stdin || wanted.stdout || wanted.stderr || (stdin_once(view) && !view.tty);
    if query.flag("stream") && has_streams {
        let (sender, queue) = session::input_queue();
        let head = v1::AttachHead { container: view.id.clone(), stdin, size: console_size(view), patient: true };
        session.output = session::output(containers.attach(head, queue.chain(stream::pending()).boxed()).await?, wanted);
        session.input = stdin.then(|| Input {
            sender,
            detach_keys: view.tty.then_some(keys),
            at_end: if stdin_once(view) && !view.tty { Up::StdinClosed(true) } else { Up::Detach(true) },
            flushes_by_detaching: true,
        });
    }
    if query.flag("logs") && has_log(view) {
        // What is logged from now on comes through the attachment.
        let attached_ns = now_ns();
        let entries = containers.logs(v1::LogsRequest { container: view.id.clone(), ..Default::default() }).await?;
        let earlier = entries.filter_map(move |entry| {
            ready(
                entry
                    .ok()
                    .filter(|entry| entry.time_ns <= attached_ns && wanted.has(origin(entry)))
                    .map(|entry| (origin(&entry), entry.data)),
            )
        });
        session.output = earlier.chain(session.output).boxed();
    }
    Ok(session)
}

pub async fn resize(State(api): State<Api>, query: Query, Container { view, .. }: Container) -> ApiResult {
    let size = window_size(&query)?;
    require_running(&view)?;
    api.operations.containers.resize(&view.id, size).await?;
    let (height, width) = (size.rows.to_string(), size.columns.to_string());
    api.operations.containers.record_event(&view.id, "resize", &[("height", height.as_str()), ("width", width.as_str())]);
    Ok(StatusCode::OK.into_response())
}

/// The parameters `h` and `w`.
pub fn window_size(query: &Query) -> ApiResult<v1::WindowSize> {
    let number = |parameter: &str, what: &str| {
        let text = query.text(parameter);
        text.parse::<u32>().map_err(|_| ApiError::bad_request(format!("invalid resize {what} {text:?}: not a number in range")))
    };
    Ok(v1::WindowSize { rows: number("h", "height")?, columns: number("w", "width")? })
}
