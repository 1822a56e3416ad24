//! Fills a volume whose directory cannot be replaced, because it is a mount point or a container has it mounted.
//!
//! The files are written to a subdirectory, and moved up when they are complete. Others may write to the volume, so that subdirectory is
//! used only through its descriptor. All functions block.

use std::{
    ffi::CString,
    fs::{self, File},
    io,
    os::{
        fd::{AsFd, AsRawFd},
        unix::fs::MetadataExt,
    },
    path::Path,
};

use rcon_image::names;
use rustix::fs::{AtFlags, FileType, Mode, fstat, mkdirat, openat, renameat, statat, syncfs};

use super::copy::{DIRECTORY, copy_attributes};
use crate::{error::EngineError, remove_tree::remove_tree};

/// The subdirectory. A crash leaves it behind, and it does not count as data.
pub(crate) const STAGING: &str = ".rcon-import";

/// Has `fill` write into an empty directory, whose content and metadata `data` then gets. A failure leaves no file.
pub(crate) fn fill_in_place<T>(data: &Path, fill: impl FnOnce(&Path) -> Result<T, EngineError>) -> Result<T, EngineError> {
    let path = data.join(STAGING);
    let root = File::open(data).map_err(EngineError::io("open", data))?;
    remove(&path)?;
    let staged = mkdirat(&root, STAGING, Mode::RWXU).and_then(|()| openat(&root, STAGING, DIRECTORY, Mode::empty()));
    let staged = File::from(staged.map_err(|error| EngineError::io("make", &path)(error.into()))?);
    // With this process's id, because a child process opens it.
    let opened = fs::canonicalize("/proc/self").map_err(EngineError::io("open", &path))?.join(format!("fd/{}", staged.as_raw_fd()));
    inherit_owner(data, &opened);
    let filled =
        fill(&opened).and_then(|value| publish(&staged, &root).map(|()| value).map_err(EngineError::io("populate the volume", data)));
    filled.inspect_err(|_| drop(remove(&path)))
}

/// Gives a new directory the owner and the mode of the volume's, which stay unless the archive has an entry for its root.
pub(crate) fn inherit_owner(data: &Path, staged: &Path) {
    // Some network file systems have neither.
    let Ok(metadata) = fs::metadata(data) else { return };
    let _ = std::os::unix::fs::chown(staged, Some(metadata.uid()), Some(metadata.gid()));
    let _ = fs::set_permissions(staged, metadata.permissions());
}

/// Removes the subdirectory.
pub(crate) fn abandon(data: &Path) -> Result<(), EngineError> {
    remove(&data.join(STAGING))
}

/// Removes everything in a directory.
pub(crate) fn clear(data: &Path) -> Result<(), EngineError> {
    for entry in fs::read_dir(data).map_err(EngineError::io("read", data))? {
        remove(&entry.map_err(EngineError::io("read", data))?.path())?;
    }
    Ok(())
}

fn remove(path: &Path) -> Result<(), EngineError> {
    let removed = fs::symlink_metadata(path).and_then(|found| if found.is_dir() { remove_tree(path) } else { fs::remove_file(path) });
    rcon_disk::ignore_missing(removed).map_err(EngineError::io("remove", path))
}

fn publish(staged: &File, root: &File) -> io::Result<()> {
    let (stat, modified, names) = (fstat(staged)?, staged.metadata()?.modified()?, names(staged.as_fd())?);
    syncfs(staged)?;
    let mut moved = 0;
    let outcome = names.iter().try_for_each(|name| move_up(staged, root, name).map(|()| moved += 1));
    if let Err(error) = outcome.and_then(|()| copy_attributes(staged.as_fd(), root.as_fd(), &stat).map_err(io::Error::from)) {
        names[..moved].iter().for_each(|name| _ = renameat(root, name, staged, name));
        return Err(error);
    }
    rustix::fs::unlinkat(root, STAGING, AtFlags::REMOVEDIR)?;
    root.set_modified(modified)?;
    Ok(syncfs(root)?)
}

/// Replaces no file that another writer has created meanwhile. NFS has no `RENAME_NOREPLACE`.
fn move_up(staged: &File, root: &File, name: &CString) -> io::Result<()> {
    match statat(root, name, AtFlags::SYMLINK_NOFOLLOW).map(|found| FileType::from_raw_mode(found.st_mode)) {
        Ok(FileType::RegularFile | FileType::Symlink) => Err(io::ErrorKind::AlreadyExists.into()),
        _ => Ok(renameat(staged, name, root, name)?),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_of_another_writer_is_kept_and_nothing_else_is_left() {
        let data = tempfile::tempdir().unwrap();
        let filled = fill_in_place(data.path(), |staged| {
            ["a", "b", "c"].iter().for_each(|name| fs::write(staged.join(name), "imported").unwrap());
            fs::write(data.path().join("b"), "theirs").unwrap();
            Ok(())
        });
        assert!(filled.is_err());
        assert_eq!(fs::read_dir(data.path()).unwrap().count(), 1);
        assert_eq!(fs::read_to_string(data.path().join("b")).unwrap(), "theirs");
    }
}
