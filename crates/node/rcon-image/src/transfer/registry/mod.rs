//! One repository at one address of a registry: a client of the OCI distribution specification.
//!
//! This file and `upload` have the API calls. Below them, `client` adds authorization (`auth`), redirects (`redirect`) and retries
//! (`retry`) to each request, and `http` sends it, with the settings of `tls` and `proxy`.

mod algorithms;
mod auth;
mod chain;
mod client;
#[cfg(fuzzing)]
pub mod fuzzing;
mod http;
mod proxy;
mod redirect;
mod retry;
mod tls;
mod upload;
mod web;

use std::{fmt, sync::Arc};

use bytes::Bytes;
use futures::stream::BoxStream;
use rcon_types::go_json;
use reqwest::{
    Method, StatusCode, Url,
    header::{ACCEPT, LINK, RANGE},
};
use serde::Deserialize;

pub(crate) use retry::backoff;
pub(crate) use tls::tls_config;
pub use web::WebServer;

use crate::{
    digest::Digest,
    limits::{BLOB_ANSWER, DOCUMENT_BYTES, QUICK_ANSWER, TAGS},
    repository::Repository,
    transfer::{Credentials, endpoint::Endpoint, registry_error::RegistryError},
};
use auth::Scopes;
use client::{Call, Client};
use http::{body_stream, header, read_body};

/// Bytes of a blob as they come.
pub type BlobStream = BoxStream<'static, std::io::Result<Bytes>>;

/// Documents that name an image, in any of their forms.
const MANIFEST_TYPES: &str = "application/vnd.oci.image.manifest.v1+json, application/vnd.oci.image.index.v1+json, \
    application/vnd.docker.distribution.manifest.v2+json, application/vnd.docker.distribution.manifest.list.v2+json";

/// A repository at an address. Clones share connections and tokens.
#[derive(Clone)]
pub(crate) struct Registry {
    client: Arc<Client>,
    repository: Repository,
}

/// What names a manifest.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Which<'name> {
    Tag(&'name str),
    Digest(&'name Digest),
}

#[derive(Deserialize)]
struct TagList {
    #[serde(default)]
    tags: Vec<String>,
}

impl fmt::Debug for Registry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.endpoint(), self.repository.path())
    }
}

impl Registry {
    /// Prepares a client; nothing is sent yet. Credentials are never sent to a mirror. Blocks: it reads the system's root certificates.
    pub(crate) fn new(endpoint: Endpoint, repository: &Repository, credentials: Option<&Credentials>) -> Result<Self, RegistryError> {
        let credentials = credentials.filter(|_| !endpoint.mirror).cloned();
        Ok(Self { client: Arc::new(Client::new(endpoint, credentials)?), repository: repository.clone() })
    }

    /// Where it is.
    pub(crate) fn endpoint(&self) -> &Endpoint {
        self.client.endpoint()
    }

    /// Whether any HTTP response has come from this address. If so, the same host is not tried without TLS.
    pub(crate) fn has_answered(&self) -> bool {
        self.client.http().has_answered()
    }

    /// Makes the first contact, and learns how the registry wants requests to be authorized.
    pub(crate) async fn connect(&self) -> Result<(), RegistryError> {
        self.client.ping().await
    }

    /// Checks the credentials, without naming a repository. Returns an identity token to keep in their place, if the registry gives one.
    pub(crate) async fn log_in(&self) -> Result<Option<String>, RegistryError> {
        let scopes = Scopes::default();
        let response = self.client.send_ok(&Call::new(Method::GET, self.client.base().clone(), &scopes).patience(QUICK_ANSWER)).await?;
        self.client.check_not_anonymous(&response).await?;
        Ok(self.client.identity_token().await)
    }

    /// The digest of a manifest, by a HEAD request, which Docker Hub does not count as a pull. None if the registry does not tell it
    /// that way; a GET then gives the manifest or the reason.
    pub(crate) async fn manifest_digest(&self, which: Which<'_>) -> Result<Option<Digest>, RegistryError> {
        let scopes = Scopes::pull(&self.repository);
        let call = Call::new(Method::HEAD, self.manifest_url(which), &scopes).header(ACCEPT, MANIFEST_TYPES);
        let Some(response) = self.client.probe(call).await? else { return Ok(None) };
        Ok(match which {
            Which::Digest(digest) => Some(*digest),
            Which::Tag(_) => header(&response, "docker-content-digest").and_then(|digest| digest.parse().ok()),
        })
    }

