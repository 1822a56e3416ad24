//! The store's side of a build: its base images, the layers of its steps, and the resulting image.
//!
//! A step's layer is only a directory. It gets a blob when it becomes part of an image, so other stages take their space once.

mod chain;
mod records;
mod results;
mod steps;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
};

use oci_spec::image::Descriptor;
use rcon_types::MutexExt;

pub(crate) use self::records::StepRecords;
pub use self::{
    chain::Chain,
    records::StepUsage,
    steps::{CachedStep, FinishedStep},
};
use crate::{
    digest::{Digest, ImageId},
    documents::{diff_ids, document, read_configuration, spec_error},
    error::ImageError,
    image::{Image, descriptor, manifest},
    pins::Pins,
    reference::Reference,
    store::{ImageStore, Names, Retention},
};

/// The content that one build uses and makes. No prune removes any of it while this lives. Its operations block.
#[derive(Debug)]
pub struct BuildContent {
    store: Arc<ImageStore>,
    pins: Pins,
    /// The images that it holds.
    held: Mutex<BTreeSet<ImageId>>,
    /// The pinned blobs of held images, by diff id.
    blobs: Mutex<BTreeMap<Digest, Digest>>,
    /// The cache keys that the build has hit or recorded.
    used_keys: Mutex<BTreeSet<Digest>>,
    /// The layers that it has committed but not recorded, and the image that it has stored but not published.
    unreferenced: Mutex<BTreeSet<Digest>>,
    cancelled: AtomicBool,
}

impl BuildContent {
    /// Holds nothing yet.
    #[must_use]
    pub fn new(store: Arc<ImageStore>) -> Self {
        Self {
            pins: store.pins(),
            store,
            held: Mutex::default(),
            blobs: Mutex::default(),
            used_keys: Mutex::default(),
            unreferenced: Mutex::default(),
            cancelled: AtomicBool::new(false),
        }
    }

    /// Keeps a base image, and returns its configuration.
    ///
    /// # Errors
    /// When it has been removed, or lacks the blob of a layer.
    pub fn hold(&self, image: &Image) -> Result<Vec<u8>, ImageError> {
        let Self { store, pins, .. } = self;
        [image.manifest, image.id].iter().chain(&image.layers).for_each(|digest| store.pin(pins, *digest));
        let layers = store.plan_layers(&store.whole_manifest(pins, &image.manifest)?)?;
        self.blobs.locked().extend(layers.iter().map(|layer| (layer.diff_id, layer.blob)));
        self.held.locked().insert(image.id);
        store.content.document(&image.id)
    }

    /// The file system of a held image.
    ///
    /// # Errors
    /// When a layer is missing and cannot be unpacked again.
    pub fn chain_of(&self, image: &Image) -> Result<Chain, ImageError> {
        self.store.layer_dirs(image)?;
        self.read_chain(&image.id)
    }

    /// Makes the operations that read whole layers fail soon, running ones included. Does not block.
    pub fn cancel(&self) {
        self.cancelled.store(true, Ordering::Relaxed);
    }

    /// Stores the result durably, and returns its manifest. The configuration names a chain of this build. The image is not visible yet.
    ///
    /// # Errors
    /// When the configuration is malformed, a layer has changed on disk, or the disk is full.
    pub fn store_image(&self, configuration: &[u8]) -> Result<Digest, ImageError> {
        let Self { store, pins, .. } = self;
        let id = Digest::of(configuration);
        // An unchanged image keeps its digest, whatever compression its layers came with. A prune may be removing it.
        if let Ok(known) = store.resolve(&id.to_string())
            && self.hold(&known).is_ok()
        {
            return Ok(known.manifest);
        }
        self.unreferenced.locked().insert(id);
        store.put(pins, configuration)?;
        let layer = |blob: &Digest| self.describe(store.compression_of(blob)?.media_type(), blob);
        let layers = self.store_layers(&self.read_chain(&id)?)?.iter().map(layer).collect::<Result<_, ImageError>>()?;
        let config = self.describe("application/vnd.oci.image.config.v1+json", &id)?;
        store.put(pins, &document(&manifest(config, layers).map_err(spec_error)?)?)
    }

    /// Makes the result visible and gives it its names, in one write.
    ///
    /// # Errors
    /// When the index cannot be written.
    pub fn publish(&self, manifest: &Digest, references: Vec<Reference>, retention: Retention) -> Result<Arc<Image>, ImageError> {
        let image = self.store.publish(&self.pins, manifest, Names { references, retention, ..Names::default() })?.image;
        self.unreferenced.locked().remove(&image.id);
        Ok(image)
    }

    /// Writes the missing blobs of a chain, and makes them and its directories durable. Returns the blob of each layer.
    fn store_layers(&self, chain: &Chain) -> Result<Vec<Digest>, ImageError> {
        let Self { store, pins, .. } = self;
        let (mut blobs, mut written) = (Vec::new(), Vec::new());
        for (chain_id, diff_id) in chain.iter() {
            // New blobs are not compressed until they are pushed.
            let blob = *self.blobs.locked().get(diff_id).unwrap_or(diff_id);
            store.pin(pins, blob);
            if !blobs.contains(&blob) && !store.content.contains(&blob) {
                let mut writer = store.content.writer()?;
                store.layers.pack(chain_id, &mut writer, &self.cancelled)?;
                self.check_digest(chain_id, diff_id, &writer.digest())?;
                written.push(writer);
            }
            blobs.push(blob);
        }
        // First, as its `syncfs` leaves the syncs of the blobs nothing to write.
        if let Err(error) = store.layers.sync(chain.layers()) {
            store.steps.remove(|_, record| record.layers.iter().any(|layer| store.layers.has_failed(&layer.chain_id)))?;
            return Err(error);
        }
        store.content.name_all(written)?;
        Ok(blobs)
    }

    fn describe(&self, media_type: &str, blob: &Digest) -> Result<Descriptor, ImageError> {
        descriptor(media_type, blob, self.store.content.size(blob)?).map_err(spec_error)
    }

    fn read_chain(&self, id: &ImageId) -> Result<Chain, ImageError> {
        diff_ids(&read_configuration(&self.store.content, id)?).map(Chain::new)
    }
}

impl Drop for BuildContent {
    fn drop(&mut self) {
        self.store.steps.touch(&self.used_keys.locked(), rcon_clock::now_ms());
        if !self.unreferenced.locked().is_empty() {
            self.store.steps.note_garbage();
        }
    }
}
