//! Decides whether what a tag resolves to may replace the image that a service has under that tag.
//!
//! A registry's answer may, unless it is older than a build that was never pushed. Tags on nodes are not kept in step, so a node's copy
//! needs evidence that it is the later one.

use rcon_spawn::BoxFuture;
use tokio::time::timeout;

use crate::{
    digest::Digest,
    limits::{RESOLVE_PEERS, RESOLVE_PLATFORMS},
    reference::{ImageName, RepositoryDigest},
    transfer::{Credentials, Inner, Reach, Resolved, TagLookup, Transfers},
};

/// How a resolved tag compares with the image of a service.
#[derive(Debug, Default)]
pub struct UpdateCheck {
    /// The service must keep its image: the tag is gone, or the image that has it may be older.
    pub keeps_current: bool,
    /// A build that has the tag on another node, and is newer than the image that the service will have.
    pub newer_build: Option<Digest>,
    /// The registry's image, whose age is unknown, replaces a build that was never pushed.
    pub replaces_build: bool,
}

/// An image on some node.
#[derive(Debug, Clone, Copy)]
struct NodeImage {
    manifest: Digest,
    created_ms: u64,
    /// It was never pulled from or pushed to the tag's repository.
    is_build: bool,
    /// A user has put it on this node.
    is_own: bool,
}

impl NodeImage {
    /// Whether this holder of the tag is known to come after `current`.
    fn succeeds(&self, current: &Self) -> bool {
        // The user has moved the tag from one to the other, as the cached build of a reverted change does.
        let was_retagged = [self, current].iter().all(|image| image.is_build && image.is_own);
        was_retagged || self.manifest == current.manifest || self.created_ms > current.created_ms
    }
}

impl Transfers {
    /// Compares `resolved`, the result for the tag of `current`, with the digest of `current`.
    pub fn check_update<'a>(
        &'a self,
        current: &'a ImageName,
        resolved: &'a Resolved,
        credentials: Option<&'a Credentials>,
    ) -> BoxFuture<'a, UpdateCheck> {
        Box::pin(async move {
            let (inner, is_same) = (&self.inner, resolved.digest == current.digest);
            let is_settled = resolved.lookup == TagLookup::Settled;
            if resolved.digest.is_none() {
                // Docker Hub denies access to a repository that does not exist, as that of a build.
                let keeps_current = is_settled || inner.image_anywhere(current, Reach::Few).await.is_some_and(|image| image.is_build);
                return UpdateCheck { keeps_current, ..UpdateCheck::default() };
            }
            if resolved.registry_error.is_none() && !resolved.is_local_build {
                let new = ImageName { digest: resolved.digest, ..current.clone() };
                return if is_same { UpdateCheck::default() } else { inner.check_registry_image(new, current, credentials).await };
            }
            let tag = ImageName { digest: None, ..current.clone() };
            let (new, old) = (inner.image_anywhere(&tag, Reach::All).await, inner.image_anywhere(current, Reach::All).await);
            let replaces = match (new, old) {
                _ if is_same => true,
                (Some(new), Some(old)) => new.succeeds(&old),
                // A build replaces an image that is lost, as after the restore of a backup.
                (Some(new), None) if new.is_build && is_settled => {
                    resolved.registry_error.is_none()
                        || matches!(timeout(RESOLVE_PLATFORMS, inner.resolve_at_registry(current, credentials)).await, Ok(Err(_)))
                }
                _ => false,
            };
            let chosen = if replaces { new } else { old };
            let other = inner.image_on_peers(&tag, Reach::Few).await;
            let newer = other.filter(|other| other.is_build && chosen.is_some_and(|chosen| other.created_ms > chosen.created_ms));
            UpdateCheck { keeps_current: !replaces, newer_build: newer.map(|image| image.manifest), replaces_build: false }
        })
    }
}

impl Inner {
    async fn check_registry_image(&self, new: ImageName, current: &ImageName, credentials: Option<&Credentials>) -> UpdateCheck {
        let Some(build) = self.image_anywhere(current, Reach::Few).await.filter(|image| image.is_build) else {
            return UpdateCheck::default();
        };
        let created_ms = timeout(RESOLVE_PLATFORMS, Box::pin(self.created_at_registry(new, credentials))).await.ok().flatten();
        let is_older = created_ms.is_some_and(|created_ms| created_ms < build.created_ms);
        // A node's copy does not know of a push from another node. If there was one, the tag has been moved back on purpose.
        let keeps_current = is_older && !self.is_at_registry(current, credentials).await;
        UpdateCheck { keeps_current, newer_build: None, replaces_build: created_ms.is_none() }
    }

    async fn is_at_registry(&self, name: &ImageName, credentials: Option<&Credentials>) -> bool {
        matches!(timeout(RESOLVE_PEERS, self.resolved_document(name, credentials)).await, Ok(Ok(_)))
    }

    async fn image_anywhere(&self, name: &ImageName, reach: Reach) -> Option<NodeImage> {
        match self.image_here(name) {
            Some(image) => Some(image),
            None => self.image_on_peers(name, reach).await,
        }
    }

    fn image_here(&self, name: &ImageName) -> Option<NodeImage> {
        let image = self.store.resolve(&name.canonical()).ok()?;
        let (is_build, is_own) = (is_build(name, &image.digests), image.task_use_ms.is_none());
        Some(NodeImage { manifest: image.pinned_manifest(), created_ms: image.created_ms, is_build, is_own })
    }

    async fn image_on_peers(&self, name: &ImageName, reach: Reach) -> Option<NodeImage> {
        let image = timeout(RESOLVE_PEERS, self.peers.get()?.image(name, None, reach)).await.ok()??;
        let is_build = is_build(name, &image.digests);
        Some(NodeImage { manifest: image.pinned_manifest, created_ms: image.created_ms, is_build, is_own: false })
    }
}

fn is_build(name: &ImageName, digests: &[RepositoryDigest]) -> bool {
    !digests.iter().any(|known| known.repository == *name.reference.repository())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_succeeds_an_image_if_it_is_newer_or_has_taken_its_tag_on_this_node() {
        let (built_here, built_elsewhere, pulled) = ((true, true), (true, false), (false, true));
        let image =
            |name: &str, created_ms, (is_build, is_own)| NodeImage { manifest: Digest::of(name.as_bytes()), created_ms, is_build, is_own };
        for (created_ms, copy, current, expected) in [
            (3, built_elsewhere, built_here, true),
            (3, pulled, pulled, true),
            (1, built_here, built_here, true),
            (1, built_here, built_elsewhere, false),
            (2, built_here, built_elsewhere, false),
            (1, built_elsewhere, built_here, false),
            (1, built_here, pulled, false),
            (1, pulled, pulled, false),
        ] {
            let (copy, current) = (image("copy", created_ms, copy), image("current", 2, current));
            assert_eq!(copy.succeeds(&current), expected, "{copy:?} after {current:?}");
        }
    }
}
