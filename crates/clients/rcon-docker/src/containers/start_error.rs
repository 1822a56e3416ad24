//! The status and the words with which Docker answers a start that fails.

use axum::http::StatusCode;
use rcon_proto::v1;
use rcon_types::Failure;

use crate::http::{ApiError, error_message};

/// Words of a failure, Docker's status for it, and Docker's words where clients match them: test frameworks retry with another port, and
/// the CLI derives its exit code.
const CAUSES: [(&str, StatusCode, &str); 10] = [
    (" is in use by another container", StatusCode::FORBIDDEN, "Address already in use"),
    (" is in use by the gateway", StatusCode::FORBIDDEN, "Address already in use"),
    (" is published by ", StatusCode::INTERNAL_SERVER_ERROR, "port is already allocated"),
    (" is requested twice", StatusCode::INTERNAL_SERVER_ERROR, "port is already allocated"),
    (" is in use by ", StatusCode::INTERNAL_SERVER_ERROR, "address already in use"),
    ("could not publish port ", StatusCode::INTERNAL_SERVER_ERROR, ""),
    (" links to ", StatusCode::INTERNAL_SERVER_ERROR, ""),
    ("invalid volume-subpath: the volume has no ", StatusCode::NOT_FOUND, ""),
    ("cannot mount on ", StatusCode::BAD_REQUEST, ""),
    // The runtime's words for a sysctl that does not exist.
    ("open subpath in procfs failed", StatusCode::BAD_REQUEST, ""),
];

pub fn start_error(container: &v1::ContainerView, failure: Failure) -> ApiError {
    if matches!(failure.exit_code, Some(126 | 127)) {
        return ApiError::bad_request(not_runnable(&container.command, &failure));
    }
    let message = error_message(&failure);
    let joins_ipc = container.security.as_ref().is_some_and(|security| security.ipc.starts_with("container:"));
    match CAUSES.iter().find(|(words, ..)| message.contains(words)) {
        Some((_, status, "")) => ApiError::new(*status, message),
        Some((_, status, words)) => ApiError::new(*status, format!("{}: {words}", error_message(&Failure { hint: None, ..failure }))),
        None if joins_ipc && message.contains("cannot share the namespaces of container ") => ApiError::conflict(message),
        None if failure.exit_code.is_some() => ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, message),
        None => failure.into(),
    }
}

/// Why a command could not be run. Docker's CLI derives its exit code from these words.
pub fn not_runnable(command: &[String], failure: &Failure) -> String {
    let program = command.first().map_or("", String::as_str);
    let reason = match failure.exit_code {
        Some(127) if program.contains('/') => "no such file or directory",
        Some(127) => "executable file not found in $PATH",
        _ if failure.message.to_lowercase().contains("format error") => "exec format error",
        _ => "permission denied",
    };
    format!("unable to start container process: exec: {program:?}: {reason}")
}
