//! Files that are replaced whole: a reader sees the old one or the new one, never a half.

use std::{
    fs::{self, File},
    io,
    path::Path,
};

use rcon_disk::Replace;

/// Whether a replaced file must survive the loss of power, or only that of this process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Durability {
    /// Written to the disk before the call returns.
    Synced,
    /// In the page cache; a crash of the machine may bring the old file back.
    Cached,
}

/// Replaces `path` with `bytes`, readable by its owner alone. On a full disk it uses the data directory's reserve.
pub fn replace(path: &Path, bytes: &[u8], durability: Durability) -> io::Result<()> {
    let directory = path.parent().ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, "the path has no parent directory"))?;
    let written = fs::create_dir_all(directory).and_then(|()| Replace::file(path).synced(durability == Durability::Synced).write(bytes));
    rcon_disk::replace_if_full(written, path, bytes, rcon_disk::Priority::Background)
}

/// Makes a directory of which the one above must have the name on the disk: what is synced inside is lost with it otherwise. Also where
/// it exists: the start that made it may have been interrupted.
pub fn make_directory(path: &Path) -> io::Result<()> {
    fs::create_dir_all(path)?;
    path.parent().map_or(Ok(()), rcon_disk::sync_directory)
}

/// Removes a file for good: the loss of power does not bring it back. That it is not there is no error.
pub fn forget(path: &Path) -> io::Result<()> {
    remove(path)?;
    match path.parent().map(File::open) {
        Some(Ok(directory)) => directory.sync_all(),
        // Without a directory there is no file.
        _ => Ok(()),
    }
}

/// Removes a file; that it is not there is no error.
pub fn remove(path: &Path) -> io::Result<()> {
    rcon_disk::ignore_missing(fs::remove_file(path))
}
