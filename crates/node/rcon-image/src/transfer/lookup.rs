//! Requests to registries and web servers that store nothing.

use std::time::SystemTime;

use bytes::Bytes;
use reqwest::Url;

use crate::{
    digest::Digest,
    error::ImageError,
    platform::Platform,
    reference::ImageName,
    repository::Repository,
    store::is_index,
    transfer::{BlobStream, Credentials, Inner, RegistryError, Transfers, blocking, documents::NamedDocument, registry::WebServer},
};

/// The manifest or index that a registry has under a name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoteManifest {
    /// Its media type.
    pub media_type: String,
    /// Its digest.
    pub digest: Digest,
    /// Its length.
    pub size_bytes: u64,
    /// The platforms of its images; empty if they cannot be read.
    pub platforms: Vec<Platform>,
}

impl Transfers {
    /// Asks the registry of a name, or its mirrors, what the name means. Unlike [`Transfers::resolve`] it never asks the cluster.
    ///
    /// # Errors
    /// When the registry cannot be reached, refuses, or does not have the name.
    pub async fn remote_manifest(&self, name: &ImageName, credentials: Option<&Credentials>) -> Result<RemoteManifest, ImageError> {
        let NamedDocument { registry, bytes, digest, .. } = self.inner.resolved_document(name, credentials).await?;
        let platforms = self.inner.platforms_of(&bytes, Some(&registry)).await.unwrap_or_default();
        let document: serde_json::Value = serde_json::from_slice(&bytes).unwrap_or_default();
        // Only OCI documents may leave their type out.
        let implied =
            if is_index(&bytes) { "application/vnd.oci.image.index.v1+json" } else { "application/vnd.oci.image.manifest.v1+json" };
        let media_type = document["mediaType"].as_str().unwrap_or(implied).to_owned();
        Ok(RemoteManifest { media_type, digest, size_bytes: bytes.len() as u64, platforms })
    }

    /// Searches the registry at `HOST[:PORT]`, and returns its JSON answer.
    ///
    /// # Errors
    /// When the registry cannot be reached, refuses, or has no search.
    pub async fn search(&self, host: &str, term: &str, limit: u32, credentials: Option<&Credentials>) -> Result<Bytes, ImageError> {
        // The host names a directory of certificates, so it is validated first.
        format!("{host}/search").parse::<Repository>()?;
        let mut last = RegistryError::Unreachable("it has no address".into());
        for server in self.inner.web_servers(host).await? {
            match server.search(term, limit, credentials).await {
                Ok(answer) => return Ok(answer),
                Err(error) => last = error,
            }
            if server.has_answered() {
                break;
            }
        }
        Err(ImageError::registry("search", host, last))
    }

    /// The body of an `http` or `https` URL.
    ///
    /// # Errors
    /// When the URL is invalid, or its server cannot be reached or refuses.
    pub async fn download(&self, url: &str) -> Result<BlobStream, ImageError> {
        let (url, host) = web_url(url)?;
        let server = self.inner.web_servers(&host).await?.into_iter().next().ok_or_else(invalid_url)?;
        Ok(server.download(url, None).await.map_err(|error| ImageError::registry("download from", host, error))?.0)
    }

    /// The body of a URL and the time of its last modification, if the server states one. `authorization` is the value of that header,
    /// and does not follow a redirect to another origin. The certificate is verified even if the host is an insecure registry.
    ///
    /// # Errors
    /// As [`Transfers::download`].
    pub async fn download_file(&self, url: &str, authorization: Option<&str>) -> Result<(BlobStream, Option<SystemTime>), ImageError> {
        let (url, host) = web_url(url)?;
        let (settings, name) = (self.inner.settings.clone(), host.clone());
        let server = blocking(move || {
            let mut endpoint = settings.endpoints(&name)?.into_iter().find(|endpoint| !endpoint.mirror).ok_or_else(invalid_url)?;
            endpoint.verify = true;
            WebServer::new(endpoint).map_err(|error| ImageError::registry("prepare for", name.as_str(), error))
        });
        server.await?.download(url, authorization).await.map_err(|error| ImageError::registry("download from", host, error))
    }
}

/// An `http` or `https` URL, and its host without the user and password, which errors must not show.
fn web_url(text: &str) -> Result<(Url, String), ImageError> {
    let url = text.parse::<Url>().ok().filter(|url| matches!(url.scheme(), "http" | "https")).ok_or_else(invalid_url)?;
    let host = url.authority().rsplit('@').next().unwrap_or_default().to_owned();
    Ok((url, host))
}

fn invalid_url() -> ImageError {
    ImageError::registry("download", "the archive", RegistryError::Other("its URL is invalid".to_owned()))
}

impl Inner {
    /// The tags of a repository at the first mirror that lists them.
    pub(super) async fn tags_at_mirrors(&self, repository: &Repository) -> Option<Vec<String>> {
        for registry in self.registries(repository, None).await.ok()? {
            if registry.endpoint().mirror
                && let Ok(tags) = registry.tags().await
            {
                return Some(tags);
            }
        }
        None
    }

    /// The addresses of a host in the order to try, without mirrors.
    async fn web_servers(&self, host: &str) -> Result<Vec<WebServer>, ImageError> {
        let (settings, host) = (self.settings.clone(), host.to_owned());
        blocking(move || {
            let server = |endpoint| WebServer::new(endpoint).map_err(|error| ImageError::registry("prepare for", host.as_str(), error));
            settings.endpoints(&host)?.into_iter().filter(|endpoint| !endpoint.mirror).map(server).collect()
        })
        .await
    }
}
