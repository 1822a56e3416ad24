//! Turning a tree into a tar stream: owners, modes, times, extended attributes, hard links and, where the reader knows them, holes.
//!
//! The tree may belong to somebody hostile who changes it meanwhile: everything goes by descriptors and no link is followed, so that nothing
//! from outside gets into the stream, and what the stream says is always well-formed.

mod compress;
pub(crate) mod extents;
mod header;

use std::{
    collections::HashMap,
    ffi::CString,
    fs::File,
    io::{self, Read, Seek, SeekFrom, Write},
    os::fd::{AsFd, BorrowedFd},
};

use rcon_types::IdMap;
use rustix::{
    fs::{AtFlags, Dir, FileType, Mode, OFlags, Stat, Timespec, fgetxattr, fstat, major, minor, openat, readlinkat, statat},
    io::Errno,
};
use thiserror::Error;

use crate::{
    limits::{COPY_BYTES, DEPTH, EXTENSION_BYTES, EXTENTS, PATH_BYTES},
    omissions::Omissions,
    unpack::{
        backup::escape_name,
        entry::{Attributes, Entry, Kind, is_allowed_attribute},
        path::clean,
    },
    xattrs,
};
pub use compress::{Compressor, Packing};
use extents::Extents;

/// What a stream is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PackStyle {
    /// For anybody's `tar`: whole seconds, no holes, of the attributes only those that travel.
    Plain,
    /// A layer, from the upper directory of an overlay: what it hides becomes the whiteouts of OCI images.
    Layer,
    /// A backup: everything, as exactly as it can be said. Holes are GNU's format 1.0, which GNU tar, bsdtar and Go read.
    Exact,
}

/// A tree that could not be packed.
#[derive(Debug, Error)]
pub enum PackError {
    /// Something of the tree cannot be read.
    #[error("could not read `{path}`")]
    Read {
        /// Its path in the stream.
        path: String,
        /// Why not.
        #[source]
        source: io::Error,
    },
    /// Whoever takes the stream took no more.
    #[error("the stream could not be written")]
    Write(#[source] io::Error),
}

/// Writes trees into one tar stream.
pub struct Packer<W: Write> {
    output: W,
    style: PackStyle,
    /// Files with several names, by device and inode, and the path of the first in the stream.
    links: HashMap<(u64, u64), Vec<u8>>,
    buffer: Vec<u8>,
    /// Paths in the stream that are left out, with all below them.
    skipped: Vec<Vec<u8>>,
    /// The numbers that the users of the tree have here.
    ids: Option<IdMap>,
    has_exact_times: bool,
    omissions: Omissions,
}

pub(crate) const DIRECTORY: OFlags = OFlags::RDONLY.union(OFlags::DIRECTORY).union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);

fn unreadable(path: &[u8]) -> impl Fn(Errno) -> PackError + '_ {
    move |error| PackError::Read { path: String::from_utf8_lossy(path).into_owned(), source: error.into() }
}

impl<W: Write> Packer<W> {
    /// A stream that ends up in `output`.
    pub fn new(output: W, style: PackStyle) -> Self {
        Self {
            output,
            style,
            links: HashMap::new(),
            buffer: vec![0; COPY_BYTES],
            skipped: Vec::new(),
            ids: None,
            has_exact_times: false,
            omissions: Omissions::default(),
        }
    }

    /// Leaves these paths of the stream out.
    #[must_use]
    pub fn without(mut self, paths: impl IntoIterator<Item = String>) -> Self {
        self.skipped = paths.into_iter().map(String::into_bytes).collect();
        self
    }

    /// Names owners as those know themselves who have these numbers here.
    #[must_use]
    pub fn with_ids(mut self, ids: Option<IdMap>) -> Self {
        self.ids = ids;
        self
    }

    /// Keeps fractions of seconds, whatever the style.
    pub(crate) fn with_exact_times(mut self) -> Self {
        self.has_exact_times = true;
        self
    }

