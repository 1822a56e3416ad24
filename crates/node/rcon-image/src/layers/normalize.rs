//! Makes the upper directory of an overlay equal to what another node unpacks from its archive, in place.
//!
//! Sockets, the metadata of the root and the extended attributes that do not travel are removed. What another node
//! would misread or refuse is an error. No link is followed, and nothing else may write to the directory.

use std::{
    collections::HashMap,
    ffi::CStr,
    os::fd::{AsFd, AsRawFd, BorrowedFd},
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
};

use rustix::{
    fs::{
        AtFlags, FileType, Gid, Mode, Stat, Timespec, Timestamps, Uid, fchmod, fchown, llistxattr, lremovexattr, open, openat, statat,
        unlinkat, utimensat,
    },
    io::Errno,
};

use crate::{
    error::ImageError,
    limits::{DEPTH, NAME_BYTES, PATH_BYTES, SPARSE_FILE_BYTES, UnpackLimits, XATTR_BYTES},
    pack::{DIRECTORY, is_opaque, names},
    unpack::entry::is_allowed_attribute,
};

/// OCI image specification, layer.md, "Whiteouts".
const WHITEOUT_PREFIX: &[u8] = b".wh.";
/// Leaves room for the opaque marker below a directory.
const LONGEST_PATH: usize = PATH_BYTES - "/.wh..wh..opq".len();

/// Returns the size of the files, as unpacking counts it.
pub(super) fn normalize(root: &Path, limits: &UnpackLimits, cancelled: &AtomicBool) -> Result<u64, ImageError> {
    let mut walk = Walk {
        limits,
        cancelled,
        entries: 0,
        archived_bytes: 0,
        size_bytes: 0,
        unseen_links: HashMap::new(),
        attribute_names: vec![0; XATTR_BYTES],
    };
    let top = open(root, DIRECTORY, Mode::empty()).map_err(failed(b""))?;
    walk.retain_attributes(top.as_fd(), c".", b"", |_| false)?;
    fchown(&top, Some(Uid::ROOT), Some(Gid::ROOT)).and_then(|()| fchmod(&top, Mode::from_raw_mode(0o755))).map_err(failed(b""))?;
    walk.children(top.as_fd(), b"", 1)?;
    match walk.unseen_links.values().next() {
        // It could change through its other name.
        Some((path, _)) => Err(unstorable(path, "it has a hard link outside the layer")),
        None => Ok(walk.size_bytes),
    }
}

struct Walk<'a> {
    limits: &'a UnpackLimits,
    cancelled: &'a AtomicBool,
    entries: u64,
    /// The size of the files with their holes.
    archived_bytes: u64,
    size_bytes: u64,
    /// Files with names that the walk has not reached, by inode: the first path, and the number of those names.
    unseen_links: HashMap<u64, (Vec<u8>, usize)>,
    attribute_names: Vec<u8>,
}

