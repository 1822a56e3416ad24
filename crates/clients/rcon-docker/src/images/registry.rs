//! Questions to registries: logins, searches and manifests.

use std::time::Instant;

use axum::{
    body::Body,
    extract::{Path, State},
    http::{HeaderMap, StatusCode},
};
use rcon_compat::image::api::{self as docker, AuthConfig, Search};
use rcon_proto::v1;
use rcon_types::{Failure, FailureKind};
use serde_json::json;

use super::{Call, credentials, lookups::Lookup, parse_name};
use crate::{
    Api,
    http::{ApiError, ApiResult, error_message, json, read_json},
};

/// Checks credentials. The client keeps them, the daemon does not.
pub async fn log_in(State(api): State<Api>, body: Body) -> ApiResult {
    // Docker does not look at the type of this body.
    let auth: AuthConfig = read_json(body).await?.ok_or_else(|| ApiError::bad_request("invalid JSON: the request body is empty"))?;
    let request = v1::LogInRequest { host: auth.host(), credentials: auth.credentials() };
    let answer = Box::pin(api.operations.images.log_in(request)).await.map_err(registry_error)?;
    Ok(json(&json!({"Status": "Login Succeeded", "IdentityToken": answer.identity_token})))
}

pub async fn distribution(State(api): State<Api>, Path(path): Path<String>, headers: HeaderMap) -> ApiResult {
    let name = path.strip_suffix("/json").ok_or_else(|| ApiError::not_found("page not found"))?;
    let name = parse_name(name)?.to_string();
    let found = Box::pin(api.operations.images.distribution(&name, credentials(&headers))).await;
    let digest = found.as_ref().ok().map(|found| found.digest.clone());
    api.lookups.record(Lookup { image: name, digest, answered: Instant::now() });
    Ok(json(&docker::distribution(&found.map_err(registry_error)?)))
}

pub(super) async fn search(call: &Call) -> ApiResult {
    let limit = call.query.number("limit")?.unwrap_or(0);
    let search = Search::parse(&call.query.text("term"), limit, &call.query.filters_of(&Search::FILTERS)?)?;
    Ok(json(&call.images().search(&search, call.credentials.clone()).await.map_err(registry_error)?))
}

/// A registry's refusal is a 401 and its outage a 500. A 503 would tell Docker's clients that this node is not a manager.
pub fn registry_error(failure: Failure) -> ApiError {
    match failure.kind {
        // The hint is to log in with rconctl.
        FailureKind::PermissionDenied => {
            ApiError::new(StatusCode::UNAUTHORIZED, format!("unauthorized: {}", error_message(&Failure { hint: None, ..failure })))
        }
        FailureKind::Unavailable => ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, error_message(&failure)),
        _ => failure.into(),
    }
}
