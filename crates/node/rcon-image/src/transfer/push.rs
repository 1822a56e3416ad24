//! An image to a registry. Compressed layers are sent as they are stored, and plain ones are compressed with gzip.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
};

use futures::{StreamExt, TryStreamExt, future, stream};
use oci_spec::image::{Descriptor, ImageManifest};
use rcon_spawn::BoxFuture;
use rcon_types::MutexExt;

use crate::{
    digest::Digest,
    documents::{blobs, parse_digest, read_manifest, with_layers},
    error::ImageError,
    image::Image,
    limits::MOUNT_SOURCES,
    pins::Pins,
    reference::{Reference, RepositoryDigest},
    repository::Repository,
    store::{ImageStore, gzipped_layer},
    transfer::{Credentials, Inner, PartStep, Progress, RegistryError, Transfers, blocking, registry::Registry},
};

/// An image that a registry has now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pushed {
    /// The digest of its manifest.
    pub digest: Digest,
    /// Bytes of the manifest.
    pub bytes: u64,
}

impl Transfers {
    /// Sends an image under one of its names to the registry that the name says.
    ///
    /// # Errors
    /// When no image has the name, or the registry cannot be reached or refuses.
    pub fn push<'a>(
        &'a self,
        name: &'a Reference,
        credentials: Option<&'a Credentials>,
        progress: &'a Progress,
    ) -> BoxFuture<'a, Result<Pushed, ImageError>> {
        Box::pin(async move {
            let inner = &self.inner;
            let image = inner.store.resolve(&name.canonical())?;
            progress.note(format!("The push refers to repository [{}]", name.repository().canonical())).await;
            let registry = inner.connect(name.repository(), credentials, "push to").await?;
            let pins = Arc::new(inner.store.pins());
            let (store, ours, target, id) = (inner.store.clone(), pins.clone(), name.repository().clone(), image.id);
            let (plan, sources) = blocking(move || Ok((Plan::new(&store, &ours, &image)?, mount_sources(&store, &target)))).await?;
            let push = Push { inner, registry, sources, progress, pins, compressed: Mutex::default() };
            let sent = push.send_image(plan, name.tag()).await;
            let Push { pins, compressed, .. } = push;
            let (store, repository) = (inner.store.clone(), name.repository().clone());
            blocking(move || {
                // The manifest is kept, so that later pushes and other nodes know what its digest means.
                let pushed = sent.and_then(|document| {
                    let digest = store.put(&pins, &document)?;
                    store.note_digest(&id, RepositoryDigest { repository, digest })?;
                    Ok(Pushed { digest, bytes: document.len() as u64 })
                });
                drop(pins);
                for blob in compressed.into_inner().unwrap_or_else(PoisonError::into_inner) {
                    store.forget_unless_needed(&blob);
                }
                pushed
            })
            .await
        })
    }
}

/// What is to be sent of an image.
struct Plan {
    document: Vec<u8>,
    manifest: ImageManifest,
    configuration: Outgoing,
    /// Each layer as it is stored, and whether it is to be compressed.
    layers: Vec<(Outgoing, bool)>,
}

impl Plan {
    /// Pins the blobs. Blocks.
    fn new(store: &ImageStore, pins: &Pins, image: &Image) -> Result<Self, ImageError> {
        store.pin(pins, image.id);
        let digest = store.whole_manifest(pins, &image.manifest)?;
        let (document, manifest) = (store.content().document(&digest)?, read_manifest(store.content(), &digest)?);
        let keeps_digest = digest == image.manifest && store.is_published_as_stored(image);
        let mut layers = Vec::new();
        for layer in manifest.layers() {
            let digest = parse_digest(layer.digest())?;
            let stored = Outgoing { digest, bytes: store.content().size(&digest)?, is_layer: true };
            layers.push((stored, !keeps_digest && store.is_plain(&digest)?));
        }
        let configuration = Outgoing { digest: image.id, bytes: store.content().size(&image.id)?, is_layer: false };
        Ok(Self { document, manifest, configuration, layers })
    }
}

/// By blob: the other repositories of the target's registry that this host has pulled it from or pushed it to. Blocks.
fn mount_sources(store: &ImageStore, target: &Repository) -> BTreeMap<Digest, Vec<Repository>> {
    let mut sources = BTreeMap::<Digest, Vec<Repository>>::new();
    for image in store.list() {
        for source in
            image.digests.iter().map(|known| &known.repository).filter(|source| source.host() == target.host() && *source != target)
        {
            for blob in store.manifests_of(&image).iter().flat_map(blobs) {
                let known = sources.entry(blob).or_default();
                if known.len() < MOUNT_SOURCES && !known.contains(source) {
                    known.push(source.clone());
                }
            }
        }
    }
    sources
}

