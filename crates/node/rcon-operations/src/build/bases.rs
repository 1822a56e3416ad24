//! The images that a build reads: found on the node, or pulled with its peers, its mirrors and the client's logins.

use std::{collections::BTreeMap, sync::Arc};

use futures::TryStreamExt;
use rcon_build::{
    BuildFailure, Cause, NeededImage, Planned, Planner,
    graph::{Graph, ImageRef, Stage},
};
use rcon_image::{BuildContent, Chain, Image, Platform};
use rcon_proto::v1::{self, build_update::Update};
use rcon_types::{Failure, FailureKind, registry::registry_host};

use super::{BuildParts, blocking, client::Client, dockerfile_name, store_error, unreadable};
use crate::images;

/// The file system of each image that a graph names.
pub type ImageChains = BTreeMap<ImageRef, Chain>;

/// Gets the images for one build.
pub struct Bases<'a> {
    pub parts: &'a BuildParts,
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
        if let Some(image) = store.resolve_for(&wanted.name, platform.as_ref()).ok().filter(|_| !asks_registry) {
            return Ok(image);
        }
        let mut updates = self.parts.images.pull(v1::PullImageRequest {
            image: wanted.name.clone(),
            platform: wanted.platform.clone(),
            credentials: self.head.credentials.get(registry_host(&wanted.name)).cloned(),
            cluster_first: !asks_registry,
        })?;
        // By id, as the name may move again.
        let mut id = wanted.name.clone();
        while let Some(update) = updates.try_next().await? {
            if let Some(v1::transfer_update::Update::Done(done)) = &update.update {
                id.clone_from(&done.id);
            }
            self.client.send(Update::Pull(update)).await;
        }
        store.resolve(&id).map_err(store_error)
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
