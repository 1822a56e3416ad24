//! Requests to one address of a registry, with authorization, redirects and retries.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use reqwest::{
    Method, Response, StatusCode, Url,
    header::{CONTENT_LENGTH, HeaderName, HeaderValue},
};
use tokio::sync::Mutex;

use crate::{
    limits::{CHALLENGING_ORIGINS, HEAD_ATTEMPTS, MIRROR_ATTEMPTS, QUICK_ANSWER, REGISTRY_ATTEMPTS, UPLOAD_SILENCE},
    transfer::{
        Credentials, RegistryError,
        endpoint::Endpoint,
        registry::{
            auth::{Authorizer, Challenge, Scopes},
            http::{Http, at_hop, host, read_body},
            redirect::{Redirects, shares_credentials},
            retry::{Failed, Retries},
        },
    },
};

/// Challenges answered at one URL: the first may tell the scheme, the second a missing scope.
const CHALLENGES: u32 = 2;

/// A request that can be sent again.
#[derive(Clone)]
pub(super) struct Call<'a> {
    method: Method,
    url: Url,
    scopes: &'a Scopes,
    headers: Vec<(HeaderName, String)>,
    body: Option<Bytes>,
    /// How long the head of each response may take.
    patience: Duration,
}

pub(super) struct Client {
    endpoint: Endpoint,
    /// Ends with `/v2/`.
    base: Url,
    http: Http,
    /// Held while a token is fetched, so that concurrent requests share it.
    authorizer: Mutex<Authorizer>,
    /// For the other origins that have sent a challenge, by origin. These have no credentials.
    anonymous: Mutex<BTreeMap<String, Authorizer>>,
}

impl<'a> Call<'a> {
    pub(super) fn new(method: Method, url: Url, scopes: &'a Scopes) -> Self {
        Self { method, url, scopes, headers: Vec::new(), body: None, patience: UPLOAD_SILENCE }
    }

