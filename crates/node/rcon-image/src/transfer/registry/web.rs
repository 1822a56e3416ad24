//! Requests outside the distribution specification: searches, downloads of archives, and those of backups.

use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use reqwest::{
    Method, RequestBuilder, StatusCode, Url,
    header::{HeaderValue, LAST_MODIFIED},
};
use time::{OffsetDateTime, format_description::well_known::Rfc2822};

use super::{
    BlobStream,
    http::{Http, body_stream, header, read_body},
    retry::{Failed, Retries},
};
use crate::{
    limits::{DOCUMENT_BYTES, QUICK_ANSWER, REGISTRY_ATTEMPTS, REGISTRY_SILENCE},
    transfer::{Credentials, RegistryError, TOKEN_USER, certificates::Certificates, certificates::parse_certificates, endpoint::Endpoint},
};

/// A web server at one address, reached with the TLS and proxy settings of a registry there.
pub struct WebServer {
    endpoint: Endpoint,
    http: Http,
}

impl WebServer {
    /// Prepares a client. Blocks: it reads the system's root certificates.
    pub(crate) fn new(endpoint: Endpoint) -> Result<Self, RegistryError> {
        Ok(Self { http: Http::new(&endpoint)?, endpoint })
    }

    /// A client for [`WebServer::exchange`] that trusts these roots besides the system's. Blocks.
    pub fn trusting(ca_pem: &[u8]) -> Result<Self, RegistryError> {
        let certificates = Certificates { authorities: parse_certificates(ca_pem), ..Certificates::default() };
        Self::new(Endpoint { host: String::new(), prefix: String::new(), plain: false, verify: true, mirror: false, certificates })
    }

    /// The status and body of the answer, with retries for a minute and without redirects. `prepare` adds the headers and a body of
    /// `bytes`, for which the request has a further second per 32 KiB. Errors do not contain the URL.
    pub async fn exchange(
        &self,
        method: &Method,
        url: &str,
        bytes: usize,
        prepare: &dyn Fn(RequestBuilder) -> RequestBuilder,
    ) -> Result<(StatusCode, Bytes), RegistryError> {
        let url = Url::parse(url).map_err(|error| RegistryError::Other(error.to_string()))?;
        let attempt = async || {
            let request = prepare(self.http.request(method.clone(), url.clone(), None));
            let response = self.http.send(request, REGISTRY_SILENCE + Duration::from_secs(bytes as u64 >> 15)).await?;
            Ok::<_, Failed>((response.status(), read_body(response, u32::MAX.into()).await?))
        };
        let (started, mut retries) = (Instant::now(), Retries::new(REGISTRY_ATTEMPTS));
        loop {
            match attempt().await {
                Err(failed) if started.elapsed() < QUICK_ANSWER => retries.wait(failed).await?,
                outcome => return outcome.map_err(|failed| failed.error),
            }
        }
    }

    /// Whether any HTTP response has come. If so, the same host is not tried without TLS.
    pub(crate) fn has_answered(&self) -> bool {
        self.http.has_answered()
    }

    /// The answer to a search, by version 1 of Docker's registry API. Only a password is sent, never a token.
    pub(crate) async fn search(&self, term: &str, limit: u32, credentials: Option<&Credentials>) -> Result<Bytes, RegistryError> {
        let url = format!("{}/v1/search", self.endpoint);
        let mut url = url.parse::<Url>().map_err(|error| RegistryError::Other(format!("`{url}`: {error}")))?;
        url.query_pairs_mut().append_pair("q", term).append_pair("n", &limit.to_string());
        let mut request = self.http.request(Method::GET, url, None);
        if let Some(account) = credentials.filter(|account| !account.user.is_empty() && account.user != TOKEN_USER) {
            request = request.basic_auth(&account.user, Some(&account.secret));
        }
        let response = self.http.follow(request).await.map_err(|failed| failed.error)?;
        read_body(self.http.success(response).await?, DOCUMENT_BYTES).await
    }

    /// The body of a URL, and the time of its `Last-Modified` header.
    pub(crate) async fn download(&self, url: Url, authorization: Option<&str>) -> Result<(BlobStream, Option<SystemTime>), RegistryError> {
        let authorization = authorization.map(HeaderValue::from_str).transpose();
        let authorization = authorization.map_err(|_| RegistryError::Other("the credentials contain a control character".to_owned()))?;
        let request = self.http.request(Method::GET, url, authorization.as_ref());
        let response = self.http.success(self.http.follow(request).await.map_err(|failed| failed.error)?).await?;
        let modified = header(&response, LAST_MODIFIED.as_str()).and_then(|text| OffsetDateTime::parse(text, &Rfc2822).ok());
        Ok((body_stream(response), modified.map(SystemTime::from)))
    }
}
