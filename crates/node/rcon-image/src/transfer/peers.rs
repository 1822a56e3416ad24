//! Content from other nodes: asked for before a registry is, and brought from there once for all.

use std::{
    collections::HashMap,
    fmt,
    sync::{Arc, Mutex},
};

use futures::future::BoxFuture;
use rcon_types::MutexExt;
use tokio::sync::watch;

use crate::{
    digest::Digest,
    platform::Platform,
    reference::{ImageName, RepositoryDigest},
    transfer::registry::BlobStream,
};

/// The other nodes of a cluster. They need not be trusted: all that comes is checked against its digest.
pub trait Peers: Send + Sync + 'static {
    /// The image that a name means on other nodes; none where nobody has it.
    fn image<'a>(&'a self, name: &'a ImageName, platform: Option<&'a Platform>, reach: Reach) -> BoxFuture<'a, Option<PeerImage>>;

    /// A blob that another node has now.
    fn stored_blob(&self, digest: Digest) -> BoxFuture<'_, Option<BlobStream>>;

    /// A blob from an offset on, or the task to bring it into the cluster.
    fn blob(&self, digest: Digest, offset: u64) -> BoxFuture<'_, Offer>;
}

/// How many nodes are asked for an image.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reach {
    /// A bounded number of those most likely to have it.
    Few,
    /// Those first, then the others in batches until one has it.
    All,
}

/// An image that another node has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerImage {
    /// Its manifest.
    pub manifest: Digest,
    /// Bytes of that.
    pub manifest_bytes: u64,
    /// The manifest that services are pinned to: see [`crate::Image::pinned_manifest`].
    pub pinned_manifest: Digest,
    /// Where registries have it, by digest.
    pub digests: Vec<RepositoryDigest>,
    /// When it was made, in ms since 1970; 0 when it does not say.
    pub created_ms: u64,
}

/// What other nodes answer to a wish for a blob.
pub enum Offer {
    /// One of them has it.
    Stream(BlobStream),
    /// None of them has it. Those who want it, too, wait for this node for as long as it keeps the duty.
    Nobody(Duty),
}

/// The blobs that this node brings from registries now, for itself and for others.
#[derive(Debug, Clone, Default)]
pub struct Duties(Arc<Mutex<HashMap<Digest, watch::Receiver<()>>>>);

/// One of them; done, or given up, when dropped.
pub struct Duty {
    all: Duties,
    digest: Digest,
    /// Whoever waits sees this end.
    _end: watch::Sender<()>,
}

impl Duties {
    /// Takes a blob on.
    #[must_use]
    pub fn take(&self, digest: Digest) -> Duty {
        let (end, waiting) = watch::channel(());
        self.0.locked().insert(digest, waiting);
        Duty { all: self.clone(), digest, _end: end }
    }

    /// Waits until this node does not bring the blob any more, if it does.
    pub async fn wait(&self, digest: &Digest) {
        let waiting = self.0.locked().get(digest).cloned();
        if let Some(mut waiting) = waiting {
            // Nothing is ever sent: an error is the end.
            while waiting.changed().await.is_ok() {}
        }
    }
}

impl Drop for Duty {
    fn drop(&mut self) {
        self.all.0.locked().remove(&self.digest);
    }
}

impl fmt::Debug for Duty {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Duty").field(&self.digest).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn who_wants_a_blob_waits_while_somebody_brings_it() {
        let duties = Duties::default();
        let digest = Digest::of(b"x");
        duties.wait(&digest).await;
        let duty = duties.take(digest);
        let waiting = tokio::spawn({
            let duties = duties.clone();
            async move { duties.wait(&digest).await }
        });
        tokio::task::yield_now().await;
        assert!(!waiting.is_finished());
        drop(duty);
        waiting.await.unwrap();
    }
}
