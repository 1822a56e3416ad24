//! The directory `build` in the data directory.
//!
//! | name | contents |
//! |---|---|
//! | `steps/` | the records of cached steps; the image store owns them and their layers |
//! | `directories/` | cache mounts, and the copies of contexts |
//! | `work/` | one workspace for each build |

use std::path::PathBuf;

use rcon_engine::remove_directory;
use rcon_types::Failure;

use super::file_error;

/// The paths of builds and their cache.
#[derive(Debug, Clone)]
pub struct Storage(PathBuf);

impl Storage {
    pub const fn new(root: PathBuf) -> Self {
        Self(root)
    }

    pub fn directories(&self) -> PathBuf {
        self.0.join("directories")
    }

    pub fn work(&self) -> PathBuf {
        self.0.join("work")
    }

    /// Removes the cache of the releases that built with Buildah. Blocks.
    pub fn remove_buildah_cache(&self) -> Result<(), Failure> {
        let marker = self.0.join("damaged");
        for directory in ["storage", "mounts", "used"].map(|name| self.0.join(name)).iter().filter(|directory| directory.exists()) {
            // After a downgrade, this makes those releases discard a half-removed cache. A full disk may have no room for it.
            let _ = std::fs::write(&marker, "");
            remove_directory(directory).map_err(file_error("remove", directory))?;
        }
        rcon_disk::ignore_missing(std::fs::remove_file(&marker)).map_err(file_error("remove", &marker))
    }
}
