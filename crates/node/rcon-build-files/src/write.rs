//! Writes recorded entries to a destination. It follows no symbolic link there: a file replaces one, and a directory is refused.

use std::{fs::File, io, os::fd::OwnedFd};

use rcon_build::graph::Chmod;
use rustix::{
    fs::{self, AtFlags, FileType, Mode, OFlags, SeekFrom},
    io::Errno,
};

use crate::{
    Cancel, Error, Tree, cancel,
    directory::{Directory, open_child},
    file_set::{Entry, Kind},
    metadata::Metadata,
    owner::Owner,
    path,
};

/// Smaller files are not searched for holes.
const SPARSE_BYTES: u64 = 1 << 20;

/// `--chown` and `--chmod`.
#[derive(Clone, Copy, Default)]
pub struct Overrides<'a> {
    pub owner: Option<Owner>,
    pub chmod: Option<&'a Chmod>,
}

impl Overrides<'_> {
    pub fn apply(&self, metadata: &Metadata, is_directory: bool) -> Metadata {
        let mode = self.chmod.map_or(metadata.mode, |chmod| chmod.apply(metadata.mode, is_directory));
        Metadata { owner: self.owner.unwrap_or(metadata.owner), mode, ..metadata.clone() }
    }
}

/// Copies one match.
pub struct Writer<'a> {
    pub tree: &'a Tree,
    /// The resolved path of the match in `tree`.
    pub source: &'a [u8],
    pub root: &'a Directory,
    /// Its path in `root`, whose parent is resolved.
    pub target: &'a [u8],
    pub overrides: Overrides<'a>,
    pub cancel: &'a Cancel<'a>,
}

/// A directory that gets its attributes after its content, which would change its time.
struct Unfinished<'a> {
    entry: &'a Entry,
    directory: OwnedFd,
    is_new: bool,
}

impl Writer<'_> {
    /// Writes entries in their recorded order. `directory` is the parent of the first.
    pub fn write_all<'e>(&self, directory: &OwnedFd, entries: impl IntoIterator<Item = &'e Entry>) -> Result<(), Error> {
        let mut open = Vec::<Unfinished<'e>>::new();
        for entry in entries {
            while let Some(complete) = open.pop_if(|last| last.entry.path != path::split(&entry.path).0) {
                self.finish(complete)?;
            }
            let entered = self.write(open.last().map_or(directory, |last| &last.directory), entry)?;
            open.extend(entered);
        }
        open.into_iter().rev().try_for_each(|complete| self.finish(complete))
    }

    fn finish(&self, Unfinished { entry, directory, is_new }: Unfinished<'_>) -> Result<(), Error> {
        let finished = match entry.kind {
            // As in BuildKit, an existing directory that only leads to selected files keeps its owner and ignores `--chmod`.
            Kind::Directory { is_implied: true } if !is_new => fs::fchmod(&directory, Mode::from_raw_mode(entry.metadata.mode)),
            _ => self.overrides.apply(&entry.metadata, true).set(&directory),
        };
        finished.map_err(Error::io("set the attributes of", &path::join(self.target, &entry.path)))
    }

    fn write<'e>(&self, parent: &OwnedFd, entry: &'e Entry) -> Result<Option<Unfinished<'e>>, Error> {
        let target = &path::join(self.target, &entry.path);
        cancel::check(self.cancel).map_err(Error::io("write", target))?;
        let name = path::split(target).1;
        let metadata = self.overrides.apply(&entry.metadata, false);
        let finished = match &entry.kind {
            Kind::Directory { .. } => {
                let (directory, is_new) = ensure_directory(parent, target)?;
                return Ok(Some(Unfinished { entry, directory, is_new }));
            }
            Kind::File { size } => {
                let (source, file) = (self.tree.file(&path::join(self.source, &entry.path))?, create_file(parent, target)?);
                copy_content(&source, &file, *size, self.cancel).map_err(Error::io("write", target))?;
                metadata.set(&file)
            }
            Kind::HardLink { first } => {
                let first = path::join(self.target, first);
                let (directory, first) = path::split(&first);
                let link = || fs::linkat(self.root.open(directory, OFlags::PATH)?, first, parent, name, AtFlags::empty());
                return replace(parent, target, link).map(|()| None);
            }
            Kind::Symlink { target: content } => {
                replace(parent, target, || fs::symlinkat(content.as_slice(), parent, name))?;
                metadata.set_owner_and_time_at(parent, name)
            }
            // A layer cannot hold a socket. BuildKit leaves an empty file.
            Kind::Special { file_type: FileType::Socket, .. } => metadata.set(create_file(parent, target)?),
            Kind::Special { file_type, device } => {
                replace(parent, target, || fs::mknodat(parent, name, *file_type, Mode::empty(), *device))?;
                let mode = Mode::from_raw_mode(metadata.mode);
                metadata.set_owner_and_time_at(parent, name).and_then(|()| fs::chmodat(parent, name, mode, AtFlags::empty()))
            }
        };
        finished.map(|()| None).map_err(Error::io("set the attributes of", target))
    }
}

/// Opens the last component of `path` in `parent`, and creates it first if it is missing. Returns whether it is new.
pub fn ensure_directory(parent: &OwnedFd, path: &[u8]) -> Result<(OwnedFd, bool), Error> {
    let name = path::split(path).1;
    let open = || open_child(parent, name, OFlags::DIRECTORY);
    let opened = match open() {
        Err(Errno::NOENT) => fs::mkdirat(parent, name, Mode::RWXU).and_then(|()| Ok((open()?, true))),
        Err(Errno::NOTDIR | Errno::LOOP) => return Err(Error::NotDirectory(path::display(path))),
        other => other.map(|directory| (directory, false)),
    };
    opened.map_err(Error::io("create the directory", path))
}

/// Creates an empty file. An old one is unlinked and not truncated, because it may have other names.
pub fn create_file(parent: &OwnedFd, path: &[u8]) -> Result<File, Error> {
    replace(parent, path, || open_child(parent, path::split(path).1, OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL)).map(File::from)
}

/// Calls `create`, and if the name is taken by anything but a directory, removes that and calls it again.
fn replace<T>(parent: &OwnedFd, path: &[u8], create: impl Fn() -> Result<T, Errno>) -> Result<T, Error> {
    let created = match create() {
        Err(Errno::EXIST) => fs::unlinkat(parent, path::split(path).1, AtFlags::empty()).and_then(|()| create()),
        other => other,
    };
    created.map_err(|error| if error == Errno::ISDIR { Error::IsDirectory(path::display(path)) } else { Error::io("create", path)(error) })
}

/// Keeps holes: `/var/log/lastlog` may have hundreds of gigabytes of them.
fn copy_content(from: &File, mut to: &File, size: u64, cancel: &Cancel<'_>) -> io::Result<()> {
    if size < SPARSE_BYTES {
        return cancel::copy(from, &mut to, size, cancel);
    }
    let mut end = 0;
    while end < size {
        let start = match fs::seek(from, SeekFrom::Data(end)) {
            // The rest is a hole.
            Err(Errno::NXIO) => break,
            other => other?,
        };
        end = fs::seek(from, SeekFrom::Hole(start))?;
        fs::seek(from, SeekFrom::Start(start))?;
        fs::seek(to, SeekFrom::Start(start))?;
        cancel::copy(from, &mut to, end - start, cancel)?;
    }
    to.set_len(size)
}
