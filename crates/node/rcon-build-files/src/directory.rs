//! A directory that no path leaves.
//!
//! Links are resolved here and not by the kernel, because a link may lead to a path that has yet to be created. Containment does not
//! depend on that: the kernel opens the result, and refuses any link or `..` that is left in it.

use std::{
    os::fd::{AsFd, OwnedFd},
    path::Path,
};

use rustix::{
    fs::{Dir, FileType, Mode, OFlags, ResolveFlags, Stat, fstat, openat, openat2, readlinkat},
    io::{Errno, Result},
};

use crate::{Error, limits::SYMLINKS, path};

#[derive(Debug)]
pub struct Directory(OwnedFd);

impl Directory {
    pub fn new(path: &Path) -> std::result::Result<Self, Error> {
        let opened = rustix::fs::open(path, OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty());
        opened.map(Self).map_err(|error| Error::Io { action: "open", path: path.display().to_string(), source: error.into() })
    }

    /// The clean path without symbolic links that `path` leads to. It need not exist.
    pub fn resolve(&self, path: &[u8]) -> Result<Vec<u8>> {
        let reversed = |path: &[u8]| path.rsplit(|byte| *byte == b'/').map(<[u8]>::to_vec).collect::<Vec<_>>();
        let (mut resolved, mut pending, mut links) = (Vec::new(), reversed(path), 0);
        while let Some(name) = pending.pop() {
            match name.as_slice() {
                b"" | b"." => {}
                b".." => resolved.truncate(path::split(&resolved).0.len()),
                name => match self.open(&resolved, OFlags::PATH).and_then(|parent| readlinkat(parent, name, Vec::new())) {
                    Ok(_) if links == SYMLINKS => return Err(Errno::LOOP),
                    Ok(target) => {
                        links += 1;
                        if target.as_bytes().starts_with(b"/") {
                            resolved.clear();
                        }
                        pending.extend(reversed(target.as_bytes()));
                    }
                    // It is not a link.
                    Err(Errno::INVAL | Errno::NOENT) => resolved = path::join(&resolved, name),
                    Err(error) => return Err(error),
                },
            }
        }
        Ok(resolved)
    }

    /// Opens a resolved path.
    pub fn open(&self, path: &[u8], flags: OFlags) -> Result<OwnedFd> {
        let path: &[u8] = if path.is_empty() { b"." } else { path };
        openat2(&self.0, path, flags | OFlags::CLOEXEC, Mode::empty(), ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS)
    }

    /// The status of a path whose parent is resolved.
    pub fn stat(&self, path: &[u8]) -> Result<Stat> {
        fstat(self.open(path, OFlags::PATH | OFlags::NOFOLLOW)?)
    }

    pub fn file_type(&self, path: &[u8]) -> Result<FileType> {
        self.stat(path).map(|stat| FileType::from_raw_mode(stat.st_mode))
    }
}

/// Opens one name in a directory, unless it is a symbolic link.
pub fn open_child(parent: impl AsFd, name: &[u8], flags: OFlags) -> Result<OwnedFd> {
    openat(parent, name, flags | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::RUSR | Mode::WUSR)
}

/// The names in a directory, sorted by their bytes.
pub fn names(directory: impl AsFd) -> Result<Vec<Vec<u8>>> {
    let mut names = Dir::read_from(directory)?.map(|entry| Ok(entry?.file_name().to_bytes().to_vec())).collect::<Result<Vec<_>>>()?;
    names.retain(|name| !matches!(name.as_slice(), b"." | b".."));
    names.sort_unstable();
    Ok(names)
}
