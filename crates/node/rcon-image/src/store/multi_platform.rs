//! Indexes that join the builds of one image for several architectures. No registry has them, so a node may hold any of their images.

use std::sync::Arc;

use oci_spec::image::ImageIndex;
use serde_json::{Value, json};

use crate::{
    digest::Digest,
    documents::{parse, parse_digest, read_manifest},
    error::ImageError,
    image::Image,
    platform::Platform,
    reference::ImageName,
    store::ImageStore,
};

/// The most images of one index.
pub const INDEX_IMAGES: usize = 8;
/// An image remembers this many of its latest indexes.
const INDEXES: usize = 16;
/// Tells these indexes from those of registries.
const ANNOTATION: &str = "rcon.build";

/// The manifests and platforms of an index of [`ImageStore::create_index`]; none for any other document.
pub(crate) fn built_images(document: &[u8]) -> Vec<(Digest, Platform)> {
    let index = parse::<ImageIndex>(document, String::new).ok();
    let index = index.filter(|index| index.annotations().as_ref().is_some_and(|annotations| annotations.contains_key(ANNOTATION)));
    let entries = index.iter().flat_map(ImageIndex::manifests).take(INDEX_IMAGES);
    entries.filter_map(|entry| Some((parse_digest(entry.digest()).ok()?, Platform::of_entry(entry)?))).collect()
}

impl ImageStore {
    /// Stores an index of images that are here, and returns its digest, which is the same on every node and in any order of `names`.
    ///
    /// # Errors
    /// When an image is missing, or the disk is full.
    pub fn create_index(&self, names: &[ImageName]) -> Result<Digest, ImageError> {
        let mut entries = names.iter().map(|name| self.index_entry(name)).collect::<Result<Vec<_>, _>>()?;
        entries.sort_by_key(|entry| entry["platform"].to_string());
        let media_type = "application/vnd.oci.image.index.v1+json";
        let index = json!({"annotations": {ANNOTATION: "true"}, "manifests": entries, "mediaType": media_type, "schemaVersion": 2});
        self.add_index(index.to_string().as_bytes())
    }

    fn index_entry(&self, name: &ImageName) -> Result<Value, ImageError> {
        let image = self.resolve(&name.canonical())?;
        let digest = name.digest.unwrap_or_else(|| image.pinned_manifest());
        let media_type = read_manifest(&self.content, &digest)?.media_type().as_ref().map(ToString::to_string);
        let mut platform = json!({"architecture": image.platform.architecture(), "os": image.platform.os()});
        if !image.platform.variant().is_empty() {
            platform["variant"] = image.platform.variant().into();
        }
        let media_type = media_type.as_deref().unwrap_or("application/vnd.oci.image.manifest.v1+json");
        Ok(json!({"digest": digest, "mediaType": media_type, "platform": platform, "size": self.content.document(&digest)?.len()}))
    }

    /// Stores such an index. Its digest then names those of its images that are here.
    pub(crate) fn add_index(&self, document: &[u8]) -> Result<Digest, ImageError> {
        let (pins, listed) = (self.pins(), built_images(document));
        let index = self.put(&pins, document)?;
        let is_listed = |image: &Image| listed.iter().any(|(manifest, _)| image.manifest == *manifest || image.aliases.contains(manifest));
        let mut images = self.images();
        let mut next = images.clone();
        for image in next.values_mut().filter(|image| is_listed(image) && image.indexes.last() != Some(&index)) {
            let indexes = &mut Arc::make_mut(image).indexes;
            indexes.retain(|known| *known != index);
            indexes.push(index);
            indexes.drain(..indexes.len().saturating_sub(INDEXES));
        }
        if next != *images {
            self.save_index(&next)?;
            *images = next;
        }
        Ok(index)
    }

    /// The platforms of the index that a name is pinned to; none unless one of its images is here.
    #[must_use]
    pub fn index_platforms(&self, name: &ImageName) -> Vec<Platform> {
        let index = name.digest.filter(|index| self.images().values().any(|image| image.indexes.contains(index)));
        let document = index.and_then(|index| self.content.document(&index).ok()).unwrap_or_default();
        built_images(&document).into_iter().map(|(_, platform)| platform).collect()
    }

    /// Whether an image is here; for such an index, whether all of its images are.
    #[must_use]
    pub fn has_all_of(&self, name: &ImageName) -> bool {
        let has = |platform: &Platform| self.resolve_for(&name.canonical(), Some(platform)).is_ok_and(|image| image.platform == *platform);
        let platforms = self.index_platforms(name);
        if platforms.is_empty() { self.resolve(&name.canonical()).is_ok() } else { platforms.iter().all(has) }
    }
}

/// The best of an index's images for a platform.
pub(super) fn select<'a>(images: impl Iterator<Item = &'a Arc<Image>>, index: Digest, wanted: &Platform) -> Option<&'a Arc<Image>> {
    images.filter(|image| image.indexes.contains(&index) && image.platform.fits(wanted)).min_by_key(|image| image.platform.distance(wanted))
}
