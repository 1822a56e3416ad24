//! When tasks last used the images that are here only for services. Collection by disk use removes the oldest first.

use std::sync::Arc;

use crate::{digest::ImageId, error::ImageError, store::ImageStore};

/// A use is recorded only if the last record is older, so that a crash loop does not keep writing the index.
const PRECISION_MS: u64 = 10 * 60 * 1000;

impl ImageStore {
    /// Records that a task uses an image now. Does nothing for an image of a user.
    ///
    /// # Errors
    /// When the index cannot be written.
    pub fn record_task_use(&self, id: &ImageId, now_ms: u64) -> Result<(), ImageError> {
        let mut images = self.images();
        if images.get(id).and_then(|image| image.task_use_ms).is_none_or(|used| used.abs_diff(now_ms) < PRECISION_MS) {
            return Ok(());
        }
        let mut next = images.clone();
        next.entry(*id).and_modify(|image| Arc::make_mut(image).task_use_ms = Some(now_ms));
        self.save_index(&next)?;
        *images = next;
        Ok(())
    }
}
