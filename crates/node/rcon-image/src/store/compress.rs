//! The compressed form of layers that are stored as plain tar, for a push.

use std::io::{self, BufReader};

use oci_spec::image::{Descriptor, ImageIndex, ImageManifest};

use crate::{
    compression::Compression,
    digest::Digest,
    documents::{parse, parse_digest, read_manifest, spec_error},
    error::ImageError,
    image::{Image, descriptor},
    limits::COPY_BYTES,
    pack::{Compressor, Packing},
    pins::Pins,
    store::ImageStore,
};

impl ImageStore {
    /// Whether a blob is stored without compression.
    pub(crate) fn is_plain(&self, blob: &Digest) -> Result<bool, ImageError> {
        Ok(self.compression_of(blob)? == Compression::None)
    }

    /// Whether a registry has had an image's manifest as it is stored. A push then keeps its digest.
    pub(crate) fn is_published_as_stored(&self, image: &Image) -> bool {
        let lists_it = |digest: &Digest| {
            let index = self.content.document(digest).and_then(|document| parse::<ImageIndex>(&document, String::new));
            index.is_ok_and(|index| index.manifests().iter().any(|entry| parse_digest(entry.digest()).ok() == Some(image.manifest)))
        };
        image.digests.iter().any(|known| known.digest == image.manifest || lists_it(&known.digest))
    }

    /// The manifests of an image: its own, and those with compressed layers that it was pushed as.
    pub(crate) fn manifests_of(&self, image: &Image) -> Vec<ImageManifest> {
        let others = image.digests.iter().map(|known| known.digest).filter(|digest| *digest != image.manifest);
        let others = others.filter_map(|digest| parse::<ImageManifest>(&self.content.document(&digest).ok()?, String::new).ok());
        let own = read_manifest(&self.content, &image.manifest).ok();
        own.into_iter().chain(others.filter(|other| parse_digest(other.config().digest()).is_ok_and(|id| id == image.id))).collect()
    }

    /// The digests and sizes under which this host has pulled or pushed a layer with gzip. It may not have those blobs.
    pub(crate) fn gzipped_forms(&self, diff_id: &Digest) -> Vec<(Digest, u64)> {
        let mut forms = Vec::new();
        for image in self.list() {
            let plans = self.plan_layers(&image.manifest).unwrap_or_default();
            let Some(position) = plans.iter().position(|plan| plan.diff_id == *diff_id) else { continue };
            for layer in self.manifests_of(&image).iter().filter_map(|manifest| manifest.layers().get(position)) {
                let blob = parse_digest(layer.digest()).ok().filter(|blob| blob != diff_id && *blob != Digest::of(b""));
                let form = blob.map(|blob| (blob, layer.size())).filter(|form| !forms.contains(form));
                forms.extend(form.filter(|_| layer.media_type().to_string().ends_with("gzip")));
            }
        }
        forms
    }

    /// Stores a gzipped copy of a blob, which no image refers to. The same blob always gives the same bytes.
    pub(crate) fn put_gzipped(&self, pins: &Pins, plain: &Digest) -> Result<(Digest, u64), ImageError> {
        let mut input = BufReader::with_capacity(COPY_BYTES, self.content.open_blob(plain)?);
        let mut blob = self.content.writer()?;
        let written = Compressor::new(Packing::Gzip, &mut blob).and_then(|mut output| {
            io::copy(&mut input, &mut output)?;
            output.finish().map(drop)
        });
        written.map_err(ImageError::io("compress", self.content.path(plain)))?;
        self.commit(pins, blob, None)
    }
}

/// Names a gzipped layer, with the media type of the manifest's family.
pub(crate) fn gzipped_layer(manifest: &ImageManifest, (digest, bytes): (Digest, u64)) -> Result<Descriptor, ImageError> {
    let is_docker = manifest.media_type().as_ref().is_some_and(|media_type| media_type.to_string().starts_with("application/vnd.docker."));
    let media_type = if is_docker { "application/vnd.docker.image.rootfs.diff.tar.gzip" } else { Compression::Gzip.media_type() };
    descriptor(media_type, &digest, bytes).map_err(spec_error)
}
