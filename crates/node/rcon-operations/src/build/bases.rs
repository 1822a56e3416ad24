//! The images that a build reads: found on the node, or pulled with its peers, its mirrors and the client's logins.
//!
//! In a build that a manager has forwarded, a tag means what it does on that manager, whatever this node has under it.

use std::{collections::BTreeMap, sync::Arc};

use futures::TryStreamExt;
use rcon_build::{
    BuildFailure, Cause, NeededImage, Planned, Planner,
    graph::{Graph, ImageRef, Stage},
};
use rcon_image::{BuildContent, Chain, Image, ImageName, PeerImage, Platform, RepositoryDigest};
use rcon_proto::v1::{self, build_update::Update};
use rcon_types::{Failure, FailureKind, NodeId, registry::registry_host};

use super::{BuildParts, blocking, client::Client, dockerfile_name, store_error, unreadable};
use crate::images;

/// The file system of each image that a graph names.
pub type ImageChains = BTreeMap<ImageRef, Chain>;

/// Gets the images for one build.
pub struct Bases<'a> {
    pub parts: &'a BuildParts,
    pub manager: Option<NodeId>,
    pub head: &'a v1::BuildHead,
    pub content: &'a Arc<BuildContent>,
    pub client: &'a Client,
}

impl Bases<'_> {
    /// Plans in rounds, as the `ONBUILD` triggers of an image may name further ones. May be dropped at any point.
    pub async fn plan(&self, mut planner: Planner) -> Result<(Graph, ImageChains), BuildFailure> {
        let mut chains = ImageChains::new();
        loop {
            let planned;
            (planned, planner) = blocking(move || Ok((planner.plan()?, planner))).await.map_err(unreadable(self.head))?;
            let needed = match planned {
                Planned::Needs(needed) => needed,
                Planned::Ready(graph) => {
                    graph.stages.iter().filter(|stage| stage.has_run()).try_for_each(|stage| self.check_emulator(stage))?;
                    return Ok((*graph, chains));
                }
            };
            for NeededImage { image, line } in needed {
                let what = format!("could not get the base image `{}` ({}:{line})", image.name, dockerfile_name(self.head));
                let found = Box::pin(self.find(&image)).await.map_err(|failure| {
                    BuildFailure::new(failure.clone().during(&what), Cause::Pull { image: image.name.clone(), failure: Box::new(failure) })
                })?;
                let (configuration, chain) = self.hold(found).await.map_err(|failure| failure.during(&what))?;
                planner.provide(image.clone(), &configuration).map_err(|failure| failure.during(&what))?;
                chains.insert(image, chain);
            }
        }
    }

    async fn find(&self, wanted: &ImageRef) -> Result<Arc<Image>, Failure> {
        let (store, platform) = (self.parts.engine.images(), images::platform(&wanted.platform)?);
        // A digest has no newer image, and may name a build that no registry has.
        let asks_registry = self.head.pull && !wanted.name.contains('@');
        let pinned = if asks_registry { None } else { Box::pin(self.on_manager(&wanted.name, platform.clone())).await? };
        let name = pinned.unwrap_or_else(|| wanted.name.clone());
        if let Some(image) = store.resolve_for(&name, platform.as_ref()).ok().filter(|_| !asks_registry) {
            return Ok(image);
        }
        let mut updates = self.parts.images.pull(v1::PullImageRequest {
            image: name.clone(),
            platform: wanted.platform.clone(),
            credentials: self.head.credentials.get(registry_host(&wanted.name)).cloned(),
            cluster_first: !asks_registry,
        })?;
        // By id, as the name may move again.
        let mut id = name;
        while let Some(update) = updates.try_next().await? {
            if let Some(v1::transfer_update::Update::Done(done)) = &update.update {
                id.clone_from(&done.id);
            }
            self.client.send(Update::Pull(update)).await;
        }
        store.resolve(&id).map_err(store_error)
    }

    /// The tag with the digest that it has on the forwarding manager. None if this node's own meaning of it stands.
    async fn on_manager(&self, tag: &str, platform: Option<Platform>) -> Result<Option<String>, Failure> {
        let name = tag.parse::<ImageName>().ok().filter(|name| name.digest.is_none());
        let (Some(manager), Some(name)) = (self.manager, name) else { return Ok(None) };
        let (copies, platform) = (&self.parts.copies, platform.unwrap_or_else(Platform::host));
        let own = self.parts.engine.images().resolve_for(tag, Some(&platform)).ok();
        let pulled_ms = own.filter(|own| own.digests.iter().any(|known| is_of(&name, known))).map(|own| own.created_ms);
        if let Some(image) = copies.image_on(manager, &name, platform.to_string()).await? {
            return Ok(pin(&name, &image, true, pulled_ms));
        }
        let foreign = copies.image_on(manager, &name, String::new()).await?;
        Ok(foreign.and_then(|image| pin(&name, &image, false, pulled_ms)))
    }

    /// Pins an image, and returns its configuration and its file system.
    async fn hold(&self, image: Arc<Image>) -> Result<(Vec<u8>, Chain), Failure> {
        let content = self.content.clone();
        blocking(move || Ok((content.hold(&image).map_err(store_error)?, content.chain_of(&image).map_err(store_error)?))).await
    }

    fn check_emulator(&self, stage: &Stage) -> Result<(), Failure> {
        let Some(platform) = images::platform(&stage.platform)? else { return Ok(()) };
        let Some(handler) = rcon_build::emulator(Platform::host().architecture(), platform.architecture()) else { return Ok(()) };
        if std::fs::read_to_string(format!("/proc/sys/fs/binfmt_misc/{handler}")).is_ok_and(|state| state.starts_with("enabled")) {
            return Ok(());
        }
        let (file, line) = (dockerfile_name(self.head), stage.line);
        let message = format!("the stage at {file}:{line} is for {platform}, and this node has no emulator to execute its `RUN` steps");
        Err(Failure::new(FailureKind::FailedPrecondition, message)
            .hint(format!("install qemu-user-static, which registers `{handler}` with binfmt_misc, or build on a node of that platform")))
    }
}

