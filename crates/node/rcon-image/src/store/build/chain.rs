//! A state of a build's file system.

use crate::{
    digest::{Digest, chain_id},
    error::ImageError,
    limits::LAYERS,
};

/// A stack of layers. The default is `scratch`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Chain {
    diff_ids: Vec<Digest>,
    layers: Vec<Digest>,
}

impl Chain {
    /// The chain id of the top layer, which identifies the content of all of them; none for `scratch`.
    #[must_use]
    pub fn id(&self) -> Option<Digest> {
        self.layers.last().copied()
    }

    /// The chain ids of the layers, bottom first.
    #[must_use]
    pub fn layers(&self) -> &[Digest] {
        &self.layers
    }

    /// The digests of the layers' uncompressed archives, bottom first.
    #[must_use]
    pub fn diff_ids(&self) -> &[Digest] {
        &self.diff_ids
    }

    pub(super) fn new(diff_ids: Vec<Digest>) -> Self {
        Self { layers: chain_id(&diff_ids), diff_ids }
    }

    /// Adds a layer, and returns its chain id.
    pub(super) fn push(&mut self, diff_id: Digest) -> Result<Digest, ImageError> {
        let position = self.layers.len();
        if position >= LAYERS {
            return Err(ImageError::TooManyLayers);
        }
        self.diff_ids.push(diff_id);
        self.layers = chain_id(&self.diff_ids);
        Ok(self.layers[position])
    }

    /// The chain id and the diff id of each layer.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&Digest, &Digest)> {
        self.layers.iter().zip(&self.diff_ids)
    }
}
