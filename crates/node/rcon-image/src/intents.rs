//! Recorded intents to discard images: one empty file for each manifest, in `content/discardable/`.
//!
//! A manifest is marked from before it is stored until the index lists it, and from before it leaves the index until it is deleted. So a
//! manifest that is neither indexed nor marked belongs to an image whose index entry was lost, and garbage collection must keep it.

use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
};

use crate::{
    digest::Digest,
    disk::{make_private_dir, sync_dir},
    error::ImageError,
};

/// The manifests that garbage collection may delete.
#[derive(Debug)]
pub(crate) struct DiscardIntents(PathBuf);

impl DiscardIntents {
    pub(crate) fn new(data_dir: &Path) -> Self {
        Self(data_dir.join("content/discardable"))
    }

    /// The marked manifests.
    pub(crate) fn list(&self) -> Result<BTreeSet<Digest>, ImageError> {
        let entries = match fs::read_dir(&self.0) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(BTreeSet::new()),
            other => other.map_err(ImageError::io("read", &self.0))?,
        };
        Ok(entries.flatten().filter_map(|entry| Digest::from_hex(entry.file_name().to_str()?).ok()).collect())
    }

    /// Marks manifests, durably.
    pub(crate) fn record<'a>(&self, manifests: impl IntoIterator<Item = &'a Digest>) -> Result<(), ImageError> {
        self.change(manifests, |path| make_private_dir(&self.0).and_then(|()| rcon_disk::create_empty(path)))
    }

    /// Removes the marks of the manifests that `is_obsolete` selects, durably.
    pub(crate) fn withdraw(&self, is_obsolete: impl Fn(&Digest) -> bool) -> Result<(), ImageError> {
        self.change(self.list()?.iter().filter(|manifest| is_obsolete(manifest)), |path| fs::remove_file(path))
    }

    fn change<'a>(
        &self,
        manifests: impl IntoIterator<Item = &'a Digest>,
        apply: impl Fn(&Path) -> io::Result<()>,
    ) -> Result<(), ImageError> {
        let paths: Vec<PathBuf> = manifests.into_iter().map(|manifest| self.0.join(manifest.hex())).collect();
        for path in &paths {
            apply(path).map_err(ImageError::io("update", path))?;
        }
        if paths.is_empty() { Ok(()) } else { sync_dir(&self.0).map_err(ImageError::io("sync", &self.0)) }
    }
}
