//! Hides the directory of a volume from other processes for a last check of its files.
//!
//! Meanwhile a dangling link holds its name. So `mkdir -p` cannot make a directory that would pass for it.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    sync::atomic::AtomicU64,
};

use rcon_types::VolumeName;
use rustix::fs::{CWD, RenameFlags, renameat_with};

use super::VolumePaths;
use crate::error::EngineError;

/// The target of the link that holds the name of a hidden directory. No volume can have this name.
pub(super) const PLACEHOLDER: &str = ".being-checked";

impl VolumePaths {
    /// Runs `work` while other processes do not find the directories of these volumes. The paths that it gets lead to them.
    pub(crate) fn while_hidden(
        &self,
        names: &BTreeSet<VolumeName>,
        work: impl FnOnce(&Self) -> Result<(), EngineError>,
    ) -> Result<(), EngineError> {
        let mut inside = Self { root: self.root.clone(), next: AtomicU64::new(0), hidden: BTreeMap::new() };
        let hidden = names.iter().try_for_each(|name| self.hide(name).map(|path| drop(inside.hidden.insert(name.clone(), path))));
        let mut outcome = hidden.and_then(|()| work(&inside));
        for (name, path) in &inside.hidden {
            outcome = self.restore(name, path).and(outcome);
        }
        outcome.and(self.sync_root())
    }

    /// Renames a volume's directory as for a removal, and leaves a placeholder.
    pub(super) fn hide(&self, name: &VolumeName) -> Result<PathBuf, EngineError> {
        let (dir, hidden) = (self.dir(name), self.next_gone(name));
        self.discard(name)?;
        if symlink(PLACEHOLDER, &hidden).and_then(|()| exchange(&dir, &hidden)).is_ok() {
            return Ok(hidden);
        }
        remove_placeholder(&hidden)?;
        let hidden = self.rename_for_removal(name)?;
        match symlink(PLACEHOLDER, &dir) {
            Ok(()) => Ok(hidden),
            Err(error) => self.restore(name, &hidden).and(Err(EngineError::io("make", dir)(error))),
        }
    }
}

/// Swaps two names in one step. Not every file system can.
pub(crate) fn exchange(one: &Path, other: &Path) -> io::Result<()> {
    Ok(renameat_with(CWD, one, CWD, other, RenameFlags::EXCHANGE)?)
}

pub(super) fn is_placeholder(path: &Path) -> bool {
    fs::read_link(path).is_ok_and(|target| target == Path::new(PLACEHOLDER))
}

/// Leaves anything else alone.
pub(super) fn remove_placeholder(path: &Path) -> Result<(), EngineError> {
    if is_placeholder(path) { fs::remove_file(path).map_err(EngineError::io("remove", path)) } else { Ok(()) }
}
