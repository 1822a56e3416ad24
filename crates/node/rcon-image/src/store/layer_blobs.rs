//! Makes sure that the blobs of an image hold its layers, so that it can be saved and pushed.
//!
//! A layer that is unpacked already is not unpacked again, so its blob is not verified on the way. Buildpacks rely on that and send an empty
//! placeholder. Such a blob is replaced by the one that another image has for the layer.

use std::{
    collections::BTreeSet,
    io::{self, BufReader, Read},
    sync::MutexGuard,
};

use oci_spec::image::Descriptor;
use rcon_types::MutexExt;

use crate::{
    compression::decompress,
    digest::{Digest, DigestWriter},
    documents::{LayerPlan, read_manifest, with_layers},
    error::ImageError,
    limits::{COPY_BYTES, UnpackLimits},
    pins::Pins,
    store::ImageStore,
};

impl ImageStore {
    /// A manifest for the same image whose blobs all hold their layers: the given one if they do. Its layers' blobs are pinned.
    ///
    /// # Errors
    /// When this host has no blob for a layer.
    pub(crate) fn whole_manifest(&self, pins: &Pins, digest: &Digest) -> Result<Digest, ImageError> {
        let manifest = read_manifest(&self.content, digest)?;
        let mut layers = manifest.layers().clone();
        for (layer, plan) in layers.iter_mut().zip(self.plan_layers(digest)?) {
            self.pin(pins, plan.blob);
            if !self.holds_layer(&plan) {
                *layer = self.stored_layer(pins, &plan.diff_id).ok_or(ImageError::Placeholder(plan.diff_id))?;
            }
        }
        if layers == *manifest.layers() { Ok(*digest) } else { self.put(pins, &with_layers(&manifest, layers)?) }
    }

    /// The blob that an image of this host has for a layer. It is pinned.
    pub(super) fn stored_layer(&self, pins: &Pins, diff_id: &Digest) -> Option<Descriptor> {
        let is_usable = |plan: &LayerPlan| {
            self.pin(pins, plan.blob);
            self.has_content(plan)
        };
        self.indexed_layers().find(|(plan, _)| plan.diff_id == *diff_id && is_usable(plan)).map(|(_, layer)| layer)
    }

    /// Whether a layer's blob is here, and has the layer's digest after decompression. The blob is read only if nothing has proved that.
    pub(crate) fn holds_layer(&self, plan: &LayerPlan) -> bool {
        if !self.has_content(plan) {
            return false;
        }
        let pair = (plan.blob, plan.diff_id);
        if plan.blob == plan.diff_id || self.verified_layers().contains(&pair) {
            return true;
        }
        let holds = self.indexed_layers().any(|(known, _)| (known.blob, known.diff_id) == pair)
            || self.diff_id_of(&plan.blob).is_some_and(|found| found == plan.diff_id);
        if holds {
            self.verified_layers().insert(pair);
        }
        holds
    }

    pub(super) fn verified_layers(&self) -> MutexGuard<'_, BTreeSet<(Digest, Digest)>> {
        self.verified.locked()
    }

    /// Earlier releases have indexed images with empty placeholders.
    fn has_content(&self, plan: &LayerPlan) -> bool {
        self.content.contains(&plan.blob) && (plan.blob != Digest::of(b"") || plan.blob == plan.diff_id)
    }

    fn indexed_layers(&self) -> impl Iterator<Item = (LayerPlan, Descriptor)> {
        self.list().into_iter().flat_map(move |image| {
            let layers = read_manifest(&self.content, &image.manifest).map(|manifest| manifest.layers().clone()).unwrap_or_default();
            self.plan_layers(&image.manifest).unwrap_or_default().into_iter().zip(layers)
        })
    }

    fn diff_id_of(&self, blob: &Digest) -> Option<Digest> {
        let (_, plain) = decompress(BufReader::with_capacity(COPY_BYTES, self.content.open_blob(blob).ok()?)).ok()?;
        let mut digest = DigestWriter::new(io::sink());
        io::copy(&mut plain.take(UnpackLimits::default().unpacked_bytes), &mut digest).ok()?;
        Some(digest.finish().1)
    }
}
