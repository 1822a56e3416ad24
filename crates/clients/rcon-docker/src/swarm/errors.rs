//! Refusals in Swarm's words, where clients match them.

use axum::http::StatusCode;

use crate::http::{ApiError, ApiResult, Query};

/// An error that the Engine passes on from Swarm's gRPC API.
pub fn rpc_error(status: StatusCode, code: &str, description: &str) -> ApiError {
    ApiError::new(status, format!("rpc error: code = {code} desc = {description}"))
}

/// Clients read the object again and retry when they get this.
pub fn out_of_sequence() -> ApiError {
    rpc_error(StatusCode::INTERNAL_SERVER_ERROR, "Unknown", "update out of sequence")
}

/// The parameter `version`, which an update must have.
pub fn version(query: &Query, noun: &str) -> ApiResult<u64> {
    let text = query.text("version");
    text.parse()
        .map_err(|_| ApiError::bad_request(format!("invalid {noun} version '{text}': send the Version.Index that inspect returned")))
}

/// Refuses an update that is not based on the stored version.
pub fn require_version(based_on: u64, stored: u64) -> ApiResult<()> {
    if based_on == stored { Ok(()) } else { Err(out_of_sequence()) }
}

/// A manager's refusal of a change.
pub fn refused(status: rcon_rpc::tonic::Status) -> ApiError {
    let failure = rcon_rpc::status_to_failure(status);
    match failure.kind {
        rcon_types::FailureKind::Conflict => out_of_sequence(),
        rcon_types::FailureKind::FailedPrecondition => ApiError::bad_request(crate::http::error_message(&failure)),
        _ => failure.into(),
    }
}

/// `/secrets/create` and the like share their route with the objects.
pub fn require_create(segment: &str) -> ApiResult<()> {
    if segment == "create" { Ok(()) } else { Err(ApiError::not_found("page not found")) }
}
