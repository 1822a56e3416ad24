//! The logs of a service or a task: each task's log is read from its node, and the lines are merged as they arrive.

use axum::{
    extract::{Path, State},
    http::StatusCode,
};
use bytes::Bytes;
use futures::{StreamExt, stream::FuturesUnordered};
use rcon_compat::{
    container::api::{log_line, log_time_ns},
    service::log_sources::{LISTING_INTERVAL, OPEN_TIMEOUT, Reader, Sources},
};
use rcon_proto::v1::{self, read_cluster_request::Query as Read};
use rcon_rpc::{Channel, channel::NODE_HEADER, status_to_failure, tonic::Request, v1::containers_client::ContainersClient};
use rcon_rules::text::id_text;
use rcon_types::{
    Failure,
    id::{ServiceKind, TaskKind},
};
use tokio::{sync::mpsc, time::sleep};
use tokio_stream::wrappers::ReceiverStream;
use tracing::warn;

use super::{services, tasks};
use crate::{
    Api,
    http::{ApiError, ApiResult, ApiVersion, OutputStream, Query, byte_stream, frame, stream_content_type},
};

/// Lines that wait for a slow client.
const QUEUED_LINES: usize = 16;

pub async fn of_service(State(api): State<Api>, Path(id): Path<String>, version: ApiVersion, query: Query) -> ApiResult {
    let service = services::find(&api, &id).await?.0.service.unwrap_or_default();
    let selection = v1::ListTasksRequest { services: vec![id_text::<ServiceKind>(&service.id)], ..Default::default() };
    let tty = has_tty(service.spec.and_then(|spec| spec.task).as_ref());
    respond(api, selection, tty, (version, query)).await
}

pub async fn of_task(State(api): State<Api>, Path(id): Path<String>, version: ApiVersion, query: Query) -> ApiResult {
    let read = tasks::find(&api, &id).await?;
    let task = read.tasks.first().and_then(|view| view.task.as_ref()).map_or(id, |task| id_text::<TaskKind>(&task.id));
    let tty = has_tty(read.templates.first().and_then(|template| template.task.as_ref()));
    respond(api, v1::ListTasksRequest { task, ..Default::default() }, tty, (version, query)).await
}

fn has_tty(task: Option<&v1::TaskSpec>) -> bool {
    task.and_then(|task| task.container.as_ref()).is_some_and(|container| container.tty)
}

async fn respond(api: Api, selection: v1::ListTasksRequest, tty: bool, (version, query): (ApiVersion, Query)) -> ApiResult {
    let streams = [query.flag("stdout"), query.flag("stderr")];
    if streams == [false, false] {
        return Err(ApiError::bad_request("Bad parameters: you must choose at least one stream"));
    }
    let since_ns = log_time_ns(&query.text("since"))?.unwrap_or(0);
    let tail = if query.get("tail") == Some("all") { None } else { query.number("tail")? };
    let (follow, details) = (query.flag("follow"), query.flag("details"));
    let mut sources = Sources::new(v1::LogsRequest { follow, tail, since_ms: since_ns / 1_000_000, details, ..Default::default() });
    sources.update(&api.cluster.read(Read::Tasks(selection.clone())).await?.tasks);

    let (lines, body) = mpsc::channel(QUEUED_LINES);
    let channel = api.cluster.dedicated_channel();
    let output = Output { channel, lines, streams, since_ns, tty, details, timestamps: query.flag("timestamps") };
    rcon_spawn::task(async move {
        tokio::select! {
            () = merge(&api, sources, follow.then_some(selection), &output) => {}
            () = output.lines.closed() => {}
        }
    });
    Ok(byte_stream(stream_content_type(version, tty), ReceiverStream::new(body).map(Ok)))
}

