//! The HTTP client below `instant-acme`. It bounds requests, and keeps what the library drops: `Retry-After`, and whole responses.

use std::{
    pin::Pin,
    sync::{Arc, Mutex},
    time::Duration,
};

use http_body_util::BodyExt;
use hyper::{
    HeaderMap, Method, Request, Response, StatusCode,
    body::Bytes,
    header::{DATE, RETRY_AFTER},
};
use instant_acme::{BodyWrapper, BytesResponse, HttpClient, Problem};
use rcon_types::MutexExt;
use reqwest::{Client, ClientBuilder, redirect::Policy};
use rustls::{ClientConfig, RootCertStore};
use time::{OffsetDateTime, format_description::well_known::Rfc2822};
use tokio::sync::Semaphore;

use crate::{
    AcmeError,
    error::root_cause,
    limits::{CA_REQUEST, CA_REQUESTS, CA_RESPONSE_BYTES},
};

type Recorded = Arc<Mutex<(HeaderMap, Bytes)>>;

/// Clones share the connections and the limit on concurrent requests.
#[derive(Clone)]
pub(crate) struct Http {
    client: Client,
    permits: Arc<Semaphore>,
    is_exclusive: bool,
    last_response: Option<Recorded>,
}

impl Http {
    /// Honours `HTTPS_PROXY` and `NO_PROXY`.
    pub(crate) fn new(roots: RootCertStore) -> Result<Self, AcmeError> {
        let builder = tls(roots).map(builder).map_err(|error| AcmeError::unavailable(&error.to_string()))?;
        let client = builder.https_only(true).timeout(CA_REQUEST).build().map_err(|error| AcmeError::unavailable(&root_cause(&error)))?;
        Ok(Self { client, permits: Arc::new(Semaphore::new(CA_REQUESTS)), is_exclusive: false, last_response: None })
    }

    /// A client for one sequence of requests, whose clones remember the last response.
    pub(crate) fn recording(&self) -> Self {
        Self { last_response: Some(Recorded::default()), ..self.clone() }
    }

    /// A client whose requests overlap with no others.
    pub(crate) fn exclusive(self) -> Self {
        Self { is_exclusive: true, ..self }
    }

    pub(crate) fn last_response(&self) -> (HeaderMap, Bytes) {
        self.last_response.as_ref().map(|last| last.locked().clone()).unwrap_or_default()
    }

    async fn send(self, request: Request<BodyWrapper<Bytes>>) -> Result<BytesResponse, AcmeError> {
        let (head, body) = request.into_parts();
        let body = body.collect().await.map(|body| body.to_bytes()).unwrap_or_default();
        let (parts, body) = self.exchange(head.method, &head.uri.to_string(), head.headers, body.into()).await?.into_parts();
        Ok(BytesResponse { parts, body: Box::new(body) })
    }

    /// The statuses 429 and 503 are errors.
    pub(crate) async fn exchange(
        &self,
        method: Method,
        url: &str,
        headers: HeaderMap,
        body: Vec<u8>,
    ) -> Result<Response<Bytes>, AcmeError> {
        let failed = |error: reqwest::Error| AcmeError::unavailable(&root_cause(&error));
        let _permit = self.permits.acquire_many(if self.is_exclusive { CA_REQUESTS as u32 } else { 1 }).await;
        let mut response = self.client.request(method, url).headers(headers).body(body).send().await.map_err(failed)?;
        let body = read_body(&mut response, CA_RESPONSE_BYTES).await.map_err(failed)?;
        let body = Bytes::from(body.ok_or_else(|| AcmeError::unavailable("its response is too large"))?);
        let (status, headers) = (response.status(), std::mem::take(response.headers_mut()));
        if matches!(status, StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE) {
            let detail = serde_json::from_slice::<Problem>(&body).ok().and_then(|problem| problem.detail);
            let detail = detail.unwrap_or_else(|| status.to_string());
            return Err(AcmeError::throttled(status == StatusCode::TOO_MANY_REQUESTS, &detail, retry_after(&headers)));
        }
        if let Some(last) = &self.last_response {
            *last.locked() = (headers.clone(), body.clone());
        }
        let (mut parts, ()) = Response::new(()).into_parts();
        (parts.status, parts.headers) = (status, headers);
        Ok(Response::from_parts(parts, body))
    }
}

impl HttpClient for Http {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, instant_acme::Error>> + Send>> {
        let client = self.clone();
        Box::pin(async move { client.send(request).await.map_err(|error| instant_acme::Error::Other(Box::new(error))) })
    }
}

/// TLS on ring.
pub(crate) fn tls(roots: RootCertStore) -> Result<ClientConfig, rustls::Error> {
    let provider = Arc::new(rcon_identity::crypto_provider());
    let tls = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    Ok(tls.with_root_certificates(roots).with_no_client_auth())
}

/// A client that follows no redirect.
pub(crate) fn builder(tls: ClientConfig) -> ClientBuilder {
    Client::builder().user_agent(concat!("rcon/", env!("CARGO_PKG_VERSION"))).tls_backend_preconfigured(tls).redirect(Policy::none())
}

/// A client for a manager's other requests. It trusts the host's root certificates, and follows no redirect.
///
/// # Errors
/// When TLS cannot be set up.
pub fn web_client(timeout: Duration) -> Result<Client, String> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    builder(tls(roots).map_err(|error| error.to_string())?).timeout(timeout).build().map_err(|error| root_cause(&error))
}

/// `None` if it has more than `limit` bytes.
pub(crate) async fn read_body(response: &mut reqwest::Response, limit: usize) -> Result<Option<Vec<u8>>, reqwest::Error> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        if body.len() + chunk.len() > limit {
            return Ok(None);
        }
        body.extend_from_slice(&chunk);
    }
    Ok(Some(body))
}

/// Seconds, or a date by the server's clock (RFC 9110, section 10.2.3).
pub fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let value = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    let date = |text: &str| OffsetDateTime::parse(text, &Rfc2822).ok();
    value.parse().ok().map(Duration::from_secs).or_else(|| {
        let now = headers.get(DATE).and_then(|now| date(now.to_str().ok()?)).unwrap_or_else(OffsetDateTime::now_utc);
        Some(Duration::try_from(date(value)? - now).unwrap_or_default())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        for (value, seconds) in [("120", Some(120)), ("Fri, 31 Dec 1999 23:59:59 GMT", Some(59)), ("soon", None), ("-1", None)] {
            let headers =
                [(RETRY_AFTER, value), (DATE, "Fri, 31 Dec 1999 23:59:00 GMT")].map(|(name, value)| (name, value.parse().unwrap()));
            assert_eq!(retry_after(&HeaderMap::from_iter(headers)), seconds.map(Duration::from_secs), "{value}");
        }
    }
}
