//! Requests outside the distribution specification: searches, and downloads of archives.

use std::time::SystemTime;

use bytes::Bytes;
use reqwest::{
    Method, Url,
    header::{HeaderValue, LAST_MODIFIED},
};
use time::{OffsetDateTime, format_description::well_known::Rfc2822};

use super::{
    BlobStream,
    http::{Http, body_stream, header, read_body},
};
use crate::{
    limits::DOCUMENT_BYTES,
    transfer::{Credentials, RegistryError, TOKEN_USER, endpoint::Endpoint},
};

/// A web server at one address, reached with the TLS and proxy settings of a registry there.
pub(crate) struct WebServer {
    endpoint: Endpoint,
    http: Http,
}

impl WebServer {
    /// Prepares a client. Blocks: it reads the system's root certificates.
    pub(crate) fn new(endpoint: Endpoint) -> Result<Self, RegistryError> {
        Ok(Self { http: Http::new(&endpoint)?, endpoint })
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
