//! Images as subvolumes of btrfs: the layers up to each one lie on top of each other in a subvolume, and a container has a snapshot of it. Files
//! share their data with the layers that they were unpacked to, so that none of this takes room.
//!
//! | name in `snapshots/` | what it is |
//! |---|---|
//! | `<chain id>` | the layers up to that one, as a container of them finds them |
//! | `.new-<chain id>` | one that was being made when the daemon ended: removed at the next start |

use std::{
    fs::{self, File},
    io,
    os::{fd::AsFd, unix::fs::DirBuilderExt},
    path::{Path, PathBuf},
    sync::Mutex,
};

use rcon_image::Digest;
use rcon_types::MutexExt;

use crate::{btrfs, error::EngineError, volume::copy_layer, zfs::Datasets};

const NEW: &str = ".new-";

/// `<data>/snapshots/`, there from the first one on.
#[derive(Debug)]
pub(crate) struct Snapshots {
    dir: PathBuf,
    /// Held while one is made: others wait for it rather than make it twice.
    making: Mutex<()>,
    /// The same for the driver `zfs`.
    pub(crate) datasets: Datasets,
}

impl Snapshots {
    pub(crate) fn new(data_dir: &Path) -> Self {
        Self { dir: data_dir.join("snapshots"), making: Mutex::default(), datasets: Datasets::new(data_dir) }
    }

    /// Where the layers up to one are, there or not.
    pub(crate) fn path(&self, top: &Digest) -> PathBuf {
        self.dir.join(top.hex())
    }

    /// Makes what is missing of a stack of layers, which lie in `dirs` as overlayfs has them. Blocks.
    pub(crate) fn ensure(&self, layers: &[Digest], dirs: &[PathBuf]) -> Result<(), EngineError> {
        let _making = self.making.locked();
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.dir).map_err(EngineError::io("make", &self.dir))?;
        let there = layers.iter().rposition(|layer| self.path(layer).exists()).map_or(0, |at| at + 1);
        for (at, layer) in layers.iter().enumerate().skip(there) {
            let new = self.dir.join(format!("{NEW}{}", layer.hex()));
            let below = at.checked_sub(1).map(|below| self.path(&layers[below]));
            let made = || -> io::Result<()> {
                btrfs::remove(&new)?;
                below.map_or_else(|| btrfs::create(&new), |below| btrfs::snapshot(&below, &new))
            };
            made().map_err(EngineError::io("create the subvolume", &new))?;
            let files = File::open(&dirs[at]).map_err(EngineError::io("open", &dirs[at]))?;
            copy_layer(files.as_fd(), &new)?;
            let whole = File::open(&new).map_err(EngineError::io("open", &new))?;
            rustix::fs::syncfs(&whole).map_err(|error| EngineError::io("sync", &new)(error.into()))?;
            fs::rename(&new, self.path(layer)).map_err(EngineError::io("name", &new))?;
        }
        Ok(())
    }

    /// Removes those whose layers are gone, and what is half made. Blocks.
    pub(crate) fn sweep(&self, has_layer: impl Fn(&Digest) -> bool) -> Result<(), EngineError> {
        self.datasets.sweep(&has_layer)?;
        let _making = self.making.locked();
        let entries = match fs::read_dir(&self.dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            other => other.map_err(EngineError::io("read", &self.dir))?,
        };
        for entry in entries.flatten() {
            let layer = entry.file_name().to_str().and_then(|name| Digest::from_hex(name).ok());
            if !layer.is_some_and(|layer| has_layer(&layer)) {
                btrfs::remove(&entry.path()).map_err(EngineError::io("remove the subvolume", entry.path()))?;
            }
        }
        Ok(())
    }
}
