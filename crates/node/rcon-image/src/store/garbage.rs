//! Garbage collection in two phases, so that deleting many files delays no pull and no new container.

use std::path::PathBuf;

use rcon_types::RwLockExt;

use crate::{digest::Digest, error::ImageError, remove_tree::remove_tree, store::ImageStore};

/// Layers that have left the store, and whose files remain until [`Garbage::delete`] or the next start.
#[derive(Debug)]
#[must_use]
pub struct Garbage {
    directories: Vec<PathBuf>,
    collected_bytes: Result<u64, ImageError>,
}

impl ImageStore {
    /// As [`ImageStore::collect_garbage`], but layers are only renamed.
    pub fn detach_garbage(&self, keep: &[Digest]) -> Garbage {
        let _sweep = self.sweep.write_locked();
        let mut directories = Vec::new();
        let collected =
            self.collect_with(&self.images(), keep, &mut |layer| self.layers.detach(layer).map(|path| directories.extend(path)));
        Garbage { directories, collected_bytes: collected.map(|collected| collected.bytes) }
    }
}

impl Garbage {
    /// Deletes the files without any lock, and returns the size of all that was collected.
    ///
    /// # Errors
    /// When something could not be removed, in either phase.
    pub fn delete(self) -> Result<u64, ImageError> {
        for directory in &self.directories {
            remove_tree(directory).map_err(ImageError::io("remove", directory))?;
        }
        self.collected_bytes
    }
}
