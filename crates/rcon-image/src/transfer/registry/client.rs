//! Requests to one address of a registry, with authorization and retries.

use bytes::Bytes;
use reqwest::{
    Method, Response, StatusCode, Url,
    header::{CONTENT_LENGTH, HeaderName, HeaderValue},
};
use tokio::sync::Mutex;

use crate::{
    limits::{MIRROR_ATTEMPTS, REGISTRY_ATTEMPTS, REGISTRY_SILENCE, UPLOAD_SILENCE},
    transfer::{
        Credentials, RegistryError,
        endpoint::Endpoint,
        registry::{
            auth::{Authorizer, Challenge, Scopes},
            http::{Http, read_body},
            retry::{Failed, Retries},
        },
    },
};

/// Challenges answered for one request: the first may tell the scheme, the second a missing scope.
const CHALLENGES: u32 = 2;

/// A request that can be sent again.
#[derive(Clone)]
pub(super) struct Call<'a> {
    method: Method,
    url: Url,
    scopes: &'a Scopes,
    headers: Vec<(HeaderName, String)>,
    body: Option<Bytes>,
}

pub(super) struct Client {
    endpoint: Endpoint,
    /// Ends with `/v2/`.
    base: Url,
    http: Http,
    /// Held while a token is fetched, so that concurrent requests share it.
    authorizer: Mutex<Authorizer>,
}

impl<'a> Call<'a> {
    pub(super) fn new(method: Method, url: Url, scopes: &'a Scopes) -> Self {
        Self { method, url, scopes, headers: Vec::new(), body: None }
    }

    pub(super) fn header(mut self, name: HeaderName, value: &str) -> Self {
        self.headers.push((name, value.to_owned()));
        self
    }

    pub(super) fn body(self, body: Bytes) -> Self {
        // Some front ends answer 411 to a POST without a length, which hyper omits for an empty body.
        let call = self.header(CONTENT_LENGTH, &body.len().to_string());
        Self { body: Some(body), ..call }
    }
}

impl Client {
    pub(super) fn new(endpoint: Endpoint, credentials: Option<Credentials>) -> Result<Self, RegistryError> {
        let base = format!("{endpoint}/v2/").parse::<Url>().map_err(|error| RegistryError::Other(format!("`{endpoint}`: {error}")))?;
        Ok(Self { http: Http::new(&endpoint)?, endpoint, base, authorizer: Mutex::new(Authorizer::new(credentials)) })
    }

    pub(super) fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    pub(super) fn base(&self) -> &Url {
        &self.base
    }

    pub(super) fn http(&self) -> &Http {
        &self.http
    }

    /// A mirror gets fewer attempts, because there is another address to go on to.
    pub(super) fn retries(&self) -> Retries {
        Retries::new(if self.endpoint.mirror { MIRROR_ATTEMPTS } else { REGISTRY_ATTEMPTS })
    }

    /// Asks `/v2/` for its challenge. Some registries answer 403 or 404, not 401, to an anonymous request for a private repository.
    pub(super) async fn ping(&self) -> Result<(), RegistryError> {
        let mut retries = self.retries();
        loop {
            match self.http.send(self.http.request(Method::GET, self.base.clone(), None), REGISTRY_SILENCE).await {
                Ok(response) => {
                    self.accept_challenge(&response, &Scopes::default(), None).await;
                    return Ok(());
                }
                Err(failed) => retries.wait(failed).await?,
            }
        }
    }

    /// Returns the first response whose status is not transient.
    pub(super) async fn send(&self, call: &Call<'_>) -> Result<Response, RegistryError> {
        let mut retries = self.retries();
        loop {
            match self.send_authorized(call).await {
                Ok(response) => return Ok(response),
                Err(failed) => retries.wait(failed).await?,
            }
        }
    }

    /// As [`Client::send`], and any status but 2xx is an error.
    pub(super) async fn send_ok(&self, call: &Call<'_>) -> Result<Response, RegistryError> {
        self.http.success(self.send(call).await?).await
    }

    /// Reads a document into memory. A body that breaks off is asked for again.
    pub(super) async fn fetch(&self, call: &Call<'_>, limit_bytes: u64) -> Result<Bytes, RegistryError> {
        let mut retries = self.retries();
        loop {
            match read_body(self.send_ok(call).await?, limit_bytes).await {
                Ok(bytes) => return Ok(bytes),
                Err(error) => retries.wait(error.into()).await?,
            }
        }
    }

    /// The `Authorization` header for a request. Other origins, such as the storage that an upload is sent to, get none.
    pub(super) async fn authorization(&self, url: &Url, scopes: &Scopes) -> Result<Option<HeaderValue>, Failed> {
        if url.origin() != self.base.origin() {
            return Ok(None);
        }
        self.authorizer.lock().await.header(&self.http, scopes).await
    }

    /// Takes note of a 401's challenge, and says whether another attempt may succeed. A host that the registry redirected to is not
    /// allowed to ask for our credentials.
    pub(super) async fn accept_challenge(&self, response: &Response, scopes: &Scopes, sent: Option<&HeaderValue>) -> bool {
        if response.status() != StatusCode::UNAUTHORIZED || response.url().origin() != self.base.origin() {
            return false;
        }
        let Some(challenge) = Challenge::of(response.headers()) else { return false };
        self.authorizer.lock().await.accept(challenge, scopes, sent)
    }

    /// The identity token that the token service gave at a login.
    pub(super) async fn identity_token(&self) -> Option<String> {
        self.authorizer.lock().await.identity_token.take()
    }

    async fn send_authorized(&self, call: &Call<'_>) -> Result<Response, Failed> {
        let mut answered = 0;
        loop {
            let authorization = self.authorization(&call.url, call.scopes).await?;
            let mut request = self.http.request(call.method.clone(), call.url.clone(), authorization.as_ref());
            for (name, value) in &call.headers {
                request = request.header(name, value);
            }
            let response = match &call.body {
                Some(body) => self.http.send(request.body(body.clone()), UPLOAD_SILENCE).await?,
                None => self.http.send(request, REGISTRY_SILENCE).await?,
            };
            if answered == CHALLENGES || !self.accept_challenge(&response, call.scopes, authorization.as_ref()).await {
                return Ok(response);
            }
            answered += 1;
        }
    }
}
