//! The base images of a build: pulled by rcon, with its peers, mirrors and the client's logins, and then copied to Buildah's storage once.

use std::sync::Arc;

use futures::TryStreamExt;
use rcon_build::{BaseImage, configuration};
use rcon_image::{BuildContent, Image, Platform};
use rcon_proto::v1::{self, build_update::Update};
use rcon_types::{Failure, FailureKind, registry::registry_host};

use super::{Client, Shared, blocking, sandbox::Sandbox, text};
use crate::operations::images;

/// An image that Buildah has.
pub struct Base {
    pub image: Arc<Image>,
    /// Its `ONBUILD` instructions, in upper case.
    pub triggers: Vec<String>,
}

/// Gets base images for one build.
pub struct Bases<'a> {
    pub shared: &'a Shared,
    pub head: &'a v1::BuildHead,
    pub content: &'a Arc<BuildContent>,
    pub sandbox: &'a Sandbox,
    pub client: &'a Client,
}

impl Bases<'_> {
    pub async fn provide(&self, wanted: &BaseImage) -> Result<Base, Failure> {
        let failed = |failure: Failure| failure.during(format!("could not get the base image `{}`", wanted.name));
        let image = self.client.unless_gone(self.find(wanted)).await.map_err(failed)?;
        if wanted.is_run {
            check_emulator(&wanted.name, &image.platform)?;
        }
        let (content, held) = (self.content.clone(), image.clone());
        let configuration = blocking(move || content.hold(&held).map_err(|error| error.failure())).await.map_err(failed)?;
        self.import(&image).await.map_err(failed)?;
        Ok(Base { image, triggers: configuration::triggers(&configuration) })
    }

    async fn find(&self, wanted: &BaseImage) -> Result<Arc<Image>, Failure> {
        let (store, platform) = (self.shared.parts.engine.images(), images::platform(&wanted.platform)?);
        if let Some(image) = store.resolve_for(&wanted.name, platform.as_ref()).ok().filter(|_| !self.head.pull) {
            return Ok(image);
        }
        let mut updates = self.shared.parts.images.pull(v1::PullImageRequest {
            image: wanted.name.clone(),
            platform: wanted.platform.clone(),
            credentials: self.head.credentials.get(registry_host(&wanted.name)).cloned(),
            cluster_first: !self.head.pull,
        })?;
        // By id, as the name may move again.
        let mut id = wanted.name.clone();
        while let Some(update) = updates.try_next().await? {
            if let Some(v1::transfer_update::Update::Done(done)) = &update.update {
                id.clone_from(&done.id);
            }
            self.client.send(Update::Pull(update)).await?;
        }
        store.resolve(&id).map_err(|error| error.failure())
    }

    async fn import(&self, image: &Image) -> Result<(), Failure> {
        if self.is_imported(image).await? {
            return Ok(());
        }
        let _importing = self.client.unless_gone(async { Ok(self.shared.importing.lock().await) }).await?;
        if self.is_imported(image).await? {
            return Ok(());
        }
        let (content, id, directory) = (self.content.clone(), image.id, self.sandbox.workspace.path(&image.id.short()));
        let call = self.sandbox.paths().import(&text(&directory));
        blocking(move || content.offer(&id, &directory).map_err(|error| error.failure())).await?;
        self.sandbox.call(call, Some(self.client), "Buildah could not read it").await
    }

    async fn is_imported(&self, image: &Image) -> Result<bool, Failure> {
        let (storage, id) = (self.shared.storage.clone(), image.id.hex());
        blocking(move || Ok(storage.images()?.iter().any(|stored| stored.id == id))).await
    }
}

fn check_emulator(name: &str, platform: &Platform) -> Result<(), Failure> {
    let Some(handler) = rcon_build::emulator(Platform::host().architecture(), platform.architecture()) else { return Ok(()) };
    if std::fs::read_to_string(format!("/proc/sys/fs/binfmt_misc/{handler}")).is_ok_and(|state| state.starts_with("enabled")) {
        return Ok(());
    }
    let message = format!("`{name}` is for {platform}, and this node has no emulator to execute its `RUN` steps");
    Err(Failure::new(FailureKind::FailedPrecondition, message)
        .hint(format!("install qemu-user-static, which registers `{handler}` with binfmt_misc, or build on a node of that platform")))
}
