//! Protects an image from prunes between its build and the moment at which a service names it.

use crate::{digest::ImageId, pins::Pins, store::ImageStore};

/// While this lives, no prune removes the image. A removal by name or id still does.
#[derive(Debug)]
#[must_use]
pub struct ProtectedImage {
    _pin: Pins,
}

impl ImageStore {
    /// Protects an image. Call it before the image is published, so that no prune falls in between. Does not block.
    pub fn protect(&self, id: ImageId) -> ProtectedImage {
        let pin = Pins::new(self.protected.clone());
        pin.add(id);
        ProtectedImage { _pin: pin }
    }

    /// Whether a [`ProtectedImage`] exists for an image.
    #[must_use]
    pub fn is_protected(&self, id: &ImageId) -> bool {
        self.protected.contains(id)
    }
}
