//! Taking away names, images, and content that nobody needs.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use rcon_types::RwLockExt;

use crate::{
    digest::{Digest, ImageId},
    documents::{blobs, read_manifest},
    error::ImageError,
    image::Image,
    index_walk::nested_indexes,
    reference::Reference,
    store::{ImageStore, Retention, find},
};

/// The outcome of a removal.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Removed {
    /// Names that are gone.
    pub untagged: Vec<Reference>,
    /// Images and layers that are gone.
    pub deleted: Vec<Digest>,
    /// The images among these.
    pub images: Vec<ImageId>,
}

/// What containers need of images; their owner says it.
pub struct Usage<'owner> {
    /// Names the containers that are made of an image.
    pub users: &'owner dyn Fn(&ImageId) -> Vec<String>,
    /// Chain ids of all layers that containers stand on, whether an image still has them or not.
    pub layers: &'owner [Digest],
}

/// Which images a prune takes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PruneFilter {
    /// Also those that have names.
    pub all: bool,
    /// Only those made before, in ms since 1970.
    pub until_ms: Option<u64>,
    /// Only those with all of these labels; without a value any will do.
    pub labels: Vec<(String, Option<String>)>,
    /// Only those with none of these.
    pub unwanted_labels: Vec<(String, Option<String>)>,
    /// Only these: the images that no service was found to need. One that has arrived since is not among them.
    pub only: Option<BTreeSet<ImageId>>,
    /// Only those that are here for services alone, and that no task has used since, in ms since 1970.
    pub task_use_until_ms: Option<u64>,
    /// Only those with at most this retention.
    pub retention: Retention,
}

/// The outcome of a prune.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Pruned {
    /// Names, images and layers that are gone.
    pub removed: Removed,
    /// Bytes of blobs and of unpacked files that are gone.
    pub reclaimed_bytes: u64,
    /// Images that stay only because [`PruneFilter::only`] does not have them.
    pub spared: Vec<ImageId>,
}

/// What a collection of garbage removed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Collected {
    /// Blobs that no image refers to.
    pub blobs: Vec<Digest>,
    /// Chain ids of layers that no image has.
    pub layers: Vec<Digest>,
    /// Their bytes together.
    pub bytes: u64,
}

impl ImageStore {
    /// Takes a name from an image; the image goes with its last name, or at once when it is named by id.
    /// With `force`, an image in use loses its names and stays.
    ///
    /// # Errors
    /// When there is no such image, it is in use, or (without `force`) an id is given of an image with several names.
    pub fn remove(&self, text: &str, force: bool, usage: &Usage<'_>) -> Result<Removed, ImageError> {
        self.remove_names(text, force, usage, true)
    }

    /// As [`ImageStore::remove`] without `force`, but the image stays after its last name.
    ///
    /// # Errors
    /// Likewise.
    pub fn untag(&self, text: &str, usage: &Usage<'_>) -> Result<Removed, ImageError> {
        self.remove_names(text, false, usage, false)
    }

    fn remove_names(&self, text: &str, force: bool, usage: &Usage<'_>, may_delete: bool) -> Result<Removed, ImageError> {
        let _sweep = self.sweep.write_locked();
        let mut images = self.images();
        let (image, name) = match find(&images, text) {
            Err(error) => {
                let unindexed = self.find_unindexed(text).filter(|_| matches!(error, ImageError::Unknown(_)));
                let remove_unindexed = || unindexed.map(|image| self.remove_unindexed(&image, &images, usage));
                return self.remove_damaged(&images, text).or_else(remove_unindexed).unwrap_or(Err(error));
            }
            Ok(found) => found,
        };
        let users = (usage.users)(&image.id);
        let untagged = match name {
            Some(name) if image.references.len() > 1 => vec![name],
            None if image.references.len() > 1 && !force => {
                return Err(ImageError::SeveralNames {
                    image: image.id.short(),
                    names: image.references.iter().map(ToString::to_string).collect(),
                });
            }
            _ if !users.is_empty() && !force => return Err(ImageError::InUse { image: text.to_owned(), users }),
            _ => image.references.clone(),
        };
        let mut next = images.clone();
        let references: Vec<_> = image.references.iter().filter(|name| !untagged.contains(name)).cloned().collect();
        let goes = may_delete && references.is_empty() && users.is_empty();
        if goes {
            next.remove(&image.id);
        } else {
            next.insert(image.id, Arc::new(Image { references, ..(*image).clone() }));
        }
        self.save_index(&next)?;
        *images = next;
        let mut removed = Removed { untagged, deleted: Vec::new(), images: Vec::new() };
        if goes {
            let collected = self.collect(&images, usage.layers)?;
            removed.deleted.push(image.id);
            removed.images.push(image.id);
            removed.deleted.extend(collected.layers);
        }
        Ok(removed)
    }

    /// Removes images that have no name (or all, as the filter says) and no container, and what interrupted transfers left.
    ///
    /// # Errors
    /// When the index cannot be written, or content cannot be removed.
    pub fn prune(&self, filter: &PruneFilter, usage: &Usage<'_>) -> Result<Pruned, ImageError> {
        let _sweep = self.sweep.write_locked();
        let mut images = self.images();
        let is_unused = |image: &Image| filter.takes(image) && !self.is_protected(&image.id) && (usage.users)(&image.id).is_empty();
        let is_allowed = |image: &Image| filter.only.as_ref().is_none_or(|only| only.contains(&image.id));
        let goes = |image: &Image| is_allowed(image) && is_unused(image);
        let spared = images.values().filter(|image| !is_allowed(image) && is_unused(image)).map(|image| image.id).collect();
        let (gone, next): (BTreeMap<_, _>, BTreeMap<_, _>) = images.clone().into_iter().partition(|(_, image)| goes(image));
        if !gone.is_empty() {
            self.save_index(&next)?;
            *images = next;
        }
        let mut collected = self.collect(&images, usage.layers)?;
        collected.bytes += self.content.remove_partial(&self.pins.all())?;
        let untagged = gone.values().flat_map(|image| image.references.clone()).collect();
        let images: Vec<ImageId> = gone.into_keys().collect();
        let deleted = images.iter().copied().chain(collected.layers).collect();
        Ok(Pruned { removed: Removed { untagged, deleted, images }, reclaimed_bytes: collected.bytes, spared })
    }

