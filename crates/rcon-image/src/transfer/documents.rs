//! Manifests, indexes and configurations that are read into memory, from this node, a peer or a registry, and verified by digest.

use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use oci_client::RegistryOperation;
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

impl Inner {
    /// A document that this node or a peer has.
    pub(super) async fn cluster_document(&self, digest: Digest) -> Option<Bytes> {
        let store = self.store.clone();
        if let Ok(bytes) = blocking(move || store.content().document(&digest)).await {
            return Some(bytes.into());
        }
        let peers = self.peers.get()?;
        timeout(PEER_DOCUMENT, async { read_document(peers.stored_blob(digest).await?, digest).await }).await.ok()?
    }

    /// The manifest or index that a name means and its digest, from the first registry or mirror that has it.
    pub(super) async fn named_document(
        &self,
        name: &ImageName,
        credentials: Option<&Credentials>,
    ) -> Result<(Registry, Bytes, Digest), ImageError> {
        let repository = name.reference.repository();
        let which = name.digest.as_ref().map_or(Which::Tag(name.reference.tag()), Which::Digest);
        let mut first = None;
        for registry in self.registries(repository, credentials)? {
            let asked = async {
                registry.authenticate(RegistryOperation::Pull).await?;
                registry.manifest(&which).await
            };
            match asked.await {
                Ok((bytes, digest)) => return Ok((registry, bytes, digest)),
                Err(error) => {
                    tracing::debug!(?registry, %error, "a registry did not give a manifest");
                    // What the registry itself says counts more than a mirror, and an answer more than none.
                    let counts = !registry.endpoint().mirror && first.as_ref().is_none_or(RegistryError::is_passing);
                    if counts || first.is_none() {
                        first = Some(error);
                    }
                }
            }
        }
        let error = first.unwrap_or_else(|| RegistryError::Unreachable("it has no address".into()));
        Err(ImageError::Pull { image: name.to_string(), host: repository.host().to_owned(), source: error })
    }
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