    pub(super) fn patience(self, patience: Duration) -> Self {
        Self { patience, ..self }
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
        let authorizer = Mutex::new(Authorizer::new(credentials));
        Ok(Self { http: Http::new(&endpoint)?, endpoint, base, authorizer, anonymous: Mutex::default() })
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
            match self.http.follow(self.http.request(Method::GET, self.base.clone(), None)).await {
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
        self.send_with(call, self.retries()).await
    }

    /// Sends a HEAD request, and returns the response if it is a success. Some front ends mishandle HEAD, and it has no body to explain
    /// a refusal, so the caller goes on with another method. Only failures that another method would repeat are errors.
    pub(super) async fn probe(&self, call: Call<'_>) -> Result<Option<Response>, RegistryError> {
        // An outage of the token service must not use up the few attempts, or it would cost a download that counts against a rate limit.
        let mut retries = self.retries();
        while let Err(failed) = Box::pin(self.authorization(&call.url, call.scopes)).await {
            retries.wait(failed).await?;
        }
        match self.send_with(&call.patience(QUICK_ANSWER), Retries::new(HEAD_ATTEMPTS)).await {
            Ok(response) => Ok(Some(response).filter(|response| response.status().is_success())),
            Err(error @ (RegistryError::Denied(_) | RegistryError::Untrusted(_))) => Err(error),
            Err(error) => {
                tracing::info!(%error, "a HEAD request to a registry failed; continuing without it");
                Ok(None)
            }
        }
    }

    /// As [`Client::send`], and any status but 2xx is an error.
    pub(super) async fn send_ok(&self, call: &Call<'_>) -> Result<Response, RegistryError> {
        self.success(self.send(call).await?).await
    }

    /// Makes any status but 2xx an error, and says so if a host has refused that got no credentials.
    pub(super) async fn success(&self, response: Response) -> Result<Response, RegistryError> {
        let url = response.url().clone();
        self.http.success(response).await.map_err(|error| match error {
            RegistryError::Denied(_) if !shares_credentials(&self.base, &url) => error.with_note(&without_credentials(&url)),
            other => other,
        })
    }

    /// Fails if a response is the answer to an anonymous token of another origin, which proves nothing about the credentials.
    pub(super) async fn check_not_anonymous(&self, response: &Response) -> Result<(), RegistryError> {
        if self.anonymous.lock().await.contains_key(&origin(response.url())) {
            return Err(RegistryError::Denied(without_credentials(response.url())));
        }
        Ok(())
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

    /// The `Authorization` header for one hop. Another origin, such as the storage of blobs, gets none; if it has sent a challenge, it
    /// gets an anonymous token from its own token service.
    pub(super) async fn authorization(&self, url: &Url, scopes: &Scopes) -> Result<Option<HeaderValue>, Failed> {
        if shares_credentials(&self.base, url) {
            return self.authorizer.lock().await.header(&self.http, scopes).await;
        }
        match self.anonymous.lock().await.get_mut(&origin(url)) {
            Some(authorizer) => authorizer.header(&self.http, scopes).await,
            None => Ok(None),
        }
    }

    /// Takes note of a 401's challenge, and says whether another attempt may succeed.
    pub(super) async fn accept_challenge(&self, response: &Response, scopes: &Scopes, sent: Option<&HeaderValue>) -> bool {
        if response.status() != StatusCode::UNAUTHORIZED {
            return false;
        }
        let Some(challenge) = Challenge::of(response.headers()) else { return false };
        if shares_credentials(&self.base, response.url()) {
            return self.authorizer.lock().await.accept(challenge, scopes, sent);
        }
        let (mut anonymous, origin) = (self.anonymous.lock().await, origin(response.url()));
        let has_room = anonymous.len() < CHALLENGING_ORIGINS || anonymous.contains_key(&origin);
        has_room && anonymous.entry(origin).or_insert_with(|| Authorizer::new(None)).accept(challenge, scopes, sent)
    }

    /// The identity token that the token service gave at a login.
    pub(super) async fn identity_token(&self) -> Option<String> {
        self.authorizer.lock().await.identity_token.take()
    }

    async fn send_with(&self, call: &Call<'_>, mut retries: Retries) -> Result<Response, RegistryError> {
        loop {
            // Boxed, because every caller's future would grow by it.
            match Box::pin(self.follow(call)).await {
                Ok(response) => return Ok(response),
                Err(failed) => retries.wait(failed).await?,
            }
        }
    }

    /// One attempt, through all redirects.
    async fn follow(&self, call: &Call<'_>) -> Result<Response, Failed> {
        let (mut url, mut redirects) = (call.url.clone(), Redirects::default());
        loop {
            let response = self.send_authorized(call, &url).await.map_err(|failed| at_hop(failed, &call.url, &url))?;
            match redirects.follow(&call.method, &response)? {
                Some(next) => url = next,
                None => return Ok(response),
            }
        }
    }

    /// One hop, repeated to answer challenges.
    async fn send_authorized(&self, call: &Call<'_>, url: &Url) -> Result<Response, Failed> {
        let mut answered = 0;
        loop {
            let authorization = self.authorization(url, call.scopes).await?;
            let mut request = self.http.request(call.method.clone(), url.clone(), authorization.as_ref());
            for (name, value) in &call.headers {
                request = request.header(name, value);
            }
            if let Some(body) = &call.body {
                request = request.body(body.clone());
            }
            let response = self.http.send(request, call.patience).await?;
            if answered == CHALLENGES || !self.accept_challenge(&response, call.scopes, authorization.as_ref()).await {
                return Ok(response);
            }
            answered += 1;
        }
    }
}

fn origin(url: &Url) -> String {
    url.origin().ascii_serialization()
}

fn without_credentials(url: &Url) -> String {
    format!("redirected to {}, which gets no credentials; for a private image, use that registry's own name", host(url))
}