    /// Removes blobs and layers that no image refers to, but for the layers in `keep` (those that containers stand on).
    ///
    /// # Errors
    /// When something cannot be removed.
    pub fn collect_garbage(&self, keep: &[Digest]) -> Result<Collected, ImageError> {
        let _sweep = self.sweep.write_locked();
        let images = self.images();
        self.collect(&images, keep)
    }

    /// Removes a blob of an operation that failed, if it was that one's alone.
    pub(crate) fn forget_unless_needed(&self, blob: &Digest) {
        let _sweep = self.sweep.write_locked();
        let images = self.images();
        let has =
            |image: &Arc<Image>| read_manifest(&self.content, &image.manifest).map_or(true, |manifest| blobs(&manifest).contains(blob));
        let is_set_aside = self.lock_unindexed().iter().any(|image| image.blobs.contains(blob));
        if !is_set_aside && !self.pins.all().contains(blob) && !images.values().any(has) {
            // What is left is found by the next collection.
            let _ = self.content.remove(blob);
        }
    }

    /// Takes a damaged image out of the index; none when none has that name.
    fn remove_damaged(&self, images: &BTreeMap<ImageId, Arc<Image>>, text: &str) -> Option<Result<Removed, ImageError>> {
        let name: Reference = text.parse().ok()?;
        let at = self.damaged().iter().position(|entry| entry.references.contains(&name))?;
        let entry = self.damaged().remove(at);
        Some(self.save_index(images).map(|()| Removed { untagged: entry.references, deleted: vec![entry.manifest], images: Vec::new() }))
    }

    /// Removes what neither an image nor an operation under way refers to. The caller holds `sweep` alone.
    pub(super) fn collect(&self, images: &BTreeMap<ImageId, Arc<Image>>, keep: &[Digest]) -> Result<Collected, ImageError> {
        self.collect_with(images, keep, &mut |layer| self.layers.remove(layer))
    }

    /// The same, with the caller's way to remove a layer.
    pub(super) fn collect_with(
        &self,
        images: &BTreeMap<ImageId, Arc<Image>>,
        keep: &[Digest],
        remove_layer: &mut dyn FnMut(&Digest) -> Result<(), ImageError>,
    ) -> Result<Collected, ImageError> {
        if !self.damaged().is_empty() {
            tracing::warn!("skipping garbage collection while an image is damaged: its references are unknown");
            return Ok(Collected::default());
        }
        self.forget_results(images);
        let mut used_blobs: BTreeSet<Digest> = self.pins.all();
        let mut used_layers = used_blobs.clone();
        used_layers.extend(keep);
        used_layers.extend(self.steps.layers());
        let mut visited = BTreeSet::new();
        for image in images.values() {
            used_blobs.extend([image.id, image.manifest]);
            used_blobs.extend(image.aliases.iter().chain(&image.indexes));
            // Indexes: other nodes need them to verify a pinned name.
            let mut documents = Vec::from_iter(image.digests.iter().map(|known| known.digest));
            while let Some(digest) = documents.pop() {
                used_blobs.insert(digest);
                if digest != image.manifest && visited.insert(digest) {
                    documents.extend(self.content.document(&digest).map(|document| nested_indexes(&document)).unwrap_or_default());
                }
            }
            used_blobs.extend(blobs(&read_manifest(&self.content, &image.manifest)?));
            used_layers.extend(&image.layers);
        }
        for image in self.lock_unindexed().iter() {
            used_blobs.extend(&image.blobs);
            used_layers.extend(&image.layers);
        }
        self.verified_layers().retain(|(blob, _)| used_blobs.contains(blob));
        let mut collected = Collected::default();
        for blob in self.content.list()?.into_iter().filter(|blob| !used_blobs.contains(blob)) {
            collected.bytes += self.content.size(&blob).unwrap_or(0);
            self.content.remove(&blob)?;
            collected.blobs.push(blob);
        }
        for layer in self.layers.list()?.into_iter().filter(|layer| !used_layers.contains(layer)) {
            collected.bytes += self.layers.bytes(&layer);
            remove_layer(&layer)?;
            collected.layers.push(layer);
        }
        self.intents.withdraw(|manifest| !self.content.contains(manifest))?;
        Ok(collected)
    }
}

impl PruneFilter {
    /// Whether an image passes all conditions but `only`.
    #[must_use]
    pub fn takes(&self, image: &Image) -> bool {
        let labels = &image.defaults.labels;
        let has =
            |(key, value): &(String, Option<String>)| labels.get(key).is_some_and(|have| value.as_ref().is_none_or(|value| have == value));
        (self.all || image.references.is_empty())
            && self.until_ms.is_none_or(|until| image.created_ms < until)
            && self.task_use_until_ms.is_none_or(|until| image.task_use_ms.is_some_and(|used| used <= until))
            && image.retention <= self.retention
            && self.labels.iter().all(has)
            && !self.unwanted_labels.iter().any(has)
    }
}
