//! The few disk operations that must survive a power-off.

use std::{fs, io, os::unix::fs::DirBuilderExt, path::Path};

pub(crate) use rcon_disk::sync_directory as sync_dir;

/// Makes a directory (and those above it) that only root may enter; one that is there is no error.
pub(crate) fn make_private_dir(path: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Empties a directory of what an interrupted operation left there.
pub(crate) fn clear_dir(path: &Path) -> io::Result<()> {
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() { crate::remove_tree::remove_tree(&entry.path())? } else { fs::remove_file(entry.path())? }
    }
    Ok(())
}