    /// Adds a directory as `path`, and all below it.
    ///
    /// # Errors
    /// When something cannot be read or written; the stream is of no use then.
    pub fn add_directory(&mut self, directory: BorrowedFd<'_>, path: &[u8]) -> Result<(), PackError> {
        self.add_opened(directory, path, 0)
    }

    /// Adds what has a name in a directory as `path`, and all below it.
    ///
    /// # Errors
    /// As [`Packer::add_directory`].
    pub fn add(&mut self, directory: BorrowedFd<'_>, name: &[u8], path: &[u8]) -> Result<(), PackError> {
        let name = CString::new(name).map_err(|_| unreadable(path)(Errno::INVAL))?;
        self.add_entry(directory, &name, path, 0)
    }

    /// Adds all that is in a directory, without the directory.
    ///
    /// # Errors
    /// As [`Packer::add_directory`].
    pub fn add_all(&mut self, directory: BorrowedFd<'_>) -> Result<(), PackError> {
        self.add_content(directory, b"", 0)
    }

    /// What a stream of [`PackStyle::Exact`] lacks so far.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        self.omissions.warnings()
    }

    /// Ends the stream.
    ///
    /// # Errors
    /// When the end cannot be written.
    pub fn finish(mut self) -> Result<W, PackError> {
        // POSIX.1-2017, pax: two blocks of zeros.
        self.write(&[0; 2 * header::BLOCK])?;
        self.output.flush().map_err(PackError::Write)?;
        Ok(self.output)
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), PackError> {
        self.output.write_all(bytes).map_err(PackError::Write)
    }

    /// Refuses to put an entry into a backup if it could not be restored.
    fn write_header(&mut self, entry: &Entry, extents: Option<&Extents>) -> Result<(), PackError> {
        if self.style == PackStyle::Exact {
            // A directory's path gets a slash, and a PAX record has less than 32 bytes besides the name and the value.
            clean(&[&entry.path[..], b"/"].concat()).map_err(|_| unreadable(&entry.path)(Errno::NAMETOOLONG))?;
            let attribute_bytes: usize = entry.attributes.iter().map(|(name, value)| name.len() + value.len() + 32).sum();
            if (attribute_bytes + 3 * PATH_BYTES) as u64 > EXTENSION_BYTES {
                let source = io::Error::other("its extended attributes are too large for an archive");
                return Err(PackError::Read { path: String::from_utf8_lossy(&entry.path).into_owned(), source });
            }
        }
        self.write(&header::encode(entry, extents))
    }

    /// Notes what a backup lacks of a file or directory.
    fn note_omissions(&mut self, file: BorrowedFd<'_>, path: &[u8]) {
        if self.style == PackStyle::Exact {
            self.omissions.add_file_flags(file, path);
        }
    }

    fn add_content(&mut self, directory: BorrowedFd<'_>, path: &[u8], depth: u32) -> Result<(), PackError> {
        if depth > DEPTH {
            return Err(unreadable(path)(Errno::NAMETOOLONG));
        }
        let mut names = names(directory).map_err(unreadable(path))?;
        // The same tree is the same stream.
        names.sort();
        for name in names {
            let separator: &[u8] = if path.is_empty() || path.ends_with(b"/") { b"" } else { b"/" };
            let child = [path, separator, name.as_bytes()].concat();
            if !self.skipped.contains(&child) {
                self.add_entry(directory, &name, &child, depth + 1)?;
            }
        }
        Ok(())
    }

    fn add_entry(&mut self, parent: BorrowedFd<'_>, name: &CString, path: &[u8], depth: u32) -> Result<(), PackError> {
        let failed = unreadable(path);
        let stat = match statat(parent, name, AtFlags::SYMLINK_NOFOLLOW) {
            // It has gone since its directory was read.
            Err(Errno::NOENT) if depth > 0 => return Ok(()),
            other => other.map_err(&failed)?,
        };
        let kind = match FileType::from_raw_mode(stat.st_mode) {
            FileType::Directory => {
                let directory = openat(parent, name, DIRECTORY, Mode::empty()).map_err(&failed)?;
                return self.add_opened(directory.as_fd(), path, depth);
            }
            FileType::RegularFile => Kind::File,
            FileType::Symlink => Kind::Symlink,
            FileType::CharacterDevice if self.style == PackStyle::Layer && stat.st_rdev == 0 => return self.whiteout(path, &stat),
            FileType::CharacterDevice => Kind::CharDevice,
            FileType::BlockDevice => Kind::BlockDevice,
            FileType::Fifo => Kind::Fifo,
            // A socket means something only to the process that made it; tar has no word for it.
            _ => {
                self.omissions.add("sockets are left out", path);
                return Ok(());
            }
        };
        if stat.st_nlink > 1 {
            if let Some(first) = self.links.get(&(stat.st_dev, stat.st_ino)) {
                let entry = Entry { link: first.clone(), size: 0, ..self.entry(Kind::HardLink, path, &stat, Vec::new()) };
                return self.write_header(&entry, None);
            }
            self.links.insert((stat.st_dev, stat.st_ino), path.to_vec());
        }
        let is_exact = self.style == PackStyle::Exact;
        let attributes = || if is_exact { xattrs::of_name(parent, name.as_bytes()).map_err(&failed) } else { Ok(Vec::new()) };
        match kind {
            Kind::File => self.add_file(parent, name, path),
            Kind::Symlink => {
                let link = readlinkat(parent, name, Vec::new()).map_err(&failed)?.into_bytes();
                let entry = Entry { link, size: 0, ..self.entry(kind, path, &stat, attributes()?) };
                self.write_header(&entry, None)
            }
            _ => {
                let device = (major(stat.st_rdev), minor(stat.st_rdev));
                let entry = Entry { device, size: 0, ..self.entry(kind, path, &stat, attributes()?) };
                self.write_header(&entry, None)
            }
        }
    }

    fn add_opened(&mut self, directory: BorrowedFd<'_>, path: &[u8], depth: u32) -> Result<(), PackError> {
        let failed = unreadable(path);
        let stat = fstat(directory).map_err(&failed)?;
        let entry = self.entry(Kind::Directory, path, &stat, xattrs::of_file(directory).map_err(&failed)?);
        self.write_header(&entry, None)?;
        if self.style == PackStyle::Layer && is_opaque(directory) {
            let marker = Entry { path: [path, b".wh..wh..opq"].join(&b'/'), kind: Kind::File, size: 0, attributes: Vec::new(), ..entry };
            self.write(&header::encode(&marker, None))?;
        }
        self.add_content(directory, path, depth)?;
        self.note_omissions(directory, path);
        Ok(())
    }

    /// Hides a name of the layers below (OCI image specification, layer.md, "Whiteouts").
    fn whiteout(&mut self, path: &[u8], stat: &Stat) -> Result<(), PackError> {
        let at = path.iter().rposition(|byte| *byte == b'/').map_or(0, |slash| slash + 1);
        let path = [&path[..at], b".wh.", &path[at..]].concat();
        // Unpacking does not restore the metadata of a whiteout, and the unpacked layer must pack to the same bytes.
        let modified = Timespec { tv_sec: 0, tv_nsec: 0 };
        let entry = Entry { size: 0, mode: 0, uid: 0, gid: 0, modified, ..self.entry(Kind::File, &path, stat, Vec::new()) };
        self.write(&header::encode(&entry, None))
    }

    fn add_file(&mut self, parent: BorrowedFd<'_>, name: &CString, path: &[u8]) -> Result<(), PackError> {
        let failed = unreadable(path);
        // Without NONBLOCK a FIFO that takes its place would hold us.
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
        let file = File::from(openat(parent, name, flags, Mode::empty()).map_err(&failed)?);
        let stat = fstat(&file).map_err(&failed)?;
        if FileType::from_raw_mode(stat.st_mode) != FileType::RegularFile {
            return Err(failed(Errno::STALE));
        }
        let entry = self.entry(Kind::File, path, &stat, xattrs::of_file(file.as_fd()).map_err(&failed)?);
        let extents = if self.style == PackStyle::Exact { Extents::of(&file, entry.size).map_err(&failed)? } else { None };
        self.write_header(&entry, extents.as_ref())?;
        let whole = [(0, entry.size)];
        let ranges = extents.as_ref().map_or(&whole[..], |extents| &extents.0);
        let mut written = extents.as_ref().map_or(0, |extents| extents.map().len() as u64);
        for (begin, length) in ranges {
            self.copy(&file, *begin, *length).map_err(|error| match error {
                CopyError::Read(source) => PackError::Read { path: String::from_utf8_lossy(path).into_owned(), source },
                CopyError::Write(source) => PackError::Write(source),
            })?;
            written += length;
        }
        if ranges.len() == EXTENTS {
            self.omissions.add("holes beyond the first million of a file are stored as zeros", path);
        }
        self.note_omissions(file.as_fd(), path);
        self.write(&vec![0; header::padding(written)])
    }

    /// Exactly so many bytes: a file that shrinks meanwhile is filled up, since its size has been said already.
    fn copy(&mut self, mut file: &File, begin: u64, mut length: u64) -> Result<(), CopyError> {
        file.seek(SeekFrom::Start(begin)).map_err(CopyError::Read)?;
        while length > 0 {
            let want = usize::try_from(length).unwrap_or(usize::MAX).min(self.buffer.len());
            let read = match file.read(&mut self.buffer[..want]) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Ok(0) => {
                    self.buffer[..want].fill(0);
                    want
                }
                other => other.map_err(CopyError::Read)?,
            };
            self.output.write_all(&self.buffer[..read]).map_err(CopyError::Write)?;
            length -= read as u64;
        }
        Ok(())
    }

    fn entry(&self, kind: Kind, path: &[u8], stat: &Stat, mut attributes: Attributes) -> Entry {
        if let Some(ids) = self.ids {
            crate::acl::map_ids(&mut attributes, |user| ids.users.inside(user), |group| ids.groups.inside(group));
        }
        if self.style != PackStyle::Plain {
            // Each file system lists them in its own order.
            attributes.sort();
        }
        let exact = self.style == PackStyle::Exact;
        let nanoseconds = if exact || self.has_exact_times { i64::try_from(stat.st_mtime_nsec).unwrap_or(0) } else { 0 };
        if exact {
            attributes.iter_mut().for_each(|(name, _)| *name = escape_name(name));
        } else {
            attributes.retain(|(name, _)| is_allowed_attribute(name));
        }
        Entry {
            kind,
            path: path.to_vec(),
            link: Vec::new(),
            mode: stat.st_mode & 0o7777,
            uid: self.ids.map_or(stat.st_uid, |ids| ids.users.inside(stat.st_uid)),
            gid: self.ids.map_or(stat.st_gid, |ids| ids.groups.inside(stat.st_gid)),
            modified: Timespec { tv_sec: stat.st_mtime as _, tv_nsec: nanoseconds },
            size: if kind == Kind::File { u64::try_from(stat.st_size).unwrap_or(0) } else { 0 },
            device: (0, 0),
            sparse: None,
            attributes,
        }
    }
}

enum CopyError {
    Read(io::Error),
    Write(io::Error),
}

/// The names in a directory, unsorted. They are read at once, so that its descriptor is free again.
///
/// # Errors
/// When it cannot be read.
pub fn names(directory: BorrowedFd<'_>) -> Result<Vec<CString>, Errno> {
    let mut names = Vec::new();
    for entry in Dir::read_from(directory)? {
        let entry = entry?;
        if !matches!(entry.file_name().to_bytes(), b"." | b"..") {
            names.push(entry.file_name().to_owned());
        }
    }
    Ok(names)
}

/// Whether a directory hides its namesakes below (Documentation/filesystems/overlayfs.rst).
#[must_use]
pub fn is_opaque(directory: BorrowedFd<'_>) -> bool {
    let mut value = [0; 1];
    fgetxattr(directory, "trusted.overlay.opaque", &mut value[..]).is_ok_and(|length| length == 1 && value == *b"y")
}

#[cfg(test)]
mod tests;
