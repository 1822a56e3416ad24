//! A file that is there whole or not at all, whatever happens while it is written.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, Read, Write},
    path::Path,
};

use rcon_disk::Replace;
use zeroize::Zeroizing;

use crate::IdentityError;

/// The most bytes of a file that are read: many times the largest bundle.
const MAX_FILE_BYTES: u64 = 256 * 1024;

/// Replaces `directory/name` by `contents`, readable by its owner alone: a temporary file, fsync, rename, fsync of the directory.
pub(crate) fn write(directory: &Path, name: &str, contents: &[u8]) -> Result<(), IdentityError> {
    let path = directory.join(name);
    let temporary = directory.join(format!(".{name}.new"));
    let written = Replace::file(&path).temporary(temporary).write(contents);
    written.map_err(|source| IdentityError::File { action: "write", path, source })
}

/// As [`write`], with the data directory's reserve if the disk is full. Not for keys: the previous version stays in the reserve.
pub(crate) fn write_public(directory: &Path, name: &str, contents: &[u8]) -> Result<(), IdentityError> {
    match write(directory, name, contents) {
        Err(IdentityError::File { action: "write", path, source }) => {
            let replaced = rcon_disk::replace_if_full(Err(source), &path, contents, rcon_disk::Priority::Essential);
            replaced.map_err(|source| IdentityError::File { action: "write", path, source })
        }
        other => other,
    }
}

/// The contents of `directory/name`, or nothing where there is no such file.
pub(crate) fn read(directory: &Path, name: &str) -> Result<Option<String>, IdentityError> {
    let path = directory.join(name);
    let failed = |source| IdentityError::File { action: "read", path: path.clone(), source };
    match fs::metadata(&path) {
        Ok(metadata) if metadata.len() > MAX_FILE_BYTES => {
            Err(failed(io::Error::new(io::ErrorKind::FileTooLarge, "the file is too large")))
        }
        Ok(_) => fs::read_to_string(&path).map(Some).map_err(failed),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(failed(e)),
    }
}

/// The same of a file that may hold a secret, and need not be text.
pub(crate) fn read_bytes(path: &Path) -> Result<Option<Zeroizing<Vec<u8>>>, IdentityError> {
    let failed = |source| IdentityError::File { action: "read", path: path.to_owned(), source };
    let file = match File::open(path) {
        Ok(file) => file,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(failed(e)),
    };
    let length = file.metadata().map_err(failed)?.len();
    if length > MAX_FILE_BYTES {
        return Err(failed(io::Error::new(io::ErrorKind::FileTooLarge, "the file is too large")));
    }
    // Of its final size from the start: a vector that moves leaves a copy behind.
    let mut bytes = Zeroizing::new(Vec::with_capacity(usize::try_from(length).unwrap_or(0) + 1));
    file.take(MAX_FILE_BYTES).read_to_end(&mut bytes).map_err(failed)?;
    Ok(Some(bytes))
}

/// Replaces a file as [`write`] does, and overwrites what was in it before. File systems that copy on write, and flash, may keep that all the same.
pub(crate) fn replace_and_wipe(path: &Path, contents: &[u8]) -> Result<(), IdentityError> {
    // Its name is gone with the replacement; this still leads to it.
    let before = OpenOptions::new().write(true).open(path);
    write(path.parent().unwrap_or(path), &path.file_name().unwrap_or_default().to_string_lossy(), contents)?;
    wipe(before, path);
    Ok(())
}

/// Removes a file, if it is there, and overwrites what was in it. Durable when it returns.
pub(crate) fn remove(path: &Path) -> Result<(), IdentityError> {
    let before = OpenOptions::new().write(true).open(path);
    rcon_disk::ignore_missing(fs::remove_file(path)).map_err(|source| IdentityError::File {
        action: "remove",
        path: path.to_owned(),
        source,
    })?;
    wipe(before, path);
    sync_directory(path.parent().unwrap_or(path))
}

fn wipe(file: io::Result<File>, path: &Path) {
    let Ok(mut file) = file else { return };
    let length = file.metadata().map_or(0, |found| usize::try_from(found.len().min(MAX_FILE_BYTES)).unwrap_or(0));
    if let Err(error) = file.write_all(&vec![0; length]).and_then(|()| file.sync_all()) {
        tracing::warn!(path = %path.display(), %error, "the previous contents of this file could not be overwritten");
    }
}

/// Makes the names in a directory durable.
pub(crate) fn sync_directory(directory: &Path) -> Result<(), IdentityError> {
    rcon_disk::sync_directory(directory).map_err(|source| IdentityError::File { action: "sync", path: directory.to_owned(), source })
}
