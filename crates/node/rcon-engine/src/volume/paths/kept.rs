//! Keeps the files of a removed volume that may have writes which no copy has. Only a user deletes them.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use super::VolumePaths;
use crate::{error::EngineError, volume::Marks};

const KEPT: &str = ".kept-";
/// In the directory of a removal: its files are to be kept.
pub(super) const KEEP: &str = "keep";

impl VolumePaths {
    /// Moves a directory to where nothing deletes it.
    pub(crate) fn keep(&self, name: &str, files: &Path) -> Result<PathBuf, EngineError> {
        let kept = self.root.join(format!("{KEPT}{}-{name}", rcon_clock::now_ms()));
        fs::rename(files, &kept).map_err(EngineError::io("rename", files))?;
        tracing::warn!(volume = name, directory = %kept.display(), "kept files that a process of the host may have written");
        self.sync_root().map(|()| kept)
    }

    /// The directories of [`Self::keep`], the oldest first. Blocks.
    pub(crate) fn kept(&self) -> Result<Vec<PathBuf>, EngineError> {
        let entries = fs::read_dir(&self.root).map_err(EngineError::io("read", &self.root))?.flatten();
        let mut kept: Vec<PathBuf> =
            entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(KEPT)).map(|entry| entry.path()).collect();
        kept.sort();
        Ok(kept)
    }
}

/// Marks the files that a removal has found beneath the mount of an image for [`VolumePaths::keep`]. False if there are none.
pub(crate) fn spare_covered_files(doomed: &Path) -> bool {
    let may_have_files =
        |dir: &Path| fs::read_dir(dir).map_or_else(|error| error.kind() != io::ErrorKind::NotFound, |mut entries| entries.next().is_some());
    let has_files = Marks::new(doomed.to_owned()).replica().is_some() && may_have_files(&doomed.join("_data"));
    if has_files {
        // Only a crash would need the mark.
        let _ = rcon_disk::Replace::file(&doomed.join(KEEP)).write(b"");
    }
    has_files
}
