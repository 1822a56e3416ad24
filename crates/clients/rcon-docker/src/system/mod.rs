//! The routes of the daemon as a whole: ping, version, info, events and disk usage.

mod disk_usage;

use std::future::ready;

use axum::{Router, extract::State, response::IntoResponse, routing::get};
use futures::StreamExt;
use rcon_compat::{container::api::log_time_ns, event, info};
use time::{OffsetDateTime, format_description::well_known::Rfc3339};
use tracing::warn;

use crate::{
    Api,
    http::{ApiResult, ApiVersion, Query, json, json_lines},
};

pub fn routes() -> Router<Api> {
    Router::new()
        .route("/_ping", get(ping))
        .route("/version", get(version))
        .route("/info", get(info))
        .route("/events", get(events))
        .route("/system/df", get(disk_usage::measure))
}

async fn ping(State(api): State<Api>) -> ApiResult {
    let headers = [
        ("cache-control", "no-cache, no-store, must-revalidate"),
        ("pragma", "no-cache"),
        // Version 1 makes clients call `/build`. With 2 they would report a failed BuildKit session.
        ("builder-version", "1"),
        ("swarm", api.cluster.ping_header()),
    ];
    Ok((headers, "OK").into_response())
}

async fn version(State(api): State<Api>) -> ApiResult {
    let host = api.operations.system.info().await?;
    Ok(json(&info::api::version(&host, &ApiVersion::MINIMUM.to_string(), &ApiVersion::CURRENT.to_string())))
}

async fn info(State(api): State<Api>, version: ApiVersion) -> ApiResult {
    let host = api.operations.system.info().await?;
    let swarm = Box::pin(api.cluster.swarm_info()).await;
    let mut document = info::api::document(&host, &api.operations.system.daemon_id(), swarm, version.0);
    // Clients ask for the events until this time, so it needs their precision.
    let now = OffsetDateTime::from_unix_timestamp_nanos(rcon_clock::now_ns().into()).ok().and_then(|now| now.format(&Rfc3339).ok());
    document["SystemTime"] = now.unwrap_or_default().into();
    Ok(json(&document))
}

/// The stream ends if the client is so slow that events were lost; clients then reconnect with `since`.
async fn events(State(api): State<Api>, query: Query) -> ApiResult {
    // Unlike an absent `since`, zero replays all that is kept.
    let since = query.get("since").filter(|text| !text.starts_with('-')).map(log_time_ns).transpose()?.map(Option::unwrap_or_default);
    let (request, range) = event::api::request(since, log_time_ns(&query.text("until"))?, query.filters()?)?;
    let events = api.operations.system.events(request)?.filter_map(move |event| {
        let event = event.inspect_err(|failure| warn!(%failure, "an event stream of the Docker API was closed")).ok();
        ready(event.filter(|event| range.contains(&event.time_ns)).map(|event| event::api::document(&event)))
    });
    Ok(json_lines(events))
}
