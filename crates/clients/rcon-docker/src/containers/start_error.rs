//! The status and the words with which Docker answers a start that fails.

use axum::http::StatusCode;
use rcon_proto::v1;
use rcon_types::{Failure, failure::Reason};

use crate::http::{ApiError, error_message};

pub fn start_error(container: &v1::ContainerView, failure: Failure) -> ApiError {
    if matches!(failure.exit_code, Some(126 | 127)) {
        return ApiError::bad_request(not_runnable(&container.command, &failure));
    }
    let message = error_message(&failure);
    let joins_ipc = container.security.as_ref().is_some_and(|security| security.ipc.starts_with("container:"));
    // Clients match Docker's words: test frameworks retry with another port, and the CLI derives its exit code.
    let with_words = |words: &str| format!("{}: {words}", error_message(&Failure { hint: None, ..failure.clone() }));
    match failure.reason {
        Some(Reason::AddressInUse) => ApiError::new(StatusCode::FORBIDDEN, with_words("Address already in use")),
        Some(Reason::PortAllocated) => ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, with_words("port is already allocated")),
        Some(Reason::PortInUse) => ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, with_words("address already in use")),
        Some(Reason::PortUnusable | Reason::LinkNotRunning) => ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, message),
        Some(Reason::MissingSubpath) => ApiError::not_found(message),
        Some(Reason::InvalidRuntimeSetting) => ApiError::bad_request(message),
        Some(Reason::NamespaceOwnerNotRunning) if joins_ipc => ApiError::conflict(message),
        _ if failure.exit_code.is_some() => ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, message),
        _ => failure.into(),
    }
}

/// Why a command could not be run. Docker's CLI derives its exit code from these words.
pub fn not_runnable(command: &[String], failure: &Failure) -> String {
    let program = command.first().map_or("", String::as_str);
    let reason = match failure.exit_code {
        Some(127) if program.contains('/') => "no such file or directory",
        Some(127) => "executable file not found in $PATH",
        _ if failure.reason == Some(Reason::ExecFormat) => "exec format error",
        _ => "permission denied",
    };
    format!("unable to start container process: exec: {program:?}: {reason}")
}
