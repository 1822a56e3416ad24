//! Request bodies: JSON documents, which are read whole, and archives, which are streamed.

use std::io;

use axum::{
    body::Body,
    extract::{FromRequest, Request},
    http::{StatusCode, header::CONTENT_TYPE},
};
use futures::StreamExt;
use hyper::body::Body as _;
use rcon_operations::Upload;
use rcon_types::go_json;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::{sync::Semaphore, time::timeout};

use super::{ApiError, ApiResult};
use crate::limits;

/// The bytes that large JSON bodies may still take, on all connections together.
static BUDGET: Semaphore = Semaphore::const_new(limits::JSON_BUDGET_BYTES);

/// A body that is read by Go's rules (see [`go_json`]). An empty body is refused.
pub struct JsonBody<T>(pub T);

impl<T: DeserializeOwned, S: Sync> FromRequest<S> for JsonBody<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &S) -> ApiResult<Self> {
        let OptionalJsonBody(document) = OptionalJsonBody::<T>::from_request(request, &()).await?;
        document.map(Self).ok_or_else(|| ApiError::bad_request("invalid JSON: got EOF while reading request body"))
    }
}

/// The same, but an empty body is `None`. A body that is declared as another type than JSON is refused.
pub struct OptionalJsonBody<T>(pub Option<T>);

impl<T: DeserializeOwned, S: Sync> FromRequest<S> for OptionalJsonBody<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &S) -> ApiResult<Self> {
        let declared = request.headers().get(CONTENT_TYPE).map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned());
        match (read_json(request.into_body()).await?, declared.filter(|declared| !may_be_json(declared))) {
            (Some(_), Some(other)) => {
                Err(ApiError::bad_request(format!("unsupported Content-Type header ({other}): must be 'application/json'")))
            }
            (document, _) => Ok(Self(document)),
        }
    }
}

/// `curl -d` declares every body as a form. Docker refuses that, but scripts that were written against rcon rely on it.
fn may_be_json(content_type: &str) -> bool {
    let media_type = content_type.split(';').next().unwrap_or_default().trim();
    ["application/json", "application/x-www-form-urlencoded"].iter().any(|accepted| media_type.eq_ignore_ascii_case(accepted))
}

/// Reads a body by Go's rules, whatever type it is declared as; `None` if it is empty.
pub async fn read_json<T: DeserializeOwned>(body: Body) -> ApiResult<Option<T>> {
    let too_slow = |_| ApiError::new(StatusCode::REQUEST_TIMEOUT, format!("the request body took more than {:?}", limits::JSON_TIMEOUT));
    let bytes = timeout(limits::JSON_TIMEOUT, read_whole(body)).await.map_err(too_slow)??;
    if bytes.trim_ascii().is_empty() {
        return Ok(None);
    }
    let invalid = |error: serde_json::Error| ApiError::bad_request(format!("invalid JSON: {error}"));
    let value: Value = serde_json::from_slice(&bytes).map_err(invalid)?;
    go_json::from_value(value).map(Some).map_err(invalid)
}

async fn read_whole(body: Body) -> ApiResult<Vec<u8>> {
    let too_large = || {
        let message = format!("the request body is larger than the limit of {} bytes", limits::MAX_JSON_BYTES);
        ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, message)
    };
    let busy = |_| ApiError::new(StatusCode::TOO_MANY_REQUESTS, "too many large requests are in transit; try again");
    let mut is_too_large = body.size_hint().lower() > limits::MAX_JSON_BYTES as u64;
    let (mut bytes, mut permits, mut chunks) = (Vec::new(), Vec::new(), body.into_data_stream());
    while let Some(chunk) = chunks.next().await {
        let chunk = chunk.map_err(|error| ApiError::bad_request(format!("could not read the request body: {error}")))?;
        is_too_large |= bytes.len() + chunk.len() > limits::MAX_JSON_BYTES;
        if is_too_large {
            // The rest is read and discarded: many clients do not look at the response before they have sent everything.
            (bytes, permits) = (Vec::new(), Vec::new());
            continue;
        }
        if bytes.len() + chunk.len() > limits::SMALL_JSON_BYTES {
            permits.push(BUDGET.try_acquire_many(u32::try_from(chunk.len()).unwrap_or(u32::MAX)).map_err(busy)?);
        }
        bytes.extend_from_slice(&chunk);
    }
    if is_too_large { Err(too_large()) } else { Ok(bytes) }
}

/// A body as an archive. It ends with an error if the client stalls or goes away.
pub fn upload(body: Body) -> Upload {
    let chunks = tokio_stream::StreamExt::timeout(body.into_data_stream(), limits::UPLOAD_IDLE_TIMEOUT);
    chunks.map(|chunk| chunk.map_err(io::Error::from)?.map_err(io::Error::other)).boxed()
}
