//! Atomic replacement of a file: write a temporary file, fsync it, rename it, and fsync the directory. All functions block.

use std::{
    fs::{self, File},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

use crate::{Priority, replace_if_full};

/// How to replace one file. Readers see the old or the new contents, never a mix. Concurrent writers need a lock, or different
/// temporary files.
#[derive(Debug)]
#[must_use]
pub struct Replace<'a> {
    path: &'a Path,
    temporary: PathBuf,
    mode: u32,
    synced: bool,
}

impl<'a> Replace<'a> {
    /// A durable replacement with mode 0600, through the temporary file `PATH.new`.
    pub fn file(path: &'a Path) -> Self {
        Self { path, temporary: path.with_added_extension("new"), mode: 0o600, synced: true }
    }

    /// Sets the mode of the new file. The umask applies.
    pub fn mode(self, mode: u32) -> Self {
        Self { mode, ..self }
    }

    /// Sets the temporary file, which must be in the same directory.
    pub fn temporary(self, temporary: PathBuf) -> Self {
        Self { temporary, ..self }
    }

    /// With `false`, skips both syncs: the replacement survives a crash of the process, but not a power loss.
    pub fn synced(self, synced: bool) -> Self {
        Self { synced, ..self }
    }

    /// Replaces the file with `bytes`. An error leaves the old contents, unless it comes from the sync of the directory.
    pub fn write(&self, bytes: &[u8]) -> io::Result<()> {
        self.write_with(&mut |file| file.write_all(bytes))
    }

    /// As [`Self::write`], with [`replace_if_full`] on a full disk. Not for keys: the previous version stays in the reserve.
    pub fn write_or_use_reserve(&self, bytes: &[u8], priority: Priority) -> io::Result<()> {
        replace_if_full(self.write(bytes), self.path, bytes, priority)
    }

    /// As [`Self::write`], for a caller that streams the contents, or sets the owner or an exact mode.
    pub fn write_with(&self, fill: &mut dyn FnMut(&mut File) -> io::Result<()>) -> io::Result<()> {
        let create = || File::options().write(true).create_new(true).mode(self.mode).open(&self.temporary);
        let mut file = match create() {
            // A leftover is not reused: it may have another mode, or be a link that the directory's owner has placed there.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => fs::remove_file(&self.temporary).and_then(|()| create()),
            created => created,
        }?;
        let written = fill(&mut file).and_then(|()| if self.synced { file.sync_all() } else { Ok(()) });
        // A program that is open for writing cannot be executed.
        drop(file);
        written.and_then(|()| fs::rename(&self.temporary, self.path)).inspect_err(|_| drop(fs::remove_file(&self.temporary)))?;
        if self.synced { sync_directory(&self.path.with_file_name(".")) } else { Ok(()) }
    }
}

/// Makes the names in a directory durable.
pub fn sync_directory(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{MetadataExt, symlink};

    use super::*;

    #[test]
    fn a_leftover_link_is_not_followed_and_a_failure_leaves_only_the_old_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("state.json");
        symlink("other", directory.path().join("state.json.new")).unwrap();
        Replace::file(&path).write(b"old").unwrap();
        assert_eq!(fs::symlink_metadata(&path).unwrap().mode(), 0o100_600);

        let failed = Replace::file(&path).write_with(&mut |file| file.write_all(b"half").and(Err(io::ErrorKind::StorageFull.into())));
        assert!(crate::is_full(&failed.unwrap_err()));
        assert_eq!(fs::read(&path).unwrap(), b"old");
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    }
}
