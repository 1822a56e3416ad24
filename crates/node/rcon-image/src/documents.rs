//! The JSON documents of images, read back and made: only what parses and names its parts by SHA-256 is handed on.

use oci_spec::image::{Descriptor, ImageConfiguration, ImageManifest};
use rcon_types::go_json;
use serde_json::Value;

use crate::{
    content::ContentStore,
    digest::{Digest, ImageId},
    error::ImageError,
    limits::LAYERS,
    platform::Platform,
};

pub(crate) fn read_manifest(content: &ContentStore, digest: &Digest) -> Result<ImageManifest, ImageError> {
    parse(&content.document(digest)?, || format!("manifest {digest}"))
}

pub(crate) fn read_configuration(content: &ContentStore, digest: &ImageId) -> Result<ImageConfiguration, ImageError> {
    parse_configuration(&content.document(digest)?)
        .map_err(|source| ImageError::Damaged { what: format!("configuration {digest}"), source })
}

/// Docker takes a configuration without a platform to be for its own.
fn parse_configuration(bytes: &[u8]) -> Result<ImageConfiguration, serde_json::Error> {
    let mut document: Value = serde_json::from_slice(bytes)?;
    if let Some(fields) = document.as_object_mut() {
        let host = Platform::host();
        for (name, default) in [("os", host.os()), ("architecture", host.architecture())] {
            if !fields.iter().any(|(key, value)| key.eq_ignore_ascii_case(name) && value.as_str().is_some_and(|text| !text.is_empty())) {
                fields.insert(name.to_owned(), default.into());
            }
        }
    }
    go_json::from_value(document)
}

/// Parses a document as the Go programs that wrote it would; `what` names it in the error.
pub(crate) fn parse<T: serde::de::DeserializeOwned>(bytes: &[u8], what: impl FnOnce() -> String) -> Result<T, ImageError> {
    go_json::from_slice(bytes).map_err(|source| ImageError::Damaged { what: what(), source })
}

/// The digests of a configuration's layers after decompression, bottom first.
pub(crate) fn diff_ids(configuration: &ImageConfiguration) -> Result<Vec<Digest>, ImageError> {
    configuration.rootfs().diff_ids().iter().map(parse_digest).collect()
}

/// Configuration and layers of a manifest.
pub(crate) fn blobs(manifest: &ImageManifest) -> Vec<Digest> {
    std::iter::once(manifest.config()).chain(manifest.layers()).filter_map(|blob| parse_digest(blob.digest()).ok()).collect()
}

pub(crate) fn parse_digest(text: &impl ToString) -> Result<Digest, ImageError> {
    let text = text.to_string();
    text.parse().map_err(|error| ImageError::Damaged { what: text, source: serde::de::Error::custom(error) })
}

/// A new document's bytes.
pub(crate) fn document(value: &impl serde::Serialize) -> Result<Vec<u8>, ImageError> {
    serde_json::to_vec(value).map_err(|source| ImageError::Damaged { what: "a new document".into(), source })
}

/// The bytes of a manifest with other layers. Keys are sorted, so that the same manifest always has the same digest.
pub(crate) fn with_layers(manifest: &ImageManifest, layers: Vec<Descriptor>) -> Result<Vec<u8>, ImageError> {
    let mut changed = manifest.clone();
    changed.set_layers(layers);
    let mut json = serde_json::json!(changed);
    json.sort_all_objects();
    document(&json)
}

pub(crate) fn spec_error(error: oci_spec::OciSpecError) -> ImageError {
    ImageError::Damaged { what: "a new manifest".into(), source: serde::ser::Error::custom(error) }
}

/// A layer of an image, as its two documents together describe it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LayerPlan {
    /// The archive as it is stored.
    pub(crate) blob: Digest,
    /// Bytes of that archive.
    pub(crate) blob_bytes: u64,
    /// The archive after decompression.
    pub(crate) diff_id: Digest,
    /// The layer on top of those below it.
    pub(crate) chain_id: Digest,
}

/// Joins a manifest's layers with the configuration's.
///
/// # Errors
/// When they do not describe the same number of layers, or more than a container can stand on.
pub(crate) fn layer_plans(manifest: &ImageManifest, configuration: &ImageConfiguration) -> Result<Vec<LayerPlan>, ImageError> {
    let diff_ids = diff_ids(configuration)?;
    let (in_manifest, in_configuration) = (manifest.layers().len(), diff_ids.len());
    if in_manifest != in_configuration || in_manifest > LAYERS {
        return Err(ImageError::Layers { in_manifest, in_configuration });
    }
    let chain = crate::digest::chain_id(&diff_ids);
    let joined = manifest.layers().iter().zip(diff_ids.into_iter().zip(chain));
    joined
        .map(|(layer, (diff_id, chain_id))| {
            Ok(LayerPlan { blob: parse_digest(layer.digest())?, blob_bytes: layer.size(), diff_id, chain_id })
        })
        .collect()
}
