//! The store's side of a build: base images out to the builder, and the result back in. Neither copies a layer that the other side has.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, BufReader},
    os::unix::fs::symlink,
    path::Path,
    sync::{Arc, Mutex},
};

use oci_spec::image::{Descriptor, ImageIndex, ImageManifest};
use rcon_types::MutexExt;
use serde_json::json;

use crate::{
    digest::{Digest, ImageId},
    documents::{diff_ids, document, parse, parse_digest, read_configuration, spec_error},
    error::ImageError,
    image::{Image, descriptor, manifest},
    limits::{COPY_BYTES, DOCUMENT_BYTES},
    pins::Pins,
    reference::Reference,
    store::{ImageStore, Names, save::blob_path},
};

/// The content that one build uses and makes. No prune removes any of it while this lives. Its operations block.
#[derive(Debug)]
pub struct BuildContent {
    store: Arc<ImageStore>,
    pins: Pins,
    /// Pinned blobs, by diff id.
    blobs: Mutex<BTreeMap<Digest, Digest>>,
}

impl BuildContent {
    /// Holds nothing yet.
    #[must_use]
    pub fn new(store: Arc<ImageStore>) -> Self {
        Self { pins: store.pins(), store, blobs: Mutex::default() }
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
        store.content.document(&image.id)
    }

    /// Presents a held image in a new directory, as symbolic links in the format of the `dir` transport of containers/image.
    ///
    /// The manifest has Docker's media types: with those of the OCI, the builder would drop `HEALTHCHECK`, `SHELL` and `ONBUILD`.
    ///
    /// # Errors
    /// When the directory cannot be written.
    pub fn offer(&self, id: &ImageId, directory: &Path) -> Result<(), ImageError> {
        let content = &self.store.content;
        fs::create_dir(directory).map_err(ImageError::io("make", directory))?;
        let link = |media_type: &str, blob: &Digest| {
            let path = directory.join(blob.hex());
            if !path.is_symlink() {
                symlink(content.path(blob), &path).map_err(ImageError::io("make", &path))?;
            }
            Ok::<_, ImageError>(json!({"mediaType": media_type, "digest": blob.to_string(), "size": content.size(blob)?}))
        };
        // The builder tells a layer's compression by its first bytes.
        let layer = |diff_id: &Digest| link("application/vnd.docker.image.rootfs.diff.tar.gzip", &self.blob_of(diff_id)?);
        let manifest = json!({
            "schemaVersion": 2,
            "mediaType": "application/vnd.docker.distribution.manifest.v2+json",
            "config": link("application/vnd.docker.container.image.v1+json", id)?,
            "layers": self.layers_of(id)?.iter().map(layer).collect::<Result<Vec<_>, _>>()?,
        });
        let path = directory.join("manifest.json");
        fs::write(&path, document(&manifest)?).map_err(ImageError::io("write", path))
    }

    /// Stores the result's configuration, and begins an OCI layout for its layers. That has an empty file for each layer that is here,
    /// so the builder skips it. Returns the image's id, and whether the builder has anything to write.
    ///
    /// # Errors
    /// When the configuration is malformed, or the disk is full.
    pub fn begin_result(&self, configuration: &[u8], layout: &Path) -> Result<(ImageId, bool), ImageError> {
        let id = self.store.put(&self.pins, configuration)?;
        let directory = layout.join("blobs/sha256");
        fs::create_dir_all(&directory).map_err(ImageError::io("make", &directory))?;
        let mut is_incomplete = false;
        for diff_id in self.layers_of(&id)? {
            if self.blob_of(&diff_id).is_err() {
                let Some(stored) = self.store.stored_layer(&self.pins, &diff_id) else {
                    is_incomplete = true;
                    continue;
                };
                self.blobs.locked().insert(diff_id, parse_digest(stored.digest())?);
            }
            let path = layout.join(blob_path(&diff_id));
            fs::write(&path, b"").map_err(ImageError::io("make", path))?;
        }
        Ok((id, is_incomplete))
    }

    /// Takes the layers that the builder has written, and unpacks them. The image is not visible yet.
    ///
    /// # Errors
    /// When a layer is missing or does not have its digest, or the disk is full.
    pub fn take_result(&self, id: &ImageId, layout: &Path) -> Result<Digest, ImageError> {
        let Self { store, pins, .. } = self;
        if let Ok(known) = store.resolve(&id.to_string()) {
            // An unchanged image keeps its digest, whatever compression its layers came with.
            self.hold(&known)?;
            return Ok(known.manifest);
        }
        let mut layers = Vec::new();
        for (position, diff_id) in self.layers_of(id)?.iter().enumerate() {
            let blob = self.blob_of(diff_id).or_else(|_| self.take_layer(layout, position))?;
            self.blobs.locked().insert(*diff_id, blob);
            let compression = store.compression_of(&blob)?;
            layers.push(self.describe(compression.media_type(), &blob)?);
        }
        let config = self.describe("application/vnd.oci.image.config.v1+json", id)?;
        let digest = store.put(pins, &document(&manifest(config, layers).map_err(spec_error)?)?)?;
        store.unpack_layers(pins, &digest)?;
        Ok(digest)
    }

    /// Makes the result visible and gives it its names, in one write.
    ///
    /// # Errors
    /// When the index cannot be written.
    pub fn publish(&self, manifest: &Digest, references: Vec<Reference>) -> Result<Arc<Image>, ImageError> {
        Ok(self.store.publish(&self.pins, manifest, Names { references, ..Names::default() })?.image)
    }

    fn take_layer(&self, layout: &Path, position: usize) -> Result<Digest, ImageError> {
        let read = |name: &str| {
            let path = layout.join(name);
            let limit = usize::try_from(DOCUMENT_BYTES).unwrap_or(usize::MAX);
            File::open(&path).and_then(|file| rcon_types::text::read_bytes(file, limit)).map_err(ImageError::io("read", path))
        };
        let missing = || ImageError::Archive(format!("the builder did not write layer {}", position + 1));
        let index: ImageIndex = parse(&read("index.json")?, || "the builder's index".to_owned())?;
        let entry = parse_digest(index.manifests().first().ok_or_else(missing)?.digest())?;
        let written: ImageManifest = parse(&read(&blob_path(&entry))?, || "the builder's manifest".to_owned())?;
        let digest = parse_digest(written.layers().get(position).ok_or_else(missing)?.digest())?;
        let path = layout.join(blob_path(&digest));
        let file = File::open(&path).map_err(ImageError::io("open", &path))?;
        // A copy, as the builder's directory may be on another file system.
        let mut blob = self.store.content.writer()?;
        io::copy(&mut BufReader::with_capacity(COPY_BYTES, file), &mut blob).map_err(ImageError::io("copy", &path))?;
        Ok(self.store.commit(&self.pins, blob, Some(digest))?.0)
    }

    fn describe(&self, media_type: &str, blob: &Digest) -> Result<Descriptor, ImageError> {
        descriptor(media_type, blob, self.store.content.size(blob)?).map_err(spec_error)
    }

    fn layers_of(&self, id: &ImageId) -> Result<Vec<Digest>, ImageError> {
        diff_ids(&read_configuration(&self.store.content, id)?)
    }

    fn blob_of(&self, diff_id: &Digest) -> Result<Digest, ImageError> {
        self.blobs.locked().get(diff_id).copied().ok_or(ImageError::Placeholder(*diff_id))
    }
}
