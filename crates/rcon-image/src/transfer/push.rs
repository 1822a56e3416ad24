//! An image to a registry, byte by byte as it is here, so that its digests stay the same.

use std::{collections::BTreeMap, sync::Arc};

use futures::{StreamExt, TryStreamExt, stream};

use crate::{
    digest::Digest,
    documents::{blobs, parse_digest, read_manifest},
    error::ImageError,
    limits::MOUNT_SOURCES,
    reference::{Reference, RepositoryDigest},
    repository::Repository,
    store::ImageStore,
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
    pub async fn push(&self, name: &Reference, credentials: Option<&Credentials>, progress: &Progress) -> Result<Pushed, ImageError> {
        let inner = &self.inner;
        let image = inner.store.resolve(&name.canonical())?;
        progress.note(format!("The push refers to repository [{}]", name.repository().canonical())).await;
        let registry = inner.connect(name.repository(), credentials, "push to").await?;
        let pins = Arc::new(inner.store.pins());
        let (store, manifest, ours, target) = (inner.store.clone(), image.manifest, pins.clone(), name.repository().clone());
        let (document, media_type, parts, sources) = blocking(move || {
            let parsed = read_manifest(store.content(), &manifest)?;
            let media_type =
                parsed.media_type().as_ref().map_or("application/vnd.oci.image.manifest.v1+json".to_owned(), ToString::to_string);
            let mut parts = Vec::new();
            for blob in blobs(&parsed) {
                store.pin(&ours, blob);
                let is_layer = blob != parse_digest(parsed.config().digest())?;
                parts.push(Outgoing { digest: blob, bytes: store.content().size(&blob)?, is_layer });
            }
            Ok((store.content().document(&manifest)?, media_type, parts, mount_sources(&store, &target)))
        })
        .await?;
        let push = Push { inner, registry, sources, progress };
        let count = parts.len().max(1);
        stream::iter(parts).map(|part| push.send(part)).buffer_unordered(count).try_collect::<Vec<()>>().await?;
        let registry = push.registry;
        let pushed = Pushed { digest: image.manifest, bytes: document.len() as u64 };
        let failed = |error| ImageError::registry("push to", registry.endpoint().host.clone(), error);
        registry.push_manifest(name.tag(), document.into(), &media_type).await.map_err(failed)?;
        let (store, noted) = (inner.store.clone(), RepositoryDigest { repository: name.repository().clone(), digest: image.manifest });
        blocking(move || store.note_digest(&image.id, noted)).await?;
        Ok(pushed)
    }
}

/// By blob: the other repositories of the target's registry that this host has pulled it from or pushed it to. Blocks.
fn mount_sources(store: &ImageStore, target: &Repository) -> BTreeMap<Digest, Vec<Repository>> {
    let mut sources = BTreeMap::<Digest, Vec<Repository>>::new();
    for image in store.list() {
        for source in
            image.digests.iter().map(|known| &known.repository).filter(|source| source.host() == target.host() && *source != target)
        {
            for blob in read_manifest(store.content(), &image.manifest).iter().flat_map(blobs) {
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
}

impl Push<'_> {
    /// Sends a blob, unless the registry has it, or can take it from another repository of its own.
    async fn send(&self, blob: Outgoing) -> Result<(), ImageError> {
        self.tell(blob, PartStep::Waiting).await;
        let _transfer = self.inner.transfers.acquire().await.map_err(|_| ImageError::Stopping)?;
        let step = self.place(blob).await.map_err(|error| ImageError::registry("push to", self.registry.endpoint().host.clone(), error))?;
        self.tell(blob, step).await;
        Ok(())
    }

    async fn tell(&self, blob: Outgoing, step: PartStep) {
        if blob.is_layer {
            self.progress.part(blob.digest, step, blob.bytes).await;
        }
    }

    async fn place(&self, Outgoing { digest, is_layer, .. }: Outgoing) -> Result<PartStep, RegistryError> {
        if self.registry.has_blob(&digest).await? {
            return Ok(PartStep::ExistsThere);
        }
        for source in self.sources.get(&digest).map_or(&[][..], Vec::as_slice) {
            if self.registry.mount(&digest, source).await {
                return Ok(PartStep::ExistsThere);
            }
        }
        let progress = if is_layer { self.progress.clone() } else { Progress::default() };
        self.registry.push_blob(&digest, &self.inner.store.content().path(&digest), &progress).await?;
        Ok(PartStep::Pushed)
    }
}
