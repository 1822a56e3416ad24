//! The failures of a build, with the codes and the wording of Docker's classic builder.

use axum::http::StatusCode;
use rcon_compat::image::api::error_line;
use rcon_operations::{BuildFailure, BuildFailureCause as Cause, Builds};
use rcon_types::Failure;
use serde_json::{Value, json};

use crate::{
    http::{ApiError, error_message},
    images::{parse_name, pull_error},
};

/// The answer to a build that has not started.
pub fn refusal(failure: Failure) -> ApiError {
    match failure.field.as_deref() {
        Some(Builds::DOCKERFILE_FIELD) => {
            ApiError::bad_request(error_message(&Failure { message: root_cause(&failure), causes: Vec::new(), ..failure }))
        }
        Some("--file") => ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, failure.message),
        Some("--tag") => ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, format!("invalid reference format: {}", root_cause(&failure))),
        _ => failure.into(),
    }
}

/// The last lines of a failed build. Docker's wording lacks the line and the remedy, so rcon's precedes it as output.
pub fn lines(BuildFailure { failure, cause }: BuildFailure) -> Vec<Value> {
    let error = match cause {
        Cause::Exit { arguments, code } => {
            let mut line = error_line(&format!("The command '{}' returned a non-zero code: {code}", arguments.join(" ")));
            // `docker build` exits with it.
            line["errorDetail"]["code"] = code.into();
            line
        }
        Cause::MissingSource { keyword, path, is_in_context } => {
            let place = if is_in_context { "file not found in build context or excluded by .dockerignore: " } else { "" };
            error_line(&format!("{keyword} failed: {place}stat {path}: file does not exist"))
        }
        Cause::Pull { image, failure } => match parse_name(&image) {
            Ok(name) => error_line(&pull_error(&name, *failure).message),
            Err(malformed) => error_line(&malformed.message),
        },
        Cause::Other if failure.field.as_deref() == Some(Builds::DOCKERFILE_FIELD) => error_line(&root_cause(&failure)),
        Cause::Other => return vec![error_line(&error_message(&failure))],
    };
    vec![json!({ "stream": format!("{}\n", error_message(&failure)) }), error]
}

fn root_cause(failure: &Failure) -> String {
    failure.causes.last().unwrap_or(&failure.message).clone()
}
