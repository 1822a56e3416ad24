//! The directory `build` in the data directory.
//!
//! | name | contents |
//! |---|---|
//! | `steps/` | the records of cached steps; the image store owns them and their layers |
//! | `results/` | which image a deploy has built from which sources; the image store owns them too |
//! | `directories/` | cache mounts, and the copies of contexts |
//! | `work/` | one workspace for each build |

use std::path::PathBuf;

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
}
