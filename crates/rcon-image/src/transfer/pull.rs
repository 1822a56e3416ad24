//! An image from a registry.

use std::{pin::pin, sync::Arc};

use bytes::Bytes;
use futures::{
    StreamExt, TryStreamExt,
    future::{self, Either},
    stream,
};
use oci_spec::image::{ImageIndex, ImageManifest};
use tokio::time::timeout;

use crate::{
    digest::Digest,
    documents::{LayerPlan, blobs, layer_plans, parse, parse_digest, read_configuration},
    error::ImageError,
    image::Image,
    limits::{DOCUMENT_BYTES, REGISTRY_HEAD_START},
    pins::Pins,
    platform::Platform,
    reference::{ImageName, RepositoryDigest},
    store::{Names, is_index, platforms},
    transfer::{
        Credentials, Inner, PartStep, Progress, Reach, Transfers, blocking,
        fetch::Wanted,
        registry::{Registry, Which},
    },
};

/// What to pull.
#[derive(Debug, Clone)]
pub struct PullRequest {
    /// The name, with a digest where exactly one content will do.
    pub name: ImageName,
    /// The machine it is for.
    pub platform: Platform,
    /// Who one is to its registry.
    pub credentials: Option<Credentials>,
    /// Take what another node of the cluster calls so, and ask a registry only where none does. Otherwise the registry's word counts, and
    /// other nodes are asked where it has none.
    pub cluster_first: bool,
}

/// A pulled image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pulled {
    /// The image.
    pub image: Arc<Image>,
    /// The digest of what the name means at its registry: a manifest, or an index of several.
    pub digest: Digest,
    /// Whether it was not here before.
    pub is_new: bool,
}

/// A manifest and where it was found.
struct Found {
    /// None where other nodes have all of it.
    registry: Option<Registry>,
    /// What the name means.
    digest: Digest,
    manifest: Bytes,
    /// The index that `digest` names, if it names one. It is stored, so that other nodes can verify the digest without the registry.
    index: Option<Bytes>,
    /// Where registries have it.
    digests: Vec<RepositoryDigest>,
}

impl Transfers {
    /// Brings an image and gives it its name. What is here already is not fetched again.
    ///
    /// # Errors
    /// When nobody has it, access is denied, its content is not what its digests promise, or the disk is full; what came stays for the
    /// next attempt, and nobody sees it.
    pub async fn pull(&self, request: &PullRequest, progress: &Progress) -> Result<Pulled, ImageError> {
        let (inner, name) = (&self.inner, &request.name);
        let pins = Arc::new(inner.store.pins());
        let mut found = inner.find(&pins, request).await?;
        let what = name.digest.map_or_else(|| name.reference.tag().to_owned(), |digest| digest.to_string());
        let whence = if found.registry.is_some() { "" } else { " on another node" };
        progress.note(format!("{what}: Pulling from {}{whence}", name.reference.repository())).await;
        let manifest = match inner.bring(&pins, &found, progress).await {
            // A node promised more than the nodes could give: a registry may have it all.
            Err(error) if found.registry.is_none() && error.is_senders_fault() => {
                tracing::warn!(image = %name, %error, "other nodes did not give all of an image; its registry is asked");
                found = inner.find_at_registries(request).await.map_err(|_| error)?;
                inner.bring(&pins, &found, progress).await?
            }
            other => other?,
        };
        let names = Names {
            // A name that was pinned is no tag of its own, as with Docker.
            references: Vec::from_iter(Some(name.reference.clone()).filter(|_| name.digest.is_none())),
            digests: found.digests,
        };
        let store = inner.store.clone();
        let (image, is_new) = blocking(move || {
            let has_names = |image: &Image| names.references.iter().all(|name| image.references.contains(name));
            let known = store.list().iter().any(|image| image.manifest == manifest && has_names(image));
            Ok((store.publish(&pins, &manifest, names)?.image, !known))
        })
        .await?;
        Ok(Pulled { image, digest: found.digest, is_new })
    }
}

impl Inner {
    /// Finds out what a name means.
    async fn find(&self, pins: &Arc<Pins>, request: &PullRequest) -> Result<Found, ImageError> {
        if request.cluster_first && request.name.digest.is_some() {
            return self.find_pinned(pins, request).await;
        }
        if request.cluster_first
            && let Some(found) = self.find_on_nodes(pins, request, Reach::All).await
        {
            return Ok(found);
        }
        match self.find_at_registries(request).await {
            Err(error @ ImageError::Pull { .. }) if !request.cluster_first => {
                self.find_on_nodes(pins, request, Reach::All).await.ok_or(error)
            }
            other => other,
        }
    }

    /// Finds a pinned image, which is the same everywhere. All nodes are asked only if the registry fails or is slow: every node of a
    /// service does this at once.
    async fn find_pinned(&self, pins: &Arc<Pins>, request: &PullRequest) -> Result<Found, ImageError> {
        if let Some(found) = self.find_on_nodes(pins, request, Reach::Few).await {
            return Ok(found);
        }
        let mut from_registry = pin!(self.find_at_registries(request));
        match timeout(REGISTRY_HEAD_START, &mut from_registry).await {
            Ok(Ok(found)) => Ok(found),
            Ok(Err(error)) => self.find_on_nodes(pins, request, Reach::All).await.ok_or(error),
            Err(_) => match future::select(from_registry, pin!(self.find_on_nodes(pins, request, Reach::All))).await {
                Either::Left((Ok(found), _)) | Either::Right((Some(found), _)) => Ok(found),
                Either::Left((Err(error), from_nodes)) => from_nodes.await.ok_or(error),
                Either::Right((None, from_registry)) => from_registry.await,
            },
        }
    }

