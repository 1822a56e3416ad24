//! Uses the blobs that this host has for the layers of an image that arrives with another compression.
//!
//! That changes the image's manifest, and not its id. The manifest that it came with stays as an alias, so that `NAME@DIGEST` still
//! means the image.

use oci_spec::image::Descriptor;

use crate::{
    compression::Compression,
    digest::{Digest, ImageId},
    documents::{parse_digest, read_manifest, with_layers},
    error::ImageError,
    image::descriptor,
    pins::Pins,
    store::ImageStore,
};

/// The most aliases of one image.
const ALIASES: usize = 16;

impl ImageStore {
    /// A manifest for the same image in which each missing blob is replaced by a stored one for the same layer, where there is one.
    /// The manifest and its configuration must be here. The blobs that are here are pinned.
    pub(crate) fn with_stored_layers(&self, pins: &Pins, digest: &Digest) -> Result<Digest, ImageError> {
        let manifest = read_manifest(&self.content, digest)?;
        let is_docker = manifest.media_type().as_ref().is_some_and(|kind| kind.to_string().starts_with("application/vnd.docker."));
        let mut layers = manifest.layers().clone();
        for (layer, plan) in layers.iter_mut().zip(self.plan_layers(digest)?) {
            self.pin(pins, plan.blob);
            if !self.content.contains(&plan.blob)
                && let Some(stored) = self.reusable_layer(pins, &plan.diff_id, is_docker)
            {
                *layer = stored;
            }
        }
        if layers == *manifest.layers() { Ok(*digest) } else { self.put(pins, &with_layers(&manifest, layers)?) }
    }

    /// The blob that an image of this host has for a layer, with the media type for a manifest of Docker or of the OCI. It is pinned.
    pub(super) fn reusable_layer(&self, pins: &Pins, diff_id: &Digest, is_docker: bool) -> Option<Descriptor> {
        let stored = self.stored_layer(pins, diff_id)?;
        let blob = parse_digest(stored.digest()).ok()?;
        descriptor(media_type(self.compression_of(&blob).ok()?, is_docker)?, &blob, stored.size()).ok()
    }

    /// The manifest that this host has for an image, if all of its layers are here. It is pinned, with them.
    pub(super) fn stored_manifest(&self, pins: &Pins, id: &ImageId) -> Option<Digest> {
        let manifest = self.images().get(id)?.manifest;
        self.pin(pins, manifest);
        self.whole_manifest(pins, &manifest).ok()
    }
}

/// The aliases of an image that was known under the `earlier` manifests, oldest first, and now has `manifest`. The first always stays.
pub(super) fn aliases(earlier: impl Iterator<Item = Digest>, manifest: Digest) -> Vec<Digest> {
    let mut aliases = Vec::new();
    for digest in earlier {
        if !aliases.contains(&digest) {
            aliases.push(digest);
        }
    }
    if aliases.len() > ALIASES {
        aliases.drain(1..=aliases.len() - ALIASES);
    }
    if aliases == [manifest] { Vec::new() } else { aliases }
}

/// None where the manifest's family has no type for the compression. Other tools refuse a manifest that mixes the families.
fn media_type(compression: Compression, is_docker: bool) -> Option<&'static str> {
    match compression {
        _ if !is_docker => compression.has_media_type().then(|| compression.media_type()),
        Compression::None => Some("application/vnd.docker.image.rootfs.diff.tar"),
        Compression::Gzip => Some("application/vnd.docker.image.rootfs.diff.tar.gzip"),
        Compression::Zstd | Compression::Bzip2 | Compression::Xz => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_manifest_and_the_latest_ones_stay_as_aliases() {
        let digests: Vec<Digest> = (0..40).map(|number| Digest::of(&[number])).collect();
        let (first, second) = (digests[0], digests[1]);
        assert_eq!(aliases([first, first].into_iter(), first), []);
        assert_eq!(aliases([first].into_iter(), second), [first]);
        assert_eq!(aliases([first, second].into_iter(), first), [first, second]);
        assert_eq!(aliases(digests.iter().copied(), second), [&digests[..1], &digests[41 - ALIASES..]].concat());
    }

    #[test]
    fn a_reused_blob_gets_a_media_type_of_its_manifests_family() {
        assert_eq!(media_type(Compression::Gzip, false), Some("application/vnd.oci.image.layer.v1.tar+gzip"));
        assert_eq!(media_type(Compression::Gzip, true), Some("application/vnd.docker.image.rootfs.diff.tar.gzip"));
        assert_eq!(media_type(Compression::Zstd, true), None);
    }
}