/// A blob that a registry is to have.
#[derive(Debug, Clone, Copy)]
struct Outgoing {
    digest: Digest,
    bytes: u64,
    /// People are told of layers alone.
    is_layer: bool,
}

/// What all blobs of a push share.
struct Push<'push> {
    inner: &'push Inner,
    registry: Registry,
    sources: BTreeMap<Digest, Vec<Repository>>,
    progress: &'push Progress,
    pins: Arc<Pins>,
    /// Blobs that were made for this push, and are removed after it.
    compressed: Mutex<Vec<Digest>>,
}

impl Push<'_> {
    /// Sends the blobs and then the manifest, which it returns.
    async fn send_image(&self, Plan { document, manifest, configuration, layers }: Plan, tag: &str) -> Result<Vec<u8>, ImageError> {
        let count = layers.len().max(1);
        let sending = stream::iter(0..layers.len()).map(|position| self.send_layer(&manifest, position, layers[position]));
        let sent = sending.buffer_unordered(count).try_collect::<BTreeMap<usize, Descriptor>>();
        let (sent, ()) = future::try_join(sent, self.send(configuration)).await?;
        let sent = Vec::from_iter(sent.into_values());
        let document = if sent == *manifest.layers() { document } else { with_layers(&manifest, sent)? };
        let media_type =
            manifest.media_type().as_ref().map_or("application/vnd.oci.image.manifest.v1+json".to_owned(), ToString::to_string);
        self.registry.push_manifest(tag, document.clone().into(), &media_type).await.map_err(|error| self.failed(error))?;
        Ok(document)
    }

    /// Returns the layer's position, and what the registry has for it.
    async fn send_layer(
        &self,
        manifest: &ImageManifest,
        position: usize,
        (stored, is_to_compress): (Outgoing, bool),
    ) -> Result<(usize, Descriptor), ImageError> {
        if is_to_compress {
            return Ok((position, gzipped_layer(manifest, self.send_gzipped(stored.digest).await?)?));
        }
        self.send(stored).await?;
        Ok((position, manifest.layers()[position].clone()))
    }

    /// Sends a plain layer with gzip, and returns that blob's digest and size. A form that the registry has saves the compression.
    async fn send_gzipped(&self, plain: Digest) -> Result<(Digest, u64), ImageError> {
        let store = self.inner.store.clone();
        for (digest, bytes) in blocking(move || Ok(store.gzipped_forms(&plain))).await?.into_iter().take(MOUNT_SOURCES) {
            let _transfer = self.inner.transfers.acquire().await.map_err(|_| ImageError::Stopping)?;
            if self.is_there(&digest).await.map_err(|error| self.failed(error))? {
                for step in [PartStep::Waiting, PartStep::ExistsThere] {
                    self.tell(Outgoing { digest, bytes, is_layer: true }, step).await;
                }
                return Ok((digest, bytes));
            }
        }
        let processor = self.inner.unpackers.acquire().await.map_err(|_| ImageError::Stopping)?;
        let (store, pins) = (self.inner.store.clone(), self.pins.clone());
        let (digest, bytes) = blocking(move || store.put_gzipped(&pins, &plain)).await?;
        drop(processor);
        self.compressed.locked().push(digest);
        self.send(Outgoing { digest, bytes, is_layer: true }).await?;
        Ok((digest, bytes))
    }

    fn failed(&self, error: RegistryError) -> ImageError {
        ImageError::registry("push to", self.registry.endpoint().host.clone(), error)
    }

    /// Sends a blob, unless the registry has it, or can take it from another repository of its own.
    async fn send(&self, blob: Outgoing) -> Result<(), ImageError> {
        self.tell(blob, PartStep::Waiting).await;
        let _transfer = self.inner.transfers.acquire().await.map_err(|_| ImageError::Stopping)?;
        let step = self.place(blob).await.map_err(|error| self.failed(error))?;
        self.tell(blob, step).await;
        Ok(())
    }

    async fn tell(&self, blob: Outgoing, step: PartStep) {
        if blob.is_layer {
            self.progress.part(blob.digest, step, blob.bytes).await;
        }
    }

    /// Whether the repository has a blob, or has now mounted it from another one.
    async fn is_there(&self, digest: &Digest) -> Result<bool, RegistryError> {
        if self.registry.has_blob(digest).await? {
            return Ok(true);
        }
        for source in self.sources.get(digest).map_or(&[][..], Vec::as_slice) {
            if self.registry.mount(digest, source).await {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn place(&self, Outgoing { digest, is_layer, .. }: Outgoing) -> Result<PartStep, RegistryError> {
        if self.is_there(&digest).await? {
            return Ok(PartStep::ExistsThere);
        }
        let progress = if is_layer { self.progress.clone() } else { Progress::default() };
        self.registry.push_blob(&digest, &self.inner.store.content().path(&digest), &progress).await?;
        Ok(PartStep::Pushed)
    }
}