    /// The document behind a tag or a digest, and its digest.
    pub(crate) async fn manifest(&self, which: Which<'_>) -> Result<(Bytes, Digest), RegistryError> {
        let scopes = Scopes::pull(&self.repository);
        let call = Call::new(Method::GET, self.manifest_url(which), &scopes).header(ACCEPT, MANIFEST_TYPES);
        // After a mirror there is another address to try.
        let call = if self.endpoint().mirror { call.patience(QUICK_ANSWER) } else { call };
        let bytes = self.client.fetch(&call, DOCUMENT_BYTES).await?;
        // The registry's own digest may be of another algorithm; ours is the name in this store.
        let digest = Digest::of(&bytes);
        match which {
            Which::Digest(wanted) if *wanted != digest => Err(RegistryError::Other(format!("it sent {digest} for {wanted}"))),
            _ => Ok((bytes, digest)),
        }
    }

    /// A blob from an offset on; where the registry cannot do that, from its start, and `false`. The content store verifies it.
    pub(crate) async fn blob(&self, digest: &Digest, offset: u64) -> Result<(bool, BlobStream), RegistryError> {
        let scopes = Scopes::pull(&self.repository);
        let whole = Call::new(Method::GET, self.url(&format!("blobs/{digest}")), &scopes).patience(BLOB_ANSWER);
        if offset > 0 {
            let response = self.client.send(&whole.clone().header(RANGE, &format!("bytes={offset}-"))).await?;
            if response.status() != StatusCode::RANGE_NOT_SATISFIABLE {
                let response = self.client.success(response).await?;
                return Ok((response.status() == StatusCode::PARTIAL_CONTENT, body_stream(response)));
            }
        }
        Ok((offset == 0, body_stream(self.client.send_ok(&whole).await?)))
    }

    /// All tags of the repository, page by page.
    pub(crate) async fn tags(&self) -> Result<Vec<String>, RegistryError> {
        let scopes = Scopes::pull(&self.repository);
        let (mut tags, mut next) = (Vec::new(), Some(self.url("tags/list")));
        while let Some(url) = next {
            let response = self.client.send_ok(&Call::new(Method::GET, url, &scopes)).await?;
            next = header(&response, LINK.as_str()).and_then(|link| next_page(response.url(), link));
            let page: TagList = go_json::from_slice(&read_body(response, DOCUMENT_BYTES).await?)
                .map_err(|error| RegistryError::Other(format!("its list of tags is malformed: {error}")))?;
            if page.tags.is_empty() {
                break;
            }
            tags.extend(page.tags);
            if tags.len() > TAGS {
                return Err(RegistryError::Other(format!("the repository has more than {TAGS} tags")));
            }
        }
        Ok(tags)
    }

    fn manifest_url(&self, which: Which<'_>) -> Url {
        match which {
            Which::Tag(tag) => self.url(&format!("manifests/{tag}")),
            Which::Digest(digest) => self.url(&format!("manifests/{digest}")),
        }
    }

    /// A URL below the repository.
    fn url(&self, path: &str) -> Url {
        let base = self.client.base();
        let mut url = base.clone();
        url.set_path(&format!("{}{}/{path}", base.path(), self.repository.path()));
        url
    }
}

/// The target of `Link: <URL>; rel="next"`, the only link that the specification has.
fn next_page(current: &Url, link: &str) -> Option<Url> {
    let link = link.split('<').find(|link| link.contains("rel=\"next\"") || link.contains("rel=next"))?;
    current.join(link.split_once('>')?.0).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_page_is_relative_to_the_current_one() {
        let current: Url = "https://r.test/v2/web/tags/list".parse().unwrap();
        let next = |link: &str| next_page(&current, link).map(String::from);
        assert_eq!(next(r#"</v2/web/tags/list?last=b&n=2>; rel="next""#).unwrap(), "https://r.test/v2/web/tags/list?last=b&n=2");
        assert_eq!(next(r#"</first>; rel="prev", <https://s.test/more>; rel=next"#).unwrap(), "https://s.test/more");
        assert_eq!(next(r#"</first>; rel="prev""#), None);
    }
}