/// Pins a tag to the manager's image. For another platform than that image's, only the registry's index can say what the tag means.
/// `pulled_ms` is the date of the image that this node has pulled under the tag.
fn pin(tag: &ImageName, image: &PeerImage, has_platform: bool, pulled_ms: Option<u64>) -> Option<String> {
    let in_registry = image.digests.iter().find(|known| is_of(tag, known)).map(|known| known.digest);
    // `--pull` moves the tag only on the building node. The next build must not return to the outdated image.
    if in_registry.is_some() && pulled_ms.is_some_and(|pulled_ms| pulled_ms > image.created_ms) {
        return None;
    }
    let digest = if has_platform { image.pinned_manifest } else { in_registry? };
    Some(format!("{}@{digest}", tag.reference))
}

fn is_of(name: &ImageName, digest: &RepositoryDigest) -> bool {
    digest.repository == *name.reference.repository()
}

#[cfg(test)]
mod tests {
    use rcon_image::Digest;

    use super::*;

    #[test]
    fn a_tag_means_the_managers_image_unless_this_node_has_pulled_its_successor() {
        let (tag, manifest, index) = ("base:1".parse::<ImageName>().unwrap(), Digest::of(b"manifest"), Digest::of(b"index"));
        let built = PeerImage { manifest, manifest_bytes: 0, pinned_manifest: manifest, digests: Vec::new(), created_ms: 2 };
        let digests = vec![RepositoryDigest { repository: tag.reference.repository().clone(), digest: index }];
        let pulled = PeerImage { digests, ..built.clone() };
        for (image, has_platform, pulled_ms, expected) in [
            (&built, true, Some(3), Some(manifest)),
            (&built, false, None, None),
            (&pulled, true, Some(1), Some(manifest)),
            (&pulled, false, Some(1), Some(index)),
            (&pulled, true, Some(3), None),
        ] {
            assert_eq!(pin(&tag, image, has_platform, pulled_ms), expected.map(|digest| format!("{}@{digest}", tag.reference)));
        }
    }
}
