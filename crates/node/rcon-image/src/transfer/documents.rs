//! Manifests, indexes and configurations that are read into memory, from this node, a peer or a registry, and verified by digest.

use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use tokio::time::timeout;

use crate::{
    digest::Digest,
    error::ImageError,
    limits::{DOCUMENT_BYTES, PEER_DOCUMENT},
    reference::ImageName,
    transfer::{
        BlobStream, Credentials, Inner, RegistryError, blocking,
        registry::{Registry, Which},
    },
};

/// The manifest or index that a name means.
pub(super) struct NamedDocument {
    pub(super) registry: Registry,
    /// The registry's place among the addresses for the name.
    pub(super) position: usize,
    pub(super) bytes: Bytes,
    pub(super) digest: Digest,
}

impl Inner {
    /// A document that this node has undamaged.
    pub(super) async fn local_document(&self, digest: Digest) -> Option<Bytes> {
        let store = self.store.clone();
        blocking(move || store.content().document(&digest)).await.ok().map(Bytes::from)
    }

    /// A document that this node or a peer has.
    pub(super) async fn cluster_document(&self, digest: Digest) -> Option<Bytes> {
        if let Some(bytes) = self.local_document(digest).await {
            return Some(bytes);
        }
        let peers = self.peers.get()?;
        timeout(PEER_DOCUMENT, async { read_document(peers.stored_blob(digest).await?, digest).await }).await.ok()?
    }

    /// What a name means, by the first registry or mirror that has it, from the position `first` on.
    pub(super) async fn named_document(
        &self,
        name: &ImageName,
        credentials: Option<&Credentials>,
        first: usize,
    ) -> Result<NamedDocument, ImageError> {
        // A manifest is downloaded only if this node does not have it: registries count downloads against their rate limits.
        let ask = |registry: Registry| async move {
            if let Some(digest) = registry.manifest_digest(which(name)).await?
                && let Some(bytes) = self.local_document(digest).await
            {
                return Ok((bytes, digest));
            }
            registry.manifest(which(name)).await
        };
        let (position, registry, (bytes, digest)) = self.first_answer(name, credentials, first, ask).await?;
        Ok(NamedDocument { registry, position, bytes, digest })
    }

    /// The same for a name that will not be pulled. The document may also come from a peer, and is kept in memory for the next time.
    pub(super) async fn resolved_document(&self, name: &ImageName, credentials: Option<&Credentials>) -> Result<NamedDocument, ImageError> {
        let ask = |registry: Registry| async move {
            if let Some(digest) = registry.manifest_digest(which(name)).await?
                && let Some(bytes) = self.known_document(digest).await
            {
                return Ok((bytes, digest));
            }
            registry.manifest(which(name)).await
        };
        let (position, registry, (bytes, digest)) = self.first_answer(name, credentials, 0, ask).await?;
        self.documents.put(digest, bytes.clone());
        Ok(NamedDocument { registry, position, bytes, digest })
    }

    /// A document that is cached, or that this node or a peer has.
    pub(super) async fn known_document(&self, digest: Digest) -> Option<Bytes> {
        match self.documents.get(digest) {
            Some(bytes) => Some(bytes),
            None => self.cluster_document(digest).await,
        }
    }

    /// Asks the mirrors and the registry of a name, from the position `first` on. Returns the first answer, after who gave it.
    pub(super) async fn first_answer<T, Answer: Future<Output = Result<T, RegistryError>>>(
        &self,
        name: &ImageName,
        credentials: Option<&Credentials>,
        first: usize,
        ask: impl Fn(Registry) -> Answer,
    ) -> Result<(usize, Registry, T), ImageError> {
        let repository = name.reference.repository();
        let mut last = RegistryError::Unreachable("it has no address".into());
        for (position, registry) in self.registries(repository, credentials).await?.into_iter().enumerate().skip(first) {
            let answer = match registry.connect().await {
                Ok(()) => ask(registry.clone()).await,
                Err(error) => Err(error),
            };
            match answer {
                Ok(answer) => return Ok((position, registry, answer)),
                Err(error) => last = error,
            }
            if registry.endpoint().mirror {
                tracing::warn!(?registry, error = %last, "a mirror returned no manifest; trying the next address");
            } else if registry.has_answered() {
                break;
            }
        }
        Err(ImageError::Pull { image: name.to_string(), host: repository.host().to_owned(), source: last })
    }
}

fn which(name: &ImageName) -> Which<'_> {
    name.digest.as_ref().map_or(Which::Tag(name.reference.tag()), Which::Digest)
}

/// Reads a stream to its end. Returns none if it fails, exceeds [`DOCUMENT_BYTES`] or has another digest.
pub(super) async fn read_document(mut stream: BlobStream, digest: Digest) -> Option<Bytes> {
    let mut document = BytesMut::new();
    while let Some(piece) = stream.next().await {
        document.extend_from_slice(&piece.ok()?);
        if document.len() as u64 > DOCUMENT_BYTES {
            return None;
        }
    }
    (Digest::of(&document) == digest).then(|| document.freeze())
}

#[cfg(test)]
mod tests {
    use futures::stream;

    use super::*;

    fn pieces(texts: &'static [&'static str]) -> BlobStream {
        stream::iter(texts.iter().map(|text| Ok(Bytes::from(*text)))).boxed()
    }

    #[tokio::test]
    async fn a_document_is_accepted_only_with_its_digest() {
        assert_eq!(read_document(pieces(&["{", "}"]), Digest::of(b"{}")).await, Some(Bytes::from("{}")));
        assert_eq!(read_document(pieces(&["[", "]"]), Digest::of(b"{}")).await, None);
    }

    #[tokio::test]
    async fn an_endless_document_is_cut_off() {
        let endless = stream::repeat_with(|| Ok(Bytes::from(vec![0; 1 << 20]))).boxed();
        assert_eq!(read_document(endless, Digest::of(b"")).await, None);
    }
}