impl Walk<'_> {
    /// `prefix` is the directory's path with a final slash, or empty for the root.
    fn children(&mut self, directory: BorrowedFd<'_>, prefix: &[u8], depth: u32) -> Result<(), ImageError> {
        for name in names(directory).map_err(failed(prefix))? {
            if self.cancelled.load(Ordering::Relaxed) {
                return Err(ImageError::Cancelled);
            }
            let path = [prefix, name.to_bytes()].concat();
            if name.to_bytes().starts_with(WHITEOUT_PREFIX) {
                return Err(unstorable(&path, "in an image, a name that starts with `.wh.` marks a deleted file"));
            }
            if depth >= DEPTH || path.len() > LONGEST_PATH {
                return Err(unstorable(&path, format!("a path can have at most {} components and {LONGEST_PATH} bytes", DEPTH - 1)));
            }
            self.entry(directory, &name, &path, depth)?;
            self.entries += 1;
            let UnpackLimits { entries, unpacked_bytes, .. } = *self.limits;
            if self.entries > entries || self.archived_bytes > unpacked_bytes {
                return Err(unstorable(&path, format!("a layer can have at most {entries} files and {unpacked_bytes} bytes")));
            }
        }
        Ok(())
    }

    fn entry(&mut self, parent: BorrowedFd<'_>, name: &CStr, path: &[u8], depth: u32) -> Result<(), ImageError> {
        let stat = statat(parent, name, AtFlags::SYMLINK_NOFOLLOW).map_err(failed(path))?;
        let kind = FileType::from_raw_mode(stat.st_mode);
        match kind {
            FileType::Socket => return unlinkat(parent, name, AtFlags::empty()).map_err(failed(path)),
            FileType::CharacterDevice if stat.st_rdev == 0 => {
                let fits = WHITEOUT_PREFIX.len() + name.count_bytes() <= NAME_BYTES;
                return if fits { Ok(()) } else { Err(unstorable(path, "its name is too long to be marked as deleted")) };
            }
            FileType::Directory => {
                let directory = openat(parent, name, DIRECTORY, Mode::empty()).map_err(failed(path))?;
                let is_marker = |attribute: &[u8]| attribute == b"trusted.overlay.opaque" && is_opaque(directory.as_fd());
                self.retain_attributes(parent, name, path, |attribute| travels(attribute) || is_marker(attribute))?;
                self.children(directory.as_fd(), &[path, b"/"].concat(), depth + 1)?;
            }
            _ if !self.count_link(&stat, path) => return Ok(()),
            FileType::RegularFile => {
                let bytes = stat.st_size.unsigned_abs();
                self.archived_bytes = self.archived_bytes.saturating_add(bytes);
                self.size_bytes += if bytes < SPARSE_FILE_BYTES { bytes } else { bytes.min(stat.st_blocks.unsigned_abs() * 512) };
                self.retain_attributes(parent, name, path, travels)?;
            }
            _ => self.retain_attributes(parent, name, path, |_| false)?,
        }
        // Removing a socket changes the time of its directory.
        if kind == FileType::Directory {
            let time = Timespec { tv_sec: stat.st_mtime, tv_nsec: stat.st_mtime_nsec as _ };
            let times = Timestamps { last_access: time, last_modification: time };
            utimensat(parent, name, &times, AtFlags::SYMLINK_NOFOLLOW).map_err(failed(path))?;
        }
        Ok(())
    }

    /// Counts one name of a file, and returns whether it is the first.
    fn count_link(&mut self, stat: &Stat, path: &[u8]) -> bool {
        if stat.st_nlink <= 1 {
            return true;
        }
        let known = self.unseen_links.remove(&stat.st_ino);
        let is_first = known.is_none();
        let (first, unseen) = known.unwrap_or_else(|| (path.to_vec(), stat.st_nlink as usize));
        if unseen > 1 {
            self.unseen_links.insert(stat.st_ino, (first, unseen - 1));
        }
        is_first
    }

    fn retain_attributes(
        &mut self,
        parent: BorrowedFd<'_>,
        name: &CStr,
        path: &[u8],
        keep: impl Fn(&[u8]) -> bool,
    ) -> Result<(), ImageError> {
        // Links and devices cannot be opened, and the full path may exceed PATH_MAX.
        let file = [format!("/proc/self/fd/{}/", parent.as_raw_fd()).as_bytes(), name.to_bytes()].concat();
        let length = match llistxattr(&file[..], &mut self.attribute_names[..]) {
            Err(Errno::NOTSUP) => 0,
            other => other.map_err(failed(path))?,
        };
        for attribute in self.attribute_names[..length].split(|byte| *byte == 0).filter(|attribute| !attribute.is_empty()) {
            if matches!(attribute, b"trusted.overlay.redirect" | b"trusted.overlay.metacopy") {
                return Err(unstorable(path, "overlayfs has left its content in a lower layer"));
            }
            if !keep(attribute) && !belongs_to_host(attribute) {
                lremovexattr(&file[..], attribute).map_err(failed(path))?;
            }
        }
        Ok(())
    }
}

/// Whether an attribute survives packing and unpacking. Its name becomes a PAX key, which is UTF-8 and ends at the first `=`.
fn travels(attribute: &[u8]) -> bool {
    is_allowed_attribute(attribute) && str::from_utf8(attribute).is_ok_and(|name| !name.contains('='))
}

/// Whether the file system or a security module sets an attribute, on unpacked files too: `security.selinux`, `btrfs.compression`.
fn belongs_to_host(attribute: &[u8]) -> bool {
    !(is_allowed_attribute(attribute) || attribute.starts_with(b"user.") || attribute.starts_with(b"trusted."))
}

fn unstorable(path: &[u8], reason: impl Into<String>) -> ImageError {
    ImageError::Unstorable { path: String::from_utf8_lossy(path).into_owned(), reason: reason.into() }
}

fn failed(path: &[u8]) -> impl FnOnce(Errno) -> ImageError + '_ {
    move |error| ImageError::io("commit", format!("/{}", String::from_utf8_lossy(path).escape_debug()))(error.into())
}
