//! Pins an image name to a digest, so that every task of a service runs the same content. No layer is transferred.

use std::time::Duration;

use bytes::Bytes;
use oci_spec::image::{ImageConfiguration, ImageIndex, ImageManifest};
use rcon_spawn::BoxFuture;
use tokio::time::timeout;

use crate::{
    digest::Digest,
    documents::{parse, parse_digest},
    error::ImageError,
    image::Image,
    limits::{RESOLVE_BUILD, RESOLVE_PEERS, RESOLVE_PLATFORMS, RESOLVE_REGISTRY},
    platform::Platform,
    reference::{ImageName, RepositoryDigest},
    repository::DEFAULT_HOST,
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
    /// The digest of its manifest or index.
    pub digest: Digest,
    /// The platforms that it exists for; empty if they are not known.
    pub platforms: Vec<Platform>,
    /// Why a node's image stands in for the registry's, if that was asked.
    pub registry_error: Option<ImageError>,
    /// None if the answer is the registry's.
    copy: Option<NodeImage>,
}

impl Resolved {
    /// Whether it is an image that was built, imported, loaded or committed, and never pulled or pushed.
    #[must_use]
    pub fn is_local_build(&self) -> bool {
        self.copy.is_some_and(|copy| copy.is_build)
    }
}

/// Where a name is looked up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Search {
    /// At its registry and on the nodes.
    Everywhere,
    /// Only at its registry.
    Registry,
    /// Only on the nodes.
    Nodes,
}

/// An image that this node or a peer has under a name.
#[derive(Debug, Clone, Copy)]
struct NodeImage {
    manifest: Digest,
    created_ms: u64,
    /// It was never pulled from or pushed to the name's repository.
    is_build: bool,
    /// A user has put it on this node.
    is_own: bool,
}

impl NodeImage {
    /// Whether this holder of a tag is known to come after `current`.
    fn succeeds(&self, current: &Self) -> bool {
        // The user has moved the tag from one to the other, as the cached build of a reverted change does.
        let was_retagged = [self, current].iter().all(|image| image.is_build && image.is_own);
        was_retagged || self.manifest == current.manifest || self.created_ms > current.created_ms
    }
}

impl Transfers {
    /// Finds the digest and the platforms of an image.
    ///
    /// A tag means what its registry says, and without an answer the newest image that was built or loaded under it. The registry is
    /// not asked for a digest that a node has, or for such an image with a bare name such as `web`.
    ///
    /// # Errors
    /// The registry's error, if no image of a node can stand in.
    pub fn resolve<'a>(
        &'a self,
        name: &'a ImageName,
        credentials: Option<&'a Credentials>,
        search: Search,
    ) -> BoxFuture<'a, Result<Resolved, ImageError>> {
        Box::pin(async move {
            let inner = &self.inner;
            match search {
                Search::Registry => return inner.resolve_at_registry(name, credentials).await,
                Search::Nodes => return inner.resolve_on_nodes(name).await.ok_or_else(|| ImageError::Unknown(name.to_string())),
                Search::Everywhere => {}
            }
            if name.digest.is_some() || inner.is_bare(name) {
                return match inner.resolve_on_nodes(name).await {
                    Some(resolved) => Ok(resolved),
                    None => inner.resolve_at_registry(name, credentials).await,
                };
            }
            match inner.resolve_at_registry(name, credentials).await {
                Ok(resolved) => Ok(resolved),
                Err(error) => match inner.resolve_on_nodes(name).await {
                    Some(resolved) => Ok(Resolved { registry_error: Some(error), ..resolved }),
                    None => Err(error),
                },
            }
        })
    }

    /// Whether `resolved` is a node's image that may be older than `current`. Tags on nodes are not kept in step.
    pub fn may_precede<'a>(
        &'a self,
        resolved: &'a Resolved,
        current: &'a ImageName,
        credentials: Option<&'a Credentials>,
    ) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let Some(copy) = resolved.copy.filter(|_| Some(resolved.digest) != current.digest) else { return false };
            if let Some(current) = self.inner.cluster_image(current).await {
                return !copy.succeeds(&current);
            }
            // The ages cannot be compared. The copy replaces only an image that is lost, as after the restore of a backup.
            let Some(error) = &resolved.registry_error else { return false };
            !is_absent(current, error)
                || !self.inner.resolve_at_registry(current, credentials).await.is_err_and(|why| is_absent(current, &why))
        })
    }

    /// The platform of an image that was built or imported here or on a peer. It asks no registry, and gives up soon.
    pub fn platform_of_build<'a>(&'a self, image: &'a str) -> BoxFuture<'a, Option<Platform>> {
        Box::pin(async move {
            let inner = &self.inner;
            if let Ok(own) = inner.store.resolve(image) {
                return own.digests.is_empty().then(|| own.platform.clone());
            }
            let on_peers = async {
                let found =
                    inner.peers.get()?.image(&image.parse().ok()?, None, Reach::All).await.filter(|found| found.digests.is_empty())?;
                inner.platforms_of(&inner.cluster_document(found.manifest).await?, None).await?.pop()
            };
            timeout(RESOLVE_BUILD, on_peers).await.ok()?
        })
    }

    /// Whether another node has an image for a platform.
    pub fn is_on_peers<'a>(&'a self, name: &'a ImageName, platform: &'a Platform) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let Some(peers) = self.inner.peers.get() else { return false };
            matches!(timeout(RESOLVE_PEERS, peers.image(name, Some(platform), Reach::All)).await, Ok(Some(_)))
        })
    }

    /// Whether the cluster has a copy of a tag that the registry may have replaced.
    pub fn may_have_outdated_copy<'a>(&'a self, name: &'a ImageName) -> BoxFuture<'a, bool> {
        Box::pin(async move { self.inner.cluster_image(name).await.is_some_and(|image| !(image.is_build && self.inner.is_bare(name))) })
    }
}

