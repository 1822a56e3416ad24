//! An image from a registry.

use std::{pin::pin, sync::Arc};

use bytes::Bytes;
use futures::{
    StreamExt, TryStreamExt,
    future::{self, Either},
    stream,
};
use oci_spec::image::ImageManifest;
use rcon_spawn::BoxFuture;
use tokio::time::timeout;

use crate::{
    digest::Digest,
    documents::{LayerPlan, blobs, parse, parse_digest, read_manifest},
    error::ImageError,
    image::Image,
    index_walk::{IndexWalk, names_index},
    limits::{DOCUMENT_BYTES, REGISTRY_HEAD_START},
    pins::Pins,
    platform::Platform,
    reference::{ImageName, RepositoryDigest},
    store::{ImageStore, Names, built_images, is_index},
    transfer::{
        Credentials, Inner, PartStep, Progress, Reach, RegistryError, Transfers, blocking,
        documents::NamedDocument,
        fetch::Wanted,
        registry::{Registry, Which},
        registry_error::one_line,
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
    /// The position of the address to go on with if the blobs do not all come; none if this was the last resort.
    fallback: Option<usize>,
    /// What the name means.
    digest: Digest,
    manifest: Bytes,
    /// The documents that lead from `digest` to the manifest. They are stored, so that other nodes can verify the digest without the
    /// registry.
    links: Vec<Bytes>,
    /// Where registries have it.
    digests: Vec<RepositoryDigest>,
}

impl Found {
    /// What the name means on another node, if no registry knows the image by that.
    fn alias(&self) -> Option<Digest> {
        if self.built_index().is_some() {
            return Some(Digest::of(self.links.get(1).unwrap_or(&self.manifest)));
        }
        Some(self.digest).filter(|digest| !self.digests.iter().any(|known| known.digest == *digest))
    }

    /// What the name means, if that is an index of this cluster's builds.
    fn built_index(&self) -> Option<Bytes> {
        self.links.first().filter(|named| !built_images(named).is_empty()).cloned()
    }
}

impl Transfers {
    /// Brings an image and gives it its name. What is here already is not fetched again.
    ///
    /// # Errors
    /// When nobody has it, access is denied, its content is not what its digests promise, or the disk is full; what came stays for the
    /// next attempt, and nobody sees it.
    pub fn pull<'a>(&'a self, request: &'a PullRequest, progress: &'a Progress) -> BoxFuture<'a, Result<Pulled, ImageError>> {
        Box::pin(async move { self.pull_for(request, progress, false).await })
    }

    /// Copies the image of a service from other nodes, whatever its platform is, unless this node has it. No registry is asked and no
    /// tag is set. Of an index of this cluster's builds, all images are copied. Returns whether anything was missing.
    ///
    /// # Errors
    /// When no node has it, or the disk is full.
    pub fn copy_from_nodes<'a>(&'a self, name: &'a ImageName) -> BoxFuture<'a, Result<bool, ImageError>> {
        Box::pin(async move {
            let store = self.inner.store.clone();
            if store.has_all_of(name) {
                return Ok(false);
            }
            let index = match name.digest {
                Some(digest) => self.inner.cluster_document(digest).await.filter(|named| !built_images(named).is_empty()),
                None => None,
            };
            let Some(index) = index else { return Box::pin(self.copy_image(name)).await.map(|()| true) };
            // One that is lost must not cost the others their copies.
            let mut outcome = Ok(());
            for (manifest, _) in built_images(&index) {
                let copied = Box::pin(self.copy_image(&ImageName { digest: Some(manifest), ..name.clone() })).await;
                outcome = outcome.and(copied);
            }
            blocking(move || store.add_index(&index)).await?;
            outcome.map(|()| true)
        })
    }

    async fn copy_image(&self, name: &ImageName) -> Result<(), ImageError> {
        let (inner, pins) = (&self.inner, Arc::new(self.inner.store.pins()));
        if inner.store.resolve(&name.canonical()).is_ok() {
            return Ok(());
        }
        let mut found = Box::pin(inner.find_for(&pins, name, None, Reach::All)).await;
        if found.is_none() {
            // Of a registry's index, only the image for this host will do, and the first answer may have been another.
            found = Box::pin(inner.find_for(&pins, name, Some(&Platform::host()), Reach::All)).await;
        }
        let found = found.ok_or_else(|| ImageError::Unknown(name.to_string()))?;
        let manifest = inner.bring(&pins, &found, &Progress::default()).await?;
        let names = Names { alias: found.alias(), digests: found.digests, is_for_tasks: true, ..Names::default() };
        let store = inner.store.clone();
        blocking(move || store.publish(&pins, &manifest, names).map(drop)).await
    }

    pub(super) async fn pull_for(&self, request: &PullRequest, progress: &Progress, is_for_tasks: bool) -> Result<Pulled, ImageError> {
        let (inner, name) = (&self.inner, &request.name);
        let pins = Arc::new(inner.store.pins());
        let mut found = inner.find(&pins, request).await?;
        let what = name.digest.map_or_else(|| name.reference.tag().to_owned(), |digest| digest.to_string());
        let whence = if found.registry.is_some() { "" } else { " on another node" };
        progress.note(format!("{what}: Pulling from {}{whence}", name.reference.repository())).await;
        let manifest = loop {
            let error = match inner.bring(&pins, &found, progress).await {
                Ok(manifest) => break manifest,
                Err(error) => error,
            };
            // Nodes and mirrors may have a manifest without all of its blobs.
            let Some(next) = found.fallback.filter(|_| error.is_senders_fault()) else { return Err(error) };
            tracing::warn!(image = %name, from = ?found.registry, %error, "the image is incomplete; trying the next address");
            found = inner.find_at_registries(request, next).await.map_err(|_| error)?;
        };
        let index = found.built_index();
        let names = Names {
            // A name that was pinned is no tag of its own, as with Docker.
            references: Vec::from_iter(name.digest.is_none().then(|| name.reference.clone())),
            alias: found.alias(),
            digests: found.digests,
            is_for_tasks,
            ..Names::default()
        };
        let store = inner.store.clone();
        let (image, is_new) = blocking(move || {
            let has_names = |image: &Image| names.references.iter().all(|name| image.references.contains(name));
            let known = store.list().iter().any(|image| image.manifest == manifest && has_names(image));
            let image = store.publish(&pins, &manifest, names)?.image;
            index.map(|index| store.add_index(&index)).transpose()?;
            Ok((image, !known))
        })
        .await?;
        if !image.platform.fits(&request.platform) {
            // Docker's wording; it also keeps the image.
            let (found, wanted) = (&image.platform, &request.platform);
            let mismatch = format!("its platform ({found}) does not match the specified platform ({wanted})");
            progress.note(format!("WARNING: image with reference {name} was found but {mismatch}")).await;
        }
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
        match self.find_at_registries(request, 0).await {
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
        let mut from_registry = pin!(self.find_at_registries(request, 0));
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
        self.find_for(pins, &request.name, Some(&request.platform), reach).await
    }

    /// The same for one platform, or for any.
    async fn find_for(&self, pins: &Arc<Pins>, name: &ImageName, platform: Option<&Platform>, reach: Reach) -> Option<Found> {
        let image = self.peers.get()?.image(name, platform, reach).await?;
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
                let digest = name.digest.unwrap_or(image.pinned_manifest);
                let links = self.links(digest, &manifest, &platform.cloned().unwrap_or_else(Platform::host)).await?;
                Some(Found { registry: None, fallback: Some(0), digest, manifest: manifest.into(), links, digests: image.digests })
            }
            Err(error) => {
                tracing::warn!(image = %name, %error, "a node has an image but does not serve it");
                None
            }
        }
    }

    /// The documents that prove that a digest means a node's manifest: a node is believed no more than a registry. The digest may be of
    /// that manifest, of an index that lists it for the platform, or of a manifest that has the same image with other compression.
    async fn links(&self, digest: Digest, manifest: &[u8], platform: &Platform) -> Option<Vec<Bytes>> {
        let target = Digest::of(manifest);
        if digest == target {
            return Some(Vec::new());
        }
        let named = self.cluster_document(digest).await?;
        if !is_index(&named) {
            return (image_id(&named)? == image_id(manifest)?).then(|| vec![named]);
        }
        let mut walk = IndexWalk::new(String::new(), platform);
        walk.enter(&named).ok()?;
        let is_built = !built_images(&named).is_empty();
        let mut links = vec![named];
        loop {
            let entry = walk.next_entry().ok()?;
            let listed = parse_digest(entry.digest()).ok()?;
            if listed == target {
                return Some(links);
            }
            if is_built {
                links.push(self.cluster_document(listed).await?);
                return (image_id(&links[1])? == image_id(manifest)?).then_some(links);
            }
            if names_index(&entry)
                && let Some(nested) = self.cluster_document(listed).await
            {
                walk.enter(&nested).ok()?;
                links.push(nested);
            }
        }
    }

    /// Asks the registries for a name's manifest, one after the other, from the position `first` on.
    async fn find_at_registries(&self, request: &PullRequest, mut first: usize) -> Result<Found, ImageError> {
        let PullRequest { name, platform, credentials, .. } = request;
        loop {
            let NamedDocument { registry, position, bytes, digest } = self.named_document(name, credentials.as_ref(), first).await?;
            let fallback = registry.endpoint().mirror.then_some(position + 1);
            match (self.select(&registry, name, platform, bytes).await, fallback) {
                (Ok((manifest, links)), _) => {
                    let digests = vec![RepositoryDigest { repository: name.reference.repository().clone(), digest }];
                    return Ok(Found { registry: Some(registry), fallback, digest, manifest, links, digests });
                }
                (Err(ImageError::Pull { .. }), Some(next)) => first = next,
                (Err(error), _) => return Err(error),
            }
        }
    }

    /// The manifest for a platform, and the indexes that were read to find it.
    async fn select(
        &self,
        registry: &Registry,
        name: &ImageName,
        platform: &Platform,
        mut bytes: Bytes,
    ) -> Result<(Bytes, Vec<Bytes>), ImageError> {
        let failed = |source| ImageError::Pull { image: name.to_string(), host: registry.endpoint().host.clone(), source };
        let (mut walk, mut indexes) = (IndexWalk::new(name.to_string(), platform), Vec::new());
        while is_index(&bytes) {
            walk.enter(&bytes).map_err(|error| match error {
                ImageError::Damaged { source, .. } => failed(RegistryError::Other(one_line(&format!("its index is malformed: {source}")))),
                ImageError::Archive(reason) => failed(RegistryError::Other(reason)),
                other => other,
            })?;
            indexes.push(bytes);
            let digest = parse_digest(walk.next_entry()?.digest())?;
            bytes = match self.local_document(digest).await {
                Some(bytes) => bytes,
                None => registry.manifest(Which::Digest(&digest)).await.map_err(failed)?.0,
            };
        }
        match why_not_an_image(&bytes) {
            Some(reason) => Err(failed(RegistryError::Other(reason))),
            None => Ok((bytes, indexes)),
        }
    }

    /// Fetches all blobs of a manifest, a few at a time, and unpacks each layer as soon as it is here. Returns the manifest's digest.
    async fn bring(&self, pins: &Arc<Pins>, found: &Found, progress: &Progress) -> Result<Digest, ImageError> {
        let digest = Digest::of(&found.manifest);
        let manifest: ImageManifest = parse(&found.manifest, || format!("manifest {digest}"))?;
        let configuration = Wanted { digest: parse_digest(manifest.config().digest())?, bytes: manifest.config().size() };
        if configuration.bytes > DOCUMENT_BYTES || blobs(&manifest).len() != manifest.layers().len() + 1 {
            return Err(ImageError::Archive(format!("the manifest {digest} does not describe an image")));
        }
        let (store, ours) = (self.store.clone(), pins.clone());
        if let Some(stored) = blocking(move || pushed_from_here(&store, &ours, configuration.digest, digest)).await? {
            return Ok(stored);
        }
        self.fetch(pins, found.registry.as_ref(), configuration, &Progress::default()).await?;
        let (store, ours, bytes, links) = (self.store.clone(), pins.clone(), found.manifest.clone(), found.links.clone());
        // An image of a registry keeps its manifest, and with it its digest in a push.
        let may_reuse = found.digests.is_empty();
        let (digest, layers) = blocking(move || {
            store.put(&ours, &bytes)?;
            links.iter().try_for_each(|link| store.put(&ours, link).map(drop))?;
            let digest = if may_reuse { store.with_stored_layers(&ours, &digest)? } else { digest };
            Ok((digest, store.plan_layers(&digest)?))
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
        let holds_layer = blocking(move || store.unpack_layer(&ours, &layer, None).map(|_| store.holds_layer(&layer))).await?;
        // An empty placeholder is replaced later. Other wrong content is refused, also where the layer was here before.
        if !holds_layer && layer.blob_bytes > 0 {
            let reason = RegistryError::Other(format!("its blob {} does not contain the layer {}", layer.blob, layer.diff_id));
            return Err(ImageError::registry(
                "use the image of",
                from.map_or("another node", |from| from.endpoint().host.as_str()),
                reason,
            ));
        }
        progress.part(layer.blob, if existed { PartStep::Exists } else { PartStep::Complete }, layer.blob_bytes).await;
        Ok(())
    }
}

/// The stored manifest of an image that was pushed with compressed layers as the manifest `pushed`. Its blobs are pinned. Blocks.
fn pushed_from_here(store: &ImageStore, pins: &Pins, id: Digest, pushed: Digest) -> Result<Option<Digest>, ImageError> {
    let is_it = |image: &Arc<Image>| image.id == id && image.manifest != pushed && image.digests.iter().any(|known| known.digest == pushed);
    let Some(image) = store.list().into_iter().find(is_it) else { return Ok(None) };
    let Ok(stored) = store.whole_manifest(pins, &image.manifest) else { return Ok(None) };
    for blob in blobs(&read_manifest(store.content(), &stored)?).into_iter().chain([stored]) {
        store.pin(pins, blob);
    }
    Ok(Some(stored))
}

/// The digest of a manifest's configuration.
fn image_id(manifest: &[u8]) -> Option<Digest> {
    parse_digest(parse::<ImageManifest>(manifest, String::new).ok()?.config().digest()).ok()
}

/// Registries also hold charts, signatures and manifests of the obsolete schema 1.
fn why_not_an_image(manifest: &[u8]) -> Option<String> {
    let Ok(manifest) = serde_json::from_slice::<serde_json::Value>(manifest) else {
        return Some("its answer is not JSON; is this the address of a registry?".to_owned());
    };
    if manifest["schemaVersion"] == 1 {
        return Some("its manifest has the obsolete schema 1; copy the image with `skopeo copy --format v2s2`".to_owned());
    }
    // Old registries left the type of a configuration empty or generic.
    let media_type = manifest["config"]["mediaType"].as_str().filter(|media_type| media_type.starts_with("application/vnd."))?;
    let is_image = matches!(media_type, "application/vnd.oci.image.config.v1+json" | "application/vnd.docker.container.image.v1+json");
    (!is_image).then(|| format!("it is not a container image but an artifact of type `{}`", media_type.escape_debug()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_no_image_is_named() {
        let of_type = |media_type: &str| why_not_an_image(format!(r#"{{"config": {{"mediaType": "{media_type}"}}}}"#).as_bytes());
        assert_eq!(of_type("application/vnd.docker.container.image.v1+json"), None);
        assert_eq!(of_type("application/octet-stream"), None);
        assert!(of_type("application/vnd.cncf.helm.config.v1+json").unwrap().contains("helm"));
        assert!(why_not_an_image(br#"{"schemaVersion": 1, "fsLayers": []}"#).unwrap().contains("schema 1"));
        assert!(why_not_an_image(b"<html>").unwrap().contains("not JSON"));
    }
}
