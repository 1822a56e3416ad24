//! Images that are on disk but not in the index, because `images.json` was lost or replaced by an older copy.
//!
//! They are not listed, and garbage collection keeps their blobs and layers. `tag` with the id brings one back; `remove` with the id
//! deletes it.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    io::{BufReader, Read},
    path::{Path, PathBuf},
    sync::{Arc, MutexGuard},
};

use oci_spec::image::ImageManifest;
use rcon_types::MutexExt;

use crate::{
    content::ContentStore,
    digest::{Digest, ImageId, chain_id},
    documents::{blobs, diff_ids, parse_digest, read_configuration},
    error::ImageError,
    image::Image,
    index::IndexFile,
    intents::DiscardIntents,
    limits::DOCUMENT_BYTES,
    store::{ImageStore, Names, Removed, Usage},
};

/// An image whose files are on disk without an index entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnindexedImage {
    /// The id that `tag` and `remove` accept.
    pub id: ImageId,
    /// The file of its manifest.
    pub path: PathBuf,
    pub(super) manifest: Digest,
    /// The manifest, the configuration and the layer archives.
    pub(super) blobs: Vec<Digest>,
    /// Chain ids of the unpacked layers.
    pub(super) layers: Vec<Digest>,
}

/// The unindexed images of a data directory. Only reads, so a daemon may be running on it.
///
/// # Errors
/// When the index or the content store cannot be read.
pub fn unindexed_images(data_dir: &Path) -> Result<Vec<UnindexedImage>, ImageError> {
    let content = ContentStore::at(&data_dir.join("content"));
    // In the order in which a pull writes them, so that a pull in progress is found in one of the latter two.
    let stored = content.list()?;
    let mut accounted = DiscardIntents::new(data_dir).list()?;
    accounted.extend(IndexFile::new(data_dir.join("images.json")).peek()?.iter().map(|entry| entry.manifest));
    let candidates = stored.into_iter().filter(|blob| !accounted.contains(blob));
    let mut images: Vec<_> = candidates.filter_map(|blob| describe(&content, blob)).collect();
    images.sort_by_key(|image| image.id);
    Ok(images)
}

/// The image of which a blob is the manifest; none for any other blob, and for a manifest without its configuration.
fn describe(content: &ContentStore, digest: Digest) -> Option<UnindexedImage> {
    let path = content.path(&digest);
    let manifest = parse_manifest(&path)?;
    let id = parse_digest(manifest.config().digest()).ok()?;
    let layers = chain_id(&diff_ids(&read_configuration(content, &id).ok()?).ok()?);
    Some(UnindexedImage { id, path, manifest: digest, blobs: [vec![digest], blobs(&manifest)].concat(), layers })
}

/// The manifest in a file, if it is one. A layer archive fails at its first bytes.
pub(super) fn parse_manifest(path: &Path) -> Option<ImageManifest> {
    rcon_types::go_json::from_value(serde_json::from_reader(BufReader::new(File::open(path).ok()?.take(DOCUMENT_BYTES))).ok()?).ok()
}

impl ImageStore {
    /// The images that are on disk without an index entry.
    #[must_use]
    pub fn unindexed(&self) -> Vec<UnindexedImage> {
        self.lock_unindexed().clone()
    }

    /// Chain ids of all unpacked layers, whether or not an image has them.
    ///
    /// # Errors
    /// When the directory of layers cannot be read.
    pub fn unpacked_layers(&self) -> Result<Vec<Digest>, ImageError> {
        self.layers.list()
    }

    pub(super) fn lock_unindexed(&self) -> MutexGuard<'_, Vec<UnindexedImage>> {
        self.unindexed.locked()
    }

    /// Adds the unindexed image with this id to the index, without a name. Does nothing when `text` means no such image.
    pub(super) fn reindex(&self, text: &str) -> Result<(), ImageError> {
        let Some(image) = self.find_unindexed(text) else { return Ok(()) };
        let pins = self.pins();
        image.blobs.iter().for_each(|blob| self.pin(&pins, *blob));
        self.publish(&pins, &image.manifest, Names::default()).map(drop)
    }

    /// Deletes an unindexed image. The caller holds `sweep` for writing.
    pub(super) fn remove_unindexed(
        &self,
        image: &UnindexedImage,
        indexed: &BTreeMap<ImageId, Arc<Image>>,
        usage: &Usage<'_>,
    ) -> Result<Removed, ImageError> {
        let users = (usage.users)(&image.id);
        if !users.is_empty() {
            return Err(ImageError::InUse { image: image.id.short(), users });
        }
        self.intents.record([&image.manifest])?;
        self.lock_unindexed().retain(|other| other.manifest != image.manifest);
        let layers = self.collect(indexed, usage.layers)?.layers;
        Ok(Removed { untagged: Vec::new(), deleted: [vec![image.id], layers].concat(), images: vec![image.id] })
    }

    /// The unindexed image of an id, or of a prefix that only one id has.
    pub(super) fn find_unindexed(&self, text: &str) -> Option<UnindexedImage> {
        let prefix = text.strip_prefix("sha256:").unwrap_or(text);
        let mut matching = self.unindexed();
        matching.retain(|image| !prefix.is_empty() && image.id.hex().starts_with(prefix));
        let ids: BTreeSet<ImageId> = matching.iter().map(|image| image.id).collect();
        matching.pop().filter(|_| ids.len() == 1)
    }
}