impl Inner {
    /// Whether a name means one of Docker Hub's official images, where no user can push. With a mirror, the operator can.
    fn is_bare(&self, name: &ImageName) -> bool {
        let repository = name.reference.repository();
        repository.host() == DEFAULT_HOST && repository.path().starts_with("library/") && self.settings.mirrors.is_empty()
    }

    async fn cluster_image(&self, name: &ImageName) -> Option<NodeImage> {
        match self.store.resolve(&name.canonical()) {
            Ok(own) => Some(own_image(name, &own)),
            Err(_) => self.peer_image(name, None, Reach::All).await,
        }
    }

    async fn peer_image(&self, name: &ImageName, platform: Option<&Platform>, reach: Reach) -> Option<NodeImage> {
        let image = timeout(RESOLVE_PEERS, self.peers.get()?.image(name, platform, reach)).await.ok()??;
        let is_build = is_build(name, &image.digests);
        Some(NodeImage { manifest: image.pinned_manifest, created_ms: image.created_ms, is_build, is_own: false })
    }

    /// The newest image that was built or loaded under a tag.
    async fn newest_build(&self, tag: &ImageName) -> Option<NodeImage> {
        match self.store.resolve(&tag.canonical()).ok() {
            Some(own) => build_among(Some(own_image(tag, &own)), self.peer_image(tag, Some(&own.platform), Reach::Few).await),
            None => build_among(None, self.peer_image(tag, None, Reach::All).await),
        }
    }

    async fn resolve_at_registry(&self, name: &ImageName, credentials: Option<&Credentials>) -> Result<Resolved, ImageError> {
        let answer = timeout(RESOLVE_REGISTRY, self.resolved_document(name, credentials)).await;
        let NamedDocument { registry, bytes, digest, .. } = answer.unwrap_or_else(|_| Err(too_slow(name, RESOLVE_REGISTRY)))?;
        // The digest stands even if the platforms do not come.
        let platforms = timeout(RESOLVE_PLATFORMS, self.platforms_of(&bytes, Some(&registry))).await.ok().flatten().unwrap_or_default();
        Ok(Resolved { digest, platforms, registry_error: None, copy: None })
    }

    async fn resolve_on_nodes(&self, name: &ImageName) -> Option<Resolved> {
        let copy = if name.digest.is_some() { self.cluster_image(name).await } else { self.newest_build(name).await }?;
        let digest = name.digest.unwrap_or(copy.manifest);
        let platforms = match self.cluster_document(digest).await {
            Some(document) => self.platforms_of(&document, None).await.unwrap_or_default(),
            None => Vec::new(),
        };
        Some(Resolved { digest, platforms, registry_error: None, copy: Some(copy) })
    }

    /// The platforms of an index's entries, or the one in a manifest's configuration. None if they are not all known.
    pub(super) async fn platforms_of(&self, document: &Bytes, registry: Option<&Registry>) -> Option<Vec<Platform>> {
        if is_index(document) {
            let index: ImageIndex = parse(document, String::new).ok()?;
            return (!Platform::has_unnamed(index.manifests())).then(|| Platform::of_index(index.manifests()));
        }
        let manifest: ImageManifest = parse(document, String::new).ok()?;
        let digest = parse_digest(manifest.config().digest()).ok()?;
        let bytes = match self.known_document(digest).await {
            Some(bytes) => bytes,
            None => read_document(registry?.blob(&digest, 0).await.ok()?.1, digest).await?,
        };
        self.documents.put(digest, bytes.clone());
        let configuration: ImageConfiguration = parse(&bytes, String::new).ok()?;
        Some(vec![Platform::of_configuration(&configuration)])
    }
}