/// Copies the logs of `sources`. While there is a `selection`, its tasks are listed again and again.
async fn merge(api: &Api, mut sources: Sources, mut selection: Option<v1::ListTasksRequest>, output: &Output) {
    let (mut readers, mut listings, mut gaps) = (FuturesUnordered::new(), FuturesUnordered::new(), Vec::new());
    loop {
        while readers.len() < sources.max_open()
            && let Some((task, mut reader)) = sources.start_next()
        {
            readers.push(async move { (output.copy(&mut reader).await, task, reader) });
        }
        if let Some(request) = selection.clone().filter(|_| listings.is_empty()) {
            listings.push(async move {
                sleep(LISTING_INTERVAL).await;
                api.cluster.read(Read::Tasks(request)).await
            });
        }
        tokio::select! {
            Some((outcome, task, reader)) = readers.next() => sources.finish(&task, reader, outcome),
            Some(listed) = listings.next() => match listed {
                Ok(read) => {
                    sources.update(&read.tasks);
                    // A single task has no successor to wait for.
                    let has_ended = read.tasks.iter().flat_map(|view| &view.task).all(|task| task.state().is_finished());
                    selection.take_if(|selection| !selection.task.is_empty() && has_ended);
                }
                // The service was removed, or this node was demoted; the open streams end by themselves.
                Err(error) if error.status == StatusCode::NOT_FOUND || api.cluster.control().is_err() => selection = None,
                // The managers are electing a leader.
                Err(_) => {}
            },
            else => break,
        }
        // An error frame would end a client that follows, so until the end these go to the daemon's log only.
        gaps.extend(sources.take_warnings().into_iter().inspect(|gap| warn!(gap, "the logs of a service are incomplete")));
    }
    gaps.extend(sources.take_warnings());
    if !gaps.is_empty() {
        let message = format!("Error grabbing logs: warning: incomplete log stream: {}\n", gaps.join("; "));
        output.send(OutputStream::SystemError, message.into_bytes()).await;
    }
}

/// Where lines go, and in which form.
struct Output {
    channel: Channel,
    lines: mpsc::Sender<Bytes>,
    /// Whether standard output and standard error are wanted.
    streams: [bool; 2],
    since_ns: u64,
    tty: bool,
    details: bool,
    timestamps: bool,
}

impl Output {
    /// Copies what follows the reader's position, until its stream ends.
    async fn copy(&self, reader: &mut Reader) -> Result<(), Failure> {
        let mut request = Request::new(reader.cursor.resume());
        request.metadata_mut().insert(NODE_HEADER, reader.node.to_string().parse().expect("an id has only letters and digits"));
        request.set_timeout(OPEN_TIMEOUT);
        let mut chunks = ContainersClient::new(self.channel.clone()).logs(request).await.map_err(status_to_failure)?.into_inner();
        let origin = origin(reader);
        let outcome = loop {
            match chunks.message().await {
                Ok(Some(chunk)) => self.send_lines(reader.cursor.push(chunk), &origin).await,
                ended => break ended.map(drop),
            }
        };
        self.send_lines(reader.cursor.flush(), &origin).await;
        outcome.map_err(status_to_failure)
    }

    async fn send_lines(&self, lines: Vec<v1::LogChunk>, origin: &str) {
        for line in lines {
            let is_error = line.stream == 2;
            if !self.streams[usize::from(is_error)] || line.time_ns < self.since_ns {
                continue;
            }
            let details = if line.details.is_empty() { origin.to_owned() } else { format!("{origin},{}", line.details) };
            let mut text = log_line(&line, self.timestamps, self.details.then_some(details.as_str()));
            // Without frames, another task's line would continue this one.
            if self.tty && !text.ends_with(b"\n") {
                text.push(b'\n');
            }
            self.send(if is_error { OutputStream::Stderr } else { OutputStream::Stdout }, text).await;
        }
    }

    async fn send(&self, stream: OutputStream, text: Vec<u8>) {
        // This fails when the client has gone, which ends the merge.
        let _ = self.lines.send(if self.tty { text.into() } else { frame(stream, &text) }).await;
    }
}

/// The details by which the CLI tells the tasks apart.
fn origin(reader: &Reader) -> String {
    let (service, task) = reader.view.task.as_ref().map(|task| (&task.service_id[..], &task.id[..])).unwrap_or_default();
    let (node, service, task) = (reader.node, id_text::<ServiceKind>(service), id_text::<TaskKind>(task));
    format!("com.docker.swarm.node.id={node},com.docker.swarm.service.id={service},com.docker.swarm.task.id={task}")
}
