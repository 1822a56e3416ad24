//! Parts of Docker that rcon does not have. Calls that clients make in passing get empty answers, all others a 501 with the alternative.

use axum::{
    Router,
    extract::Request,
    http::StatusCode,
    routing::{MethodRouter, any, get},
};
use futures::StreamExt;
use serde_json::json;
use tokio::time::timeout;

use crate::{
    Api,
    build::NO_BUILDKIT,
    http::{ApiError, json, upload},
    limits,
};

const PLUGINS: &str = "rcon has no managed plugins: run the plugin as a process or container with its socket in /run/docker/plugins";
const CHECKPOINTS: &str = "rcon does not checkpoint containers: use `docker pause`, or `docker commit` to keep their files";

pub fn routes() -> Router<Api> {
    Router::new()
        .route("/build/cancel", refuse(NO_BUILDKIT))
        .route("/session", refuse(NO_BUILDKIT))
        .route("/grpc", refuse(NO_BUILDKIT))
        .route("/plugins", get(async || json(&json!([]))))
        // `docker inspect NAME` tries plugins too, and goes on only after a 404. `plugin install` first asks for the privileges.
        .route("/plugins/{*rest}", refuse(PLUGINS).get(async || ApiError::not_found(format!("plugin not found: {PLUGINS}"))))
        .route("/containers/{id}/checkpoints", refuse(CHECKPOINTS))
        .route("/containers/{id}/checkpoints/{checkpoint}", refuse(CHECKPOINTS))
}

fn refuse(message: &'static str) -> MethodRouter<Api> {
    any(move |request: Request| async move {
        // A client that is still sending its build context would report a broken pipe instead of the message.
        let discard = upload(request.into_body()).all(|chunk| std::future::ready(chunk.is_ok()));
        let _ = timeout(limits::JSON_TIMEOUT, discard).await;
        ApiError::new(StatusCode::NOT_IMPLEMENTED, message)
    })
}
