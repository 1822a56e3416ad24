//! Single HTTP exchanges: the connection settings, timeouts that measure silence, and what their failures mean.

use std::{
    error::Error,
    io,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use futures::{StreamExt, stream};
use reqwest::{
    Method, Proxy, RequestBuilder, Response, Url,
    header::{AUTHORIZATION, HeaderValue, RETRY_AFTER},
    redirect::Policy,
};
use time::OffsetDateTime;
use tokio::time::timeout;

use crate::{
    limits::{ERROR_BYTES, REGISTRY_CONNECT, REGISTRY_SILENCE},
    transfer::{
        RegistryError,
        endpoint::Endpoint,
        lab_guard,
        registry::{
            BlobStream,
            proxy::Proxies,
            redirect::{Redirects, shares_credentials},
            retry::{Failed, Retry},
            tls,
        },
        registry_error::one_line,
    },
};

/// The connections for one endpoint, its token service and the hosts that it redirects to.
pub(super) struct Http {
    client: reqwest::Client,
    proxies: Proxies,
    /// The endpoint may turn out not to speak TLS, so a broken handshake is expected.
    is_insecure: bool,
    has_answered: AtomicBool,
}

impl Http {
    /// Blocks.
    pub(super) fn new(endpoint: &Endpoint) -> Result<Self, RegistryError> {
        let proxies = Proxies::from_variables(|name| std::env::var(name).ok());
        let rules = proxies.clone();
        // No `read_timeout`: reqwest does not reset that timer while it sends a body, so it would end every long upload.
        let client = reqwest::Client::builder()
            .user_agent(concat!("rcon/", env!("CARGO_PKG_VERSION")))
            .tls_backend_preconfigured(tls::client_config(endpoint)?)
            .proxy(Proxy::custom(move |url| rules.for_url(url).ok().flatten()))
            // reqwest would send the authorization again from the second hop on.
            .redirect(Policy::none())
            .connect_timeout(REGISTRY_CONNECT)
            .tcp_user_timeout(REGISTRY_SILENCE)
            .build()
            .map_err(|error| RegistryError::Other(root_cause(&error)))?;
        Ok(Self { client, proxies, is_insecure: !endpoint.verify, has_answered: AtomicBool::new(false) })
    }

    pub(super) fn has_answered(&self) -> bool {
        self.has_answered.load(Ordering::Relaxed)
    }

    pub(super) fn request(&self, method: Method, url: Url, authorization: Option<&HeaderValue>) -> RequestBuilder {
        let request = self.client.request(method, url);
        match authorization {
            Some(header) => request.header(AUTHORIZATION, header.clone()),
            None => request,
        }
    }

    /// Sends a request and follows its redirects. Its authorization and its body, which may be a secret, stay with the first origin.
    pub(super) async fn follow(&self, request: RequestBuilder) -> Result<Response, Failed> {
        let first = request.build().map_err(|error| RegistryError::Other(root_cause(&error)))?;
        let (mut url, mut redirects) = (first.url().clone(), Redirects::default());
        loop {
            let is_trusted = shares_credentials(first.url(), &url);
            if first.body().is_some() && !is_trusted {
                return Err(RegistryError::Other(format!("it redirects to {}, which gets no credentials", host(&url))).into());
            }
            let mut headers = first.headers().clone();
            if !is_trusted {
                headers.remove(AUTHORIZATION);
            }
            let mut hop = self.client.request(first.method().clone(), url.clone()).headers(headers);
            if let Some(body) = first.body().and_then(|body| body.as_bytes()) {
                hop = hop.body(body.to_vec());
            }
            let response = self.send(hop, REGISTRY_SILENCE).await.map_err(|failed| at_hop(failed, first.url(), &url))?;
            match redirects.follow(first.method(), &response)? {
                Some(next) => url = next,
                None => return Ok(response),
            }
        }
    }

    /// As [`Http::execute`], with a limit on the wait for the head of the response. A long wait is not repeated.
    pub(super) async fn send(&self, request: RequestBuilder, patience: Duration) -> Result<Response, Failed> {
        timeout(patience, self.execute(request)).await.unwrap_or_else(|_| {
            let error = RegistryError::Unreachable(format!("timed out after {} s", patience.as_secs()));
            Err(Failed { error, retry: if self.has_answered() && patience <= REGISTRY_SILENCE { Retry::Backoff } else { Retry::Never } })
        })
    }

    /// Sends a request once, and follows no redirect. A transient status, such as 429 or 503, is a failure; any other response is returned.
    pub(super) async fn execute(&self, request: RequestBuilder) -> Result<Response, Failed> {
        let request = request.build().map_err(|error| RegistryError::Other(root_cause(&error)))?;
        let url = request.url().clone();
        lab_guard::check(url.host_str().unwrap_or_default()).map_err(RegistryError::Other)?;
        self.proxies.for_url(&url).map_err(RegistryError::Other)?;
        // Boxed, because every caller's future would grow by it.
        let response = Box::pin(self.client.execute(request)).await.map_err(|error| self.transport_failure(&url, &error))?;
        self.has_answered.store(true, Ordering::Relaxed);
        match Retry::of_status(response.status(), header(&response, RETRY_AFTER.as_str()), OffsetDateTime::now_utc()) {
            Retry::Never => Ok(response),
            Retry::After(wait) => {
                let error = self.refusal(response).await.with_note(&format!("it asks to retry after {} s", wait.as_secs()));
                Err(Failed { error, retry: Retry::After(wait) })
            }
            retry => Err(Failed { error: self.refusal(response).await, retry }),
        }
    }

    /// Makes any status but 2xx an error.
    pub(super) async fn success(&self, response: Response) -> Result<Response, RegistryError> {
        if response.status().is_success() { Ok(response) } else { Err(self.refusal(response).await) }
    }

    async fn refusal(&self, response: Response) -> RegistryError {
        let (status, url) = (response.status(), response.url().clone());
        let body = read_body(response, ERROR_BYTES).await.unwrap_or_default();
        self.name_proxy(&url, RegistryError::of_response(status.as_u16(), &body))
    }

    fn transport_failure(&self, url: &Url, error: &reqwest::Error) -> Failed {
        let was_reset = causes(error)
            .filter_map(|cause| cause.downcast_ref::<io::Error>())
            .any(|cause| matches!(cause.kind(), io::ErrorKind::ConnectionReset | io::ErrorKind::UnexpectedEof | io::ErrorKind::BrokenPipe));
        // An address that has never answered is more likely wrong than busy, and the next one is waiting.
        let is_transient = self.has_answered() || !error.is_connect() || (was_reset && !self.is_insecure);
        let (failure, retry) = match causes(error).find_map(|cause| cause.downcast_ref::<rustls::Error>()).and_then(tls::distrust) {
            Some(reason) => (RegistryError::Untrusted(reason), Retry::Never),
            None if error.is_builder() => (RegistryError::Other(root_cause(error)), Retry::Never),
            None => (RegistryError::Unreachable(root_cause(error)), if is_transient { Retry::Backoff } else { Retry::Never }),
        };
        Failed { error: self.name_proxy(url, failure), retry }
    }

    fn name_proxy(&self, url: &Url, error: RegistryError) -> RegistryError {
        match self.proxies.for_url(url) {
            Ok(Some(proxy)) => error.with_note(&format!("through the proxy {}", host(&proxy))),
            _ => error,
        }
    }
}

/// Names the host that failed, if a redirect led to it.
pub(super) fn at_hop(failed: Failed, requested: &Url, url: &Url) -> Failed {
    if url.origin() == requested.origin() {
        return failed;
    }
    Failed { error: failed.error.with_note(&format!("redirected to {}", host(url))), ..failed }
}

/// A header as text.
pub(super) fn header<'a>(response: &'a Response, name: &str) -> Option<&'a str> {
    response.headers().get(name)?.to_str().ok()
}

