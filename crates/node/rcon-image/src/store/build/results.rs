//! The results of deploys' builds: `build/results/<digest of the sources>`.
//!
//! They are not part of the build cache. A record keeps no layer, and lasts as long as its image. So unchanged sources give the same
//! image after any prune, also if their steps are not reproducible.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    sync::Arc,
};

use rcon_disk::Replace;
use rcon_types::MutexExt;
use serde::{Deserialize, Serialize};

use super::BuildContent;
use crate::{
    digest::{Digest, ImageId},
    disk::make_private_dir,
    documents::document,
    error::ImageError,
    image::Image,
    store::ImageStore,
};

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Record {
    image: ImageId,
    bases: BTreeSet<ImageId>,
}

impl BuildContent {
    /// Holds the image that was last built from these sources, and returns its configuration. None if it is gone or incomplete.
    #[must_use]
    pub fn lookup_result(&self, sources: &Digest) -> Option<Vec<u8>> {
        let record = read(&self.store.results_dir().join(sources.hex()))?;
        let image = self.store.images().get(&record.image)?.clone();
        self.hold(&image).ok()
    }

    /// Records that a published image was built from these sources, and from the other images that this build holds.
    ///
    /// # Errors
    /// When the disk is full.
    pub fn record_result(&self, sources: &Digest, image: ImageId) -> Result<(), ImageError> {
        let record = Record { image, bases: self.held.locked().iter().copied().filter(|id| *id != image).collect() };
        let directory = self.store.results_dir();
        let path = directory.join(sources.hex());
        // Excludes other writers, and the garbage collection.
        let _images = self.store.images();
        if read(&path).as_ref() == Some(&record) {
            return Ok(());
        }
        make_private_dir(&directory).map_err(ImageError::io("make", &directory))?;
        Replace::file(&path).write(&document(&record)?).map_err(ImageError::io("write", &path))
    }
}

impl ImageStore {
    /// The images that deploys have built, each with the ids of its base images. Blocks.
    #[must_use]
    pub fn build_results(&self) -> Vec<(Arc<Image>, BTreeSet<ImageId>)> {
        let records: Vec<Record> = self.result_paths().iter().filter_map(|path| read(path)).collect();
        let images = self.images();
        records.into_iter().filter_map(|record| Some((images.get(&record.image)?.clone(), record.bases))).collect()
    }

    /// Removes the records of images that are gone. One that stays does no harm.
    pub(crate) fn forget_results(&self, images: &BTreeMap<ImageId, Arc<Image>>) {
        for path in self.result_paths() {
            if read(&path).is_none_or(|record| !images.contains_key(&record.image)) {
                let _ = fs::remove_file(path);
            }
        }
        // Fails unless that was the last record.
        let _ = fs::remove_dir(self.results_dir());
    }

    fn result_paths(&self) -> Vec<PathBuf> {
        fs::read_dir(self.results_dir()).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
    }

    fn results_dir(&self) -> PathBuf {
        self.steps.directory.with_file_name("results")
    }
}

fn read(path: &Path) -> Option<Record> {
    serde_json::from_slice(&fs::read(path).ok()?).ok()
}
