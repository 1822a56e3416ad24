//! Error responses: a status code and `{"message": …}`.

use axum::{
    http::StatusCode,
    response::{IntoResponse, Response},
};
use rcon_rpc::{status_to_failure, tonic::Status};
use rcon_types::{Failure, FailureKind};
use serde_json::json;

/// What a handler returns.
pub type ApiResult<T = Response> = Result<T, ApiError>;

/// A refused or failed request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApiError {
    pub status: StatusCode,
    pub message: String,
}

impl ApiError {
    pub fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into() }
    }

    pub fn bad_request(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub fn not_found(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, message)
    }

    pub fn conflict(message: impl Into<String>) -> Self {
        Self::new(StatusCode::CONFLICT, message)
    }
}

/// A failure on one line: its message, causes and hint.
pub fn error_message(failure: &Failure) -> String {
    let chain = failure.causes.iter().fold(failure.message.clone(), |text, cause| format!("{text}: {cause}"));
    match &failure.hint {
        Some(hint) => format!("{chain} (hint: {hint})"),
        None => chain,
    }
}

impl From<Failure> for ApiError {
    fn from(failure: Failure) -> Self {
        let status = match failure.kind {
            FailureKind::InvalidArgument => StatusCode::BAD_REQUEST,
            FailureKind::Unauthenticated => StatusCode::UNAUTHORIZED,
            FailureKind::PermissionDenied => StatusCode::FORBIDDEN,
            FailureKind::NotFound => StatusCode::NOT_FOUND,
            FailureKind::AlreadyExists | FailureKind::FailedPrecondition | FailureKind::Conflict => StatusCode::CONFLICT,
            FailureKind::Unimplemented => StatusCode::NOT_IMPLEMENTED,
            FailureKind::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
            FailureKind::DeadlineExceeded | FailureKind::ResourceExhausted | FailureKind::Internal => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Self::new(status, error_message(&failure))
    }
}

impl From<Status> for ApiError {
    fn from(status: Status) -> Self {
        status_to_failure(status).into()
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        (self.status, super::json(&json!({ "message": self.message }))).into_response()
    }
}

/// Gives a 404 the wording that clients match.
pub trait OrNotFound<T> {
    /// Converts the error, and replaces its message if it is a 404.
    fn or_not_found(self, message: impl FnOnce() -> String) -> ApiResult<T>;
}

impl<T, E: Into<ApiError>> OrNotFound<T> for Result<T, E> {
    fn or_not_found(self, message: impl FnOnce() -> String) -> ApiResult<T> {
        self.map_err(Into::into).map_err(|error| if error.status == StatusCode::NOT_FOUND { ApiError::not_found(message()) } else { error })
    }
}
