//! Pins an image name to a digest, so that every task of a service runs the same content. No layer is transferred.

use std::time::Duration;

use bytes::Bytes;
use oci_spec::image::{ImageConfiguration, ImageIndex, ImageManifest};
use tokio::time::timeout;

use crate::{
    digest::Digest,
    documents::{parse, parse_digest},
    error::ImageError,
    limits::{RESOLVE_KNOWN, RESOLVE_PEERS, RESOLVE_UNKNOWN},
    platform::Platform,
    reference::{ImageName, RepositoryDigest},
    store::is_index,
    transfer::{
        Credentials, Inner, Reach, RegistryError, Transfers,
        documents::{NamedDocument, read_document},
        registry::Registry,
    },
};

/// What an image name means now.
#[derive(Debug)]
pub struct Resolved {
    /// The digest of its manifest or index; none if neither its registry nor a node has it.
    pub digest: Option<Digest>,
    /// The platforms that it exists for; empty if they are not known.
    pub platforms: Vec<Platform>,
    /// Why the registry's answer is missing, if one was needed.
    pub registry_error: Option<ImageError>,
}

/// An image that this node or a peer has under a name.
struct ClusterImage {
    manifest: Digest,
    /// The digests under which it was pulled from or pushed to the name's repository.
    registry_digests: Vec<Digest>,
}

impl ClusterImage {
    fn new(name: &ImageName, manifest: Digest, digests: &[RepositoryDigest]) -> Self {
        let own = digests.iter().filter(|known| known.repository == *name.reference.repository());
        Self { manifest, registry_digests: own.map(|known| known.digest).collect() }
    }
}

impl Transfers {
    /// Finds the digest and the platforms of an image.
    ///
    /// An image that was imported, loaded or committed in the cluster is pinned without waiting for a registry. For any other the
    /// registry decides, and the cluster's copy is used if the registry fails or is slow. This node's image wins over those of peers.
    pub async fn resolve(&self, name: &ImageName, credentials: Option<&Credentials>) -> Resolved {
        let inner = &self.inner;
        // The cluster is asked first, so that no registry learns the name of an image that is the cluster's own.
        let known = match inner.store.resolve(&name.canonical()) {
            Ok(image) => Some(ClusterImage::new(name, image.manifest, &image.digests)),
            Err(_) => inner.resolve_on_peers(name).await,
        };
        if let Some(image) = known.as_ref().filter(|image| image.registry_digests.is_empty()) {
            return inner.resolve_in_cluster(name, image, None).await;
        }
        let patience = if known.is_some() { RESOLVE_KNOWN } else { RESOLVE_UNKNOWN };
        let answer = timeout(patience, inner.resolve_at_registry(name, credentials)).await;
        match (answer.unwrap_or_else(|_| Err(too_slow(name, patience))), known) {
            (Ok(resolved), _) => resolved,
            (Err(error), Some(image)) => inner.resolve_in_cluster(name, &image, Some(error)).await,
            (Err(error), None) => Resolved { digest: None, platforms: Vec::new(), registry_error: Some(error) },
        }
    }
}

impl Inner {
    async fn resolve_on_peers(&self, name: &ImageName) -> Option<ClusterImage> {
        let image = timeout(RESOLVE_PEERS, self.peers.get()?.image(name, None, Reach::All)).await.ok()??;
        Some(ClusterImage::new(name, image.manifest, &image.digests))
    }

    async fn resolve_at_registry(&self, name: &ImageName, credentials: Option<&Credentials>) -> Result<Resolved, ImageError> {
        let NamedDocument { registry, bytes, digest, .. } = self.named_document(name, credentials, 0).await?;
        let platforms = self.platforms_of(&bytes, Some(&registry)).await.unwrap_or_default();
        Ok(Resolved { digest: Some(digest), platforms, registry_error: None })
    }

    /// Prefers the digest that the registry gave before, so that an outage of the registry does not change a service's image.
    async fn resolve_in_cluster(&self, name: &ImageName, image: &ClusterImage, registry_error: Option<ImageError>) -> Resolved {
        let preferred = name.digest.or(image.registry_digests.first().copied());
        for digest in preferred.into_iter().chain(Some(image.manifest).filter(|_| name.digest.is_none())) {
            if let Some(document) = self.cluster_document(digest).await {
                let platforms = self.platforms_of(&document, None).await.unwrap_or_default();
                return Resolved { digest: Some(digest), platforms, registry_error };
            }
        }
        Resolved { digest: Some(name.digest.unwrap_or(image.manifest)), platforms: Vec::new(), registry_error }
    }

    /// The platforms of an index's entries, or the one in a manifest's configuration.
    pub(super) async fn platforms_of(&self, document: &Bytes, registry: Option<&Registry>) -> Option<Vec<Platform>> {
        if is_index(document) {
            let index: ImageIndex = parse(document, String::new).ok()?;
            return Some(Platform::of_index(index.manifests()));
        }
        let manifest: ImageManifest = parse(document, String::new).ok()?;
        let digest = parse_digest(manifest.config().digest()).ok()?;
        let bytes = match registry {
            Some(registry) => read_document(registry.blob(&digest, 0).await.ok()?.1, digest).await?,
            None => self.cluster_document(digest).await?,
        };
        let configuration: ImageConfiguration = parse(&bytes, String::new).ok()?;
        Some(vec![Platform::of_configuration(&configuration)])
    }
}

fn too_slow(name: &ImageName, patience: Duration) -> ImageError {
    let source = RegistryError::Unreachable(format!("timed out after {} s", patience.as_secs()));
    ImageError::Pull { image: name.to_string(), host: name.reference.repository().host().to_owned(), source }
}