/// The body of a response. It fails when nothing has come for [`REGISTRY_SILENCE`].
pub(super) fn body_stream(response: Response) -> BlobStream {
    stream::try_unfold(response, |mut response| async move {
        match timeout(REGISTRY_SILENCE, response.chunk()).await {
            Ok(Ok(piece)) => Ok(piece.map(|piece| (piece, response))),
            Ok(Err(error)) => Err(io::Error::other(root_cause(&error))),
            Err(_) => Err(io::Error::other(format!("no data for {} s", REGISTRY_SILENCE.as_secs()))),
        }
    })
    .boxed()
}

/// The whole body of a response.
pub(super) async fn read_body(response: Response, limit_bytes: u64) -> Result<Bytes, RegistryError> {
    let (mut pieces, mut body) = (body_stream(response), BytesMut::new());
    while let Some(piece) = pieces.next().await {
        body.extend_from_slice(&piece.map_err(|error| RegistryError::Unreachable(error.to_string()))?);
        if body.len() as u64 > limit_bytes {
            return Err(RegistryError::Other(format!("its answer has more than {limit_bytes} bytes")));
        }
    }
    Ok(body.freeze())
}

/// `HOST:PORT`, without the password or the signature that a URL may have.
pub(super) fn host(url: &Url) -> String {
    format!("{}:{}", url.host_str().unwrap_or_default(), url.port_or_known_default().unwrap_or_default())
}

/// An error and all below it. `source` of an `io::Error` skips the error that it wraps.
fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&error| match error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
        Some(wrapped) => Some(wrapped as &(dyn Error + 'static)),
        None => error.source(),
    })
}

/// The innermost cause says what happened; the outer ones repeat the URL.
fn root_cause(error: &(dyn Error + 'static)) -> String {
    one_line(&causes(error).last().unwrap_or(error).to_string())
}