fn own_image(name: &ImageName, image: &Image) -> NodeImage {
    let (is_build, is_own) = (is_build(name, &image.digests), image.task_use_ms.is_none());
    NodeImage { manifest: image.pinned_manifest(), created_ms: image.created_ms, is_build, is_own }
}

fn is_build(name: &ImageName, digests: &[RepositoryDigest]) -> bool {
    !digests.iter().any(|known| known.repository == *name.reference.repository())
}

/// Whether `error` says that the registry has no such name. Docker Hub denies access to a repository that does not exist.
fn is_absent(name: &ImageName, error: &ImageError) -> bool {
    match error {
        ImageError::Pull { source: RegistryError::Missing(_), .. } => true,
        ImageError::Pull { source: RegistryError::Denied(_), .. } => name.reference.repository().host() == DEFAULT_HOST,
        _ => false,
    }
}

/// Which holder of a tag stands in for its registry. A copy that was pulled or pushed only tells what the tag meant at that time.
fn build_among(own: Option<NodeImage>, peer: Option<NodeImage>) -> Option<NodeImage> {
    let newer = peer.filter(|peer| peer.is_build && own.is_none_or(|own| peer.created_ms > own.created_ms));
    newer.or(own).filter(|image| image.is_build)
}

pub(super) fn too_slow(name: &ImageName, patience: Duration) -> ImageError {
    let source = RegistryError::Unreachable(format!("timed out after {} s", patience.as_secs()));
    ImageError::Pull { image: name.to_string(), host: name.reference.repository().host().to_owned(), source }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BUILT_HERE: (bool, bool) = (true, true);
    const BUILT_ELSEWHERE: (bool, bool) = (true, false);
    const PULLED: (bool, bool) = (false, true);

    fn image(name: &str, created_ms: u64, (is_build, is_own): (bool, bool)) -> NodeImage {
        NodeImage { manifest: Digest::of(name.as_bytes()), created_ms, is_build, is_own }
    }

    #[test]
    fn the_newest_build_stands_in_for_a_registry_and_a_pulled_copy_never_does() {
        for (own, peer, expected) in [
            (Some((2, BUILT_HERE)), None, Some(2)),
            (Some((2, BUILT_HERE)), Some((1, BUILT_ELSEWHERE)), Some(2)),
            (Some((2, BUILT_HERE)), Some((3, BUILT_ELSEWHERE)), Some(3)),
            (Some((2, BUILT_HERE)), Some((3, PULLED)), Some(2)),
            (Some((2, PULLED)), None, None),
            (Some((2, PULLED)), Some((1, BUILT_ELSEWHERE)), None),
            (Some((2, PULLED)), Some((3, BUILT_ELSEWHERE)), Some(3)),
            (None, Some((1, BUILT_ELSEWHERE)), Some(1)),
            (None, Some((1, PULLED)), None),
        ] {
            let [own, peer] = [own, peer].map(|holder| holder.map(|(created_ms, kind)| image("any", created_ms, kind)));
            assert_eq!(build_among(own, peer).map(|image| image.created_ms), expected, "{own:?} and {peer:?}");
        }
    }

    #[test]
    fn an_outage_or_a_private_registrys_denial_does_not_show_that_an_image_is_lost() {
        for (name, source, expected) in [
            ("r.lan/web", RegistryError::Missing(String::new()), true),
            ("r.lan/web", RegistryError::Denied(String::new()), false),
            ("team/web", RegistryError::Denied(String::new()), true),
            ("team/web", RegistryError::Unreachable(String::new()), false),
        ] {
            let error = ImageError::Pull { image: name.to_owned(), host: String::new(), source };
            assert_eq!(is_absent(&name.parse().unwrap(), &error), expected, "{error:?}");
        }
    }

    #[test]
    fn a_copy_succeeds_an_image_if_it_is_newer_or_has_taken_its_tag_on_this_node() {
        for (created_ms, copy, current, expected) in [
            (3, BUILT_ELSEWHERE, BUILT_HERE, true),
            (3, PULLED, PULLED, true),
            (1, BUILT_HERE, BUILT_HERE, true),
            (1, BUILT_HERE, BUILT_ELSEWHERE, false),
            (2, BUILT_HERE, BUILT_ELSEWHERE, false),
            (1, BUILT_ELSEWHERE, BUILT_HERE, false),
            (1, BUILT_HERE, PULLED, false),
            (1, PULLED, PULLED, false),
        ] {
            let (copy, current) = (image("copy", created_ms, copy), image("current", 2, current));
            assert_eq!(copy.succeeds(&current), expected, "{copy:?} after {current:?}");
        }
    }
}
