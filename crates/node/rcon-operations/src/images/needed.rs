//! The images that services need: they survive every prune, and those that no registry has are copied to other nodes.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use rcon_image::{Image, ImageId, ImageName, PruneFilter, Pruned};
use rcon_proto::v1;
use rcon_types::{Failure, FailureKind};
use tracing::warn;

use super::{Images, bad_name};

/// The images that a manager is asked about at a time.
const BATCH: usize = 500;
/// The services that a warning names.
const NAMED_SERVICES: usize = 5;

/// What the managers say of some images.
#[derive(Default)]
pub(super) struct Needed {
    pub images: BTreeMap<ImageId, v1::NeededImage>,
    /// False outside a cluster, and from a manager that may not know the latest deploy.
    pub is_confirmed: bool,
}

impl Images {
    /// Copies an image that no registry has to the managers.
    pub async fn replicate(&self, asked: v1::PinnedImage) -> Result<v1::ReplicateImageResponse, Failure> {
        let warning = Box::pin(self.copies.replicate(&pinned(&asked)?)).await?;
        Ok(v1::ReplicateImageResponse { warning: warning.unwrap_or_default() })
    }

    /// Fetches such an image from other nodes.
    pub async fn keep_copy(&self, asked: v1::PinnedImage) -> Result<(), Failure> {
        self.copies.keep(&pinned(&asked)?).await
    }

    /// Prunes what no service needs, and says what was kept. Without an answer from a manager, only what a registry has is removed.
    pub(super) async fn prune_unneeded(&self, filter: PruneFilter) -> Result<(Pruned, String), Failure> {
        let store = self.engine.images();
        // Checked before the manager is asked: a deploy may write its services and end between the answer and the removal.
        let candidates: Vec<Arc<Image>> =
            store.list().into_iter().filter(|image| filter.takes(image) && !store.is_protected(&image.id)).collect();
        let needed = Box::pin(self.needed_with_bases(&candidates)).await;
        let is_unneeded = |image: &Image| needed.as_ref().map_or_else(|_| is_replaceable(image), |needed| !needed.contains_key(&image.id));
        let only = candidates.iter().filter(|image| is_unneeded(image)).map(|image| image.id).collect();
        let pruned = self.engine.prune_images(PruneFilter { only: Some(only), ..filter }).await?;
        let warning = match &needed {
            Ok(needed) => kept_warning(&Vec::from_iter(pruned.spared.iter().filter_map(|id| Some(needed.get(id)?.service.as_str())))),
            Err(_) if pruned.spared.is_empty() => String::new(),
            Err(failure) => {
                warn!(%failure, "a prune kept the images that services may need");
                let (kept, cause) = (count(pruned.spared.len()), &failure.message);
                format!("kept {kept} that services may need: {cause}; `rconctl rmi` removes an image anyway")
            }
        };
        Ok((pruned, warning))
    }

    /// The needed ones among `images`, and the tagged ones from which a needed image was built. Without those, the next deploy would
    /// start from another base, or fail.
    async fn needed_with_bases(&self, images: &[Arc<Image>]) -> Result<BTreeMap<ImageId, v1::NeededImage>, Failure> {
        let tagged: BTreeSet<ImageId> = images.iter().filter(|image| !image.references.is_empty()).map(|image| image.id).collect();
        let mut builds = self.ask(|store| Ok(store.build_results())).await?;
        builds.retain(|(_, bases)| !bases.is_disjoint(&tagged));
        let asked: Vec<Arc<Image>> = images.iter().chain(builds.iter().map(|(image, _)| image)).cloned().collect();
        let mut needed = self.needed(&asked).await?.images;
        for (image, bases) in builds {
            if let Some(user) = needed.get(&image.id).cloned() {
                needed.extend(bases.intersection(&tagged).map(|base| (*base, user.clone())));
            }
        }
        Ok(needed)
    }

    /// The service for which an image must outlive the removal of its last tag. Fails if `text` is not a tag, but the image itself.
    pub(super) async fn service_against_removal(&self, text: &str) -> Result<Option<String>, Failure> {
        let image = self.engine.images().resolve(text).ok().filter(|image| image.digests.is_empty() && image.references.len() <= 1);
        let Some(image) = image else { return Ok(None) };
        // A removal must work on a node that is cut off.
        let needed = self.needed(std::slice::from_ref(&image)).await.ok().and_then(|mut needed| needed.images.remove(&image.id));
        let Some(v1::NeededImage { service, is_pinned: true, .. }) = needed else { return Ok(None) };
        if text.parse::<ImageName>().is_ok_and(|name| name.digest.is_none() && image.references.contains(&name.reference)) {
            return Ok(Some(service));
        }
        let why = format!("image `{}` is needed by service {service}, and no registry has it", image.id.short());
        Err(Failure::new(FailureKind::FailedPrecondition, why).hint("remove the service first, or use `--force`"))
    }

    /// Those of `images` that the current or previous specification of a service names, or an unfinished task.
    pub(super) async fn needed(&self, images: &[Arc<Image>]) -> Result<Needed, Failure> {
        let mut needed = Needed::default();
        let Some(view) = self.membership.view() else {
            // A locked manager, or a node that could not rejoin, still belongs to its cluster.
            return self.membership.troubles().pop().map_or(Ok(needed), Err);
        };
        if *view.removed.borrow() {
            return Ok(needed);
        }
        needed.is_confirmed = true;
        for batch in images.chunks(BATCH) {
            let asked = v1::FindNeededImagesRequest { images: batch.iter().map(|image| held(image)).collect() };
            let answer = view
                .link
                .ask("which images services need", asked, |mut manager, request| async move { manager.find_needed_images(request).await });
            let found = answer.await?;
            needed.is_confirmed &= found.is_confirmed;
            needed.images.extend(found.images.into_iter().filter_map(|image| Some((image.id.parse::<ImageId>().ok()?, image))));
        }
        Ok(needed)
    }
}

pub(super) fn pinned(asked: &v1::PinnedImage) -> Result<ImageName, Failure> {
    let name: ImageName = asked.image.parse().map_err(bad_name)?;
    if name.digest.is_none() {
        return Err(Failure::new(FailureKind::InvalidArgument, format!("image `{name}` has no digest")));
    }
    Ok(name)
}

/// Everything by which a service may name an image.
fn held(image: &Image) -> v1::HeldImage {
    let digests = image.digests.iter().map(|known| &known.digest).chain([&image.manifest]).chain(&image.aliases).chain(&image.indexes);
    v1::HeldImage {
        id: image.id.to_string(),
        references: image.references.iter().map(ToString::to_string).collect(),
        digests: digests.map(ToString::to_string).collect(),
    }
}

/// Whether a user has pulled an image, and can pull it again under each of its names.
fn is_replaceable(image: &Image) -> bool {
    let is_pulled = |name: &rcon_image::Reference| image.digests.iter().any(|known| known.repository == *name.repository());
    !image.digests.is_empty() && image.task_use_ms.is_none() && image.references.iter().all(is_pulled)
}

/// `services` has one for each image that was kept.
fn kept_warning(services: &[&str]) -> String {
    if services.is_empty() {
        return String::new();
    }
    let names: BTreeSet<&str> = services.iter().copied().collect();
    let more = if names.len() > NAMED_SERVICES { ", …" } else { "" };
    let names = Vec::from_iter(names.into_iter().take(NAMED_SERVICES)).join(", ");
    format!("kept {} that services need to start tasks or to roll back: {names}{more}", count(services.len()))
}

fn count(images: usize) -> String {
    format!("{images} image{}", if images == 1 { "" } else { "s" })
}
