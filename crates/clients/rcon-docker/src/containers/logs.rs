//! A container's log.

use std::future::ready;

use axum::{extract::State, http::StatusCode};
use bytes::Bytes;
use futures::StreamExt;
use rcon_compat::container::{
    api::{log_line, log_time_ns},
    is_up,
};
use rcon_proto::v1;

use super::{lookup::Container, session::Outputs};
use crate::{
    Api,
    http::{ApiError, ApiResult, ApiVersion, OutputStream, Query, byte_stream, error_message, frame, stream_content_type},
};

const NANOS_PER_MS: u64 = 1_000_000;

pub async fn logs(State(api): State<Api>, version: ApiVersion, query: Query, Container { view, .. }: Container) -> ApiResult {
    let wanted = Outputs { stdout: query.flag("stdout"), stderr: query.flag("stderr") };
    if !wanted.stdout && !wanted.stderr {
        return Err(ApiError::bad_request("Bad parameters: you must choose at least one stream"));
    }
    if !has_log(&view) {
        return Err(ApiError::new(StatusCode::NOT_IMPLEMENTED, "configured logging driver does not support reading"));
    }
    let (since_ns, until_ns) = (log_time_ns(&query.text("since"))?.unwrap_or(0), log_time_ns(&query.text("until"))?);
    let (timestamps, details, tty) = (query.flag("timestamps"), query.flag("details"), view.tty);
    let request = v1::LogsRequest {
        follow: query.flag("follow") && is_up(&view),
        container: view.id,
        // Anything but a number of lines is all of them.
        tail: query.get("tail").and_then(|lines| lines.parse().ok()),
        since_ms: since_ns / NANOS_PER_MS,
        until_ms: until_ns.map_or(0, |until| until.div_ceil(NANOS_PER_MS)),
        timestamps,
        details,
    };
    let period = since_ns..=until_ns.unwrap_or(u64::MAX);
    // One entry a chunk: many clients take a chunk for a frame.
    let chunks = api.operations.containers.logs(request).await?.filter_map(move |entry| {
        ready(match entry {
            Ok(entry) if wanted.has(origin(&entry)) && period.contains(&entry.time_ns) => {
                let line = log_line(&entry, timestamps, details.then_some(entry.details.as_str()));
                Some(Ok(if tty { Bytes::from(line) } else { frame(origin(&entry), &line) }))
            }
            Ok(_) => None,
            Err(failure) if tty => Some(Err(failure)),
            Err(failure) => Some(Ok(frame(OutputStream::SystemError, error_message(&failure).as_bytes()))),
        })
    });
    Ok(byte_stream(stream_content_type(version, tty), chunks))
}

pub fn has_log(container: &v1::ContainerView) -> bool {
    container.life.as_ref().and_then(|life| life.log.as_ref()).is_some_and(|log| log.driver != "none")
}

pub const fn origin(entry: &v1::LogChunk) -> OutputStream {
    if entry.stream == 2 { OutputStream::Stderr } else { OutputStream::Stdout }
}
