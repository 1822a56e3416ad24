//! A directory that no path leaves.
//!
//! Links are resolved here and not by the kernel, because a link may lead to a path that has yet to be created. Containment does not
//! depend on that: the kernel opens the result, and refuses any link or `..` that is left in it.

use std::{
    ffi::OsStr,
    os::{
        fd::{AsFd, OwnedFd},
        unix::ffi::OsStrExt,
    },
    path::{Path, PathBuf},
};

use rustix::{
    fs::{Dir, FileType, Mode, OFlags, ResolveFlags, Stat, fstat, openat, openat2, readlinkat},
    io::{Errno, Result},
};

use crate::Error;

#[derive(Debug)]
pub struct Directory(OwnedFd);

impl Directory {
    pub fn new(path: &Path) -> std::result::Result<Self, Error> {
        let opened = rustix::fs::open(path, OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty());
        opened.map(Self).map_err(|error| Error::Io { action: "open", path: path.display().to_string(), source: error.into() })
    }

    /// The clean path without symbolic links that `path` leads to. It need not exist.
    pub fn resolve(&self, path: &[u8]) -> Result<Vec<u8>> {
        let relative = |absolute: &Path| absolute.as_os_str().as_bytes()[1..].to_vec();
        // An error recurs when the result is opened.
        let read_link = |link: &Path| {
            let link = self.open(&relative(link), OFlags::PATH | OFlags::NOFOLLOW).ok()?;
            Some(PathBuf::from(OsStr::from_bytes(readlinkat(link, "", Vec::new()).ok()?.as_bytes())))
        };
        rcon_oci::resolve_links(Path::new(OsStr::from_bytes(path)), read_link).as_deref().map(relative).ok_or(Errno::LOOP)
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
