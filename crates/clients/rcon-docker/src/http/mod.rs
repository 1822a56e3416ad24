//! Docker's conventions for HTTP: versions, queries, bodies, errors, streams and hijacked connections.

mod body;
mod error;
mod hijack;
mod query;
mod response;
mod version;

pub use body::{JsonBody, OptionalJsonBody, read_json, upload};
pub use error::{ApiError, ApiResult, OrNotFound, error_message};
pub use hijack::{Hangup, Hijack, RawStream, hijack, hijack_with};
pub use query::Query;
pub use response::{OutputStream, byte_stream, created, frame, json, json_lines, no_content, stream_content_type};
pub use version::ApiVersion;