    /// Asks other nodes for a name's manifest.
    async fn find_on_nodes(&self, pins: &Arc<Pins>, request: &PullRequest, reach: Reach) -> Option<Found> {
        let image = self.peers.get()?.image(&request.name, Some(&request.platform), reach).await?;
        // A node is believed no more than a registry: a digest means this manifest, or an index that lists it.
        let index = match request.name.digest.filter(|wanted| *wanted != image.manifest) {
            Some(digest) => Some(self.cluster_document(digest).await.filter(|index| lists(index, &image.manifest))?),
            None => None,
        };
        let wanted = Wanted { digest: image.manifest, bytes: image.manifest_bytes };
        if wanted.bytes > DOCUMENT_BYTES {
            return None;
        }
        let store = self.store.clone();
        let fetched = self.fetch(pins, None, wanted, &Progress::default()).await;
        let read = match fetched {
            Ok(()) => blocking(move || store.content().document(&wanted.digest)).await,
            Err(error) => Err(error),
        };
        match read {
            Ok(manifest) => {
                let digest = request.name.digest.unwrap_or(wanted.digest);
                Some(Found { registry: None, digest, manifest: manifest.into(), index, digests: image.digests })
            }
            Err(error) => {
                tracing::warn!(image = %request.name, %error, "a node has an image but does not give it");
                None
            }
        }
    }

    /// Asks the registries for a name's manifest, one after the other.
    async fn find_at_registries(&self, request: &PullRequest) -> Result<Found, ImageError> {
        let PullRequest { name, platform, credentials, .. } = request;
        let (registry, document, digest) = self.named_document(name, credentials.as_ref()).await?;
        let index = is_index(&document).then(|| document.clone());
        let manifest = select(&registry, name, platform, document).await?;
        let digests = vec![RepositoryDigest { repository: name.reference.repository().clone(), digest }];
        Ok(Found { registry: Some(registry), digest, manifest, index, digests })
    }

    /// Fetches all blobs of a manifest, a few at a time, and unpacks each layer as soon as it is here. Returns the manifest's digest.
    async fn bring(&self, pins: &Arc<Pins>, found: &Found, progress: &Progress) -> Result<Digest, ImageError> {
        let digest = Digest::of(&found.manifest);
        let manifest: ImageManifest = parse(&found.manifest, || format!("manifest {digest}"))?;
        let configuration = Wanted { digest: parse_digest(manifest.config().digest())?, bytes: manifest.config().size() };
        if configuration.bytes > DOCUMENT_BYTES || blobs(&manifest).len() != manifest.layers().len() + 1 {
            return Err(ImageError::Archive(format!("the manifest {digest} does not describe an image")));
        }
        self.fetch(pins, found.registry.as_ref(), configuration, &Progress::default()).await?;
        let (store, ours, bytes, index) = (self.store.clone(), pins.clone(), found.manifest.clone(), found.index.clone());
        let layers = blocking(move || {
            store.put(&ours, &bytes)?;
            index.map(|index| store.put(&ours, &index)).transpose()?;
            layer_plans(&manifest, &read_configuration(store.content(), &configuration.digest)?)
        })
        .await?;
        let count = layers.len().max(1);
        let arriving = stream::iter(layers).map(|layer| self.bring_layer(pins, found.registry.as_ref(), layer, progress));
        arriving.buffer_unordered(count).try_collect::<Vec<()>>().await?;
        Ok(digest)
    }

    async fn bring_layer(
        &self,
        pins: &Arc<Pins>,
        from: Option<&Registry>,
        layer: LayerPlan,
        progress: &Progress,
    ) -> Result<(), ImageError> {
        let existed = self.store.content().contains(&layer.blob) && self.store.has_layer(&layer.chain_id);
        self.fetch(pins, from, Wanted { digest: layer.blob, bytes: layer.blob_bytes }, progress).await?;
        let _unpacker = self.unpackers.acquire().await.map_err(|_| ImageError::Stopping)?;
        if !existed {
            progress.part(layer.blob, PartStep::Unpacking, layer.blob_bytes).await;
        }
        let (store, ours) = (self.store.clone(), pins.clone());
        // One that must wait for those below it is unpacked when all are here.
        blocking(move || store.unpack_layer(&ours, &layer, None)).await?;
        progress.part(layer.blob, if existed { PartStep::Exists } else { PartStep::Complete }, layer.blob_bytes).await;
        Ok(())
    }
}

/// Whether a document is an index with this manifest.
fn lists(index: &[u8], manifest: &Digest) -> bool {
    let entries =
        |index: ImageIndex| index.manifests().iter().any(|entry| parse_digest(entry.digest()).is_ok_and(|digest| digest == *manifest));
    parse(index, String::new).is_ok_and(entries)
}

/// The manifest for a platform, where a document is an index.
async fn select(registry: &Registry, name: &ImageName, platform: &Platform, bytes: Bytes) -> Result<Bytes, ImageError> {
    if !is_index(&bytes) {
        return Ok(bytes);
    }
    let index: ImageIndex = parse(&bytes, || format!("the index of {name}"))?;
    let chosen = platform.choose(index.manifests()).ok_or_else(|| ImageError::Platform {
        image: name.to_string(),
        wanted: platform.to_string(),
        there: platforms(index.manifests()),
    })?;
    let digest = parse_digest(chosen.digest())?;
    let asked = registry.manifest(&Which::Digest(&digest)).await;
    let (manifest, _) =
        asked.map_err(|source| ImageError::Pull { image: name.to_string(), host: registry.endpoint().host.clone(), source })?;
    Ok(manifest)
}
