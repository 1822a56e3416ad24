//! What a registry, or the way to it, had against a request.

use rcon_types::{FailureKind, go_json};
use serde::Deserialize;
use thiserror::Error;

/// A refusal or a failure.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum RegistryError {
    /// It wants to know who asks, or does not let that one.
    #[error("access is denied{}", reason(.0))]
    Denied(String),
    /// It has no such thing.
    #[error("not found{}", reason(.0))]
    Missing(String),
    /// It has had enough of us for now.
    #[error("rate limit exceeded{}", reason(.0))]
    Busy(String),
    /// Nobody answers as a registry does.
    #[error("no answer: {0}")]
    Unreachable(String),
    /// Its TLS certificate was refused.
    #[error("its certificate is not trusted: {0}")]
    Untrusted(String),
    /// Anything else.
    #[error("{0}")]
    Other(String),
}

fn reason(text: &str) -> String {
    if text.is_empty() { String::new() } else { format!(": {text}") }
}

impl RegistryError {
    /// Whether another attempt may succeed.
    pub(crate) fn is_passing(&self) -> bool {
        matches!(self, Self::Busy(_) | Self::Unreachable(_))
    }

    /// What a caller can do about it.
    pub(crate) fn kind_and_hint(&self) -> (FailureKind, Option<&'static str>) {
        match self {
            Self::Denied(_) => (
                FailureKind::PermissionDenied,
                Some("check the name, and log in with `rconctl login`: many registries also deny access to images that do not exist"),
            ),
            Self::Missing(_) => (FailureKind::NotFound, Some("check the name and the tag")),
            Self::Busy(_) => (FailureKind::ResourceExhausted, Some("try again later, log in, or set registry_mirrors in rcond.toml")),
            Self::Unreachable(_) => (
                FailureKind::Unavailable,
                Some("check the name and this host's network; list a registry without TLS under insecure_registries in rcond.toml"),
            ),
            Self::Untrusted(_) => (
                FailureKind::Unavailable,
                Some("put its CA certificate into HOST[:PORT]/ca.crt below registry_certificates (/etc/docker/certs.d)"),
            ),
            Self::Other(_) => (FailureKind::Unavailable, None),
        }
    }

    /// What a response with an error status says.
    pub(crate) fn of_response(status: u16, body: &[u8]) -> Self {
        let (code, message) = match go_json::from_slice::<ErrorBody>(body) {
            Ok(ErrorBody { errors, details }) => {
                let messages = errors.iter().map(|error| error.message.as_str()).chain([details.as_str()]).filter(|text| !text.is_empty());
                (errors.first().map(|error| error.code.clone()).unwrap_or_default(), one_line(&Vec::from_iter(messages).join("; ")))
            }
            // The error page of a web server says no more than its status.
            Err(_) if body.trim_ascii_start().starts_with(b"<") => (String::new(), String::new()),
            Err(_) => (String::new(), one_line(&String::from_utf8_lossy(body))),
        };
        match (status, code.as_str()) {
            (429, _) | (_, "TOOMANYREQUESTS") => Self::Busy(message),
            (408 | 500..=599, _) => Self::Unreachable(format!("HTTP status {status}{}", reason(&message))),
            (401 | 403, _) | (_, "UNAUTHORIZED" | "DENIED") => Self::Denied(message),
            (404, _) | (_, "MANIFEST_UNKNOWN" | "NAME_UNKNOWN" | "BLOB_UNKNOWN") => Self::Missing(message),
            (413, _) => Self::Other("HTTP status 413: the registry, or a proxy in front of it, limits the size of uploads".to_owned()),
            _ => Self::Other(format!("HTTP status {status}{}", reason(&message))),
        }
    }

    /// The same error, said of the registry's token service.
    pub(crate) fn of_token_service(self, host: &str) -> Self {
        let error = match self {
            // It is not the image that is missing.
            Self::Missing(message) => Self::Other(format!("HTTP status 404{}", reason(&message))),
            other => other,
        };
        error.with_note(&format!("from the token service {}", host.rsplit('@').next().unwrap_or_default()))
    }

    /// Adds a circumstance to the message.
    pub(crate) fn with_note(mut self, note: &str) -> Self {
        let (Self::Denied(text)
        | Self::Missing(text)
        | Self::Busy(text)
        | Self::Unreachable(text)
        | Self::Untrusted(text)
        | Self::Other(text)) = &mut self;
        *text = if text.is_empty() { note.to_owned() } else { format!("{text} ({note})") };
        self
    }
}

/// The body of an error: `errors` by the distribution specification, `details` from token services.
#[derive(Default, Deserialize)]
#[serde(default)]
struct ErrorBody {
    errors: Vec<ErrorEntry>,
    details: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ErrorEntry {
    code: String,
    message: String,
}

/// A registry may say as much as it likes, and whatever it likes.
pub(crate) fn one_line(text: &str) -> String {
    text.trim().chars().map(|c| if c.is_control() { ' ' } else { c }).take(300).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_docker_api_gets_the_words_of_the_registry_back() {
        let cause = RegistryError::Missing("not found: x".to_owned()).to_string();
        assert_eq!(rcon_types::failure::untyped::missing_image_detail(&cause), "not found: x");
    }

    #[test]
    fn status_and_body_decide_the_kind_and_the_message() {
        for (status, body, expected) in [
            (401, r#"{"errors": [{"code": "UNAUTHORIZED", "message": "log in", "detail": null}]}"#, "access is denied: log in"),
            (401, r#"{"details": "wrong password"}"#, "access is denied: wrong password"),
            (400, r#"{"errors": [{"code": "NAME_UNKNOWN", "message": "no such name"}]}"#, "not found: no such name"),
            (403, r#"{"errors": [{"code": "TOOMANYREQUESTS"}]}"#, "rate limit exceeded"),
            (502, "<html>Bad Gateway</html>", "no answer: HTTP status 502"),
            (400, "plain\x1b text\n", "HTTP status 400: plain  text"),
        ] {
            assert_eq!(RegistryError::of_response(status, body.as_bytes()).to_string(), expected);
        }
    }
}
