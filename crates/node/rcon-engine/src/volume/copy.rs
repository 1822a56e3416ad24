//! Copying a tree as it is: owners, modes, times, extended attributes, hard links and holes.
//!
//! By descriptors all the way and never through a link, so that whoever may write to the source cannot lead the copy elsewhere. Where the file
//! system shares extents (btrfs, XFS), files cost no room.

use std::{
    collections::HashMap,
    ffi::CString,
    fs::File,
    io::{self, Read, Seek, SeekFrom},
    os::{
        fd::{AsFd, BorrowedFd, OwnedFd},
        unix::ffi::OsStrExt,
    },
    path::{Path, PathBuf},
};

use rcon_image::{Omissions, copy_special_attributes, names};
use rustix::{
    fs::{
        AtFlags, FileType, Gid, Mode, OFlags, Stat, Timespec, Timestamps, Uid, XattrFlags, chownat, fchmod, fchown, fgetxattr, flistxattr,
        fsetxattr, fstat, ftruncate, futimens, ioctl_ficlone, linkat, mkdirat, mknodat, openat, readlinkat, statat, symlinkat, utimensat,
    },
    io::Errno,
};

use crate::{error::EngineError, limits::TREE_DEPTH};

pub(super) const DIRECTORY: OFlags = OFlags::RDONLY.union(OFlags::DIRECTORY).union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);

/// Copies all below one directory into an empty other one, which also gets the first one's owner, mode and times.
pub(crate) fn copy_content(from: BorrowedFd<'_>, to: &Path) -> Result<(), EngineError> {
    copy_tree(from, to, false).map(drop)
}

/// The same for the files of a volume. It keeps the attributes of overlayfs, because a volume may hold the layers of a nested engine.
/// Returns warnings about what it has not kept.
pub(crate) fn clone_content(from: BorrowedFd<'_>, to: &Path) -> Result<Vec<String>, EngineError> {
    copy_tree(from, to, true)
}

fn copy_tree(from: BorrowedFd<'_>, to: &Path, is_clone: bool) -> Result<Vec<String>, EngineError> {
    let root = File::open(to).map_err(EngineError::io("copy to", to))?;
    let mut copier =
        Copier { root: root.as_fd(), links: HashMap::new(), path: PathBuf::new(), omissions: is_clone.then(Omissions::default) };
    let copied = copier.directory(from, root.as_fd());
    copied.map_err(|error| EngineError::io("copy", &copier.path)(error.into()))?;
    Ok(copier.omissions.unwrap_or_default().warnings())
}

pub(super) struct Copier<'root> {
    pub(super) root: BorrowedFd<'root>,
    /// Files with several names, by device and inode, and where the copy of each is.
    pub(super) links: HashMap<(u64, u64), PathBuf>,
    /// Where it is, from the root; after a failure, what it was about.
    pub(super) path: PathBuf,
    /// Present in the clone of a volume, which copies all attributes and names what it cannot keep.
    pub(super) omissions: Option<Omissions>,
}

impl Copier<'_> {
    fn directory(&mut self, from: BorrowedFd<'_>, to: BorrowedFd<'_>) -> Result<(), Errno> {
        if self.path.components().count() > TREE_DEPTH {
            return Err(Errno::NAMETOOLONG);
        }
        for name in names(from)? {
            self.path.push(std::ffi::OsStr::from_bytes(name.as_bytes()));
            self.entry(from, to, &name)?;
            self.path.pop();
        }
        self.metadata(from, to, &fstat(from)?)
    }

    fn metadata(&mut self, from: BorrowedFd<'_>, to: BorrowedFd<'_>, stat: &Stat) -> Result<(), Errno> {
        let refused = copy_metadata(from, to, stat, self.omissions.is_some())?;
        if let Some(omissions) = &mut self.omissions {
            let path = [b"./", self.path.as_os_str().as_bytes()].concat();
            omissions.add_file_flags(from, &path);
            refused.iter().for_each(|attribute| omissions.add_attribute(attribute, &path));
        }
        Ok(())
    }

    /// For a link, a device, a FIFO or a socket, which cannot be opened.
    fn metadata_by_name(&mut self, from: BorrowedFd<'_>, to: BorrowedFd<'_>, name: &CString, stat: &Stat) -> Result<(), Errno> {
        set_owner_and_times(to, name, stat)?;
        if let Some(omissions) = &mut self.omissions {
            let refused = copy_special_attributes(from, to, name.as_bytes(), stat.st_mode & 0o7777)?;
            refused.iter().for_each(|attribute| omissions.add_attribute(attribute, self.path.as_os_str().as_bytes()));
        }
        Ok(())
    }

    /// Copies whatever has that name.
    pub(super) fn entry(&mut self, from: BorrowedFd<'_>, to: BorrowedFd<'_>, name: &CString) -> Result<(), Errno> {
        let stat = statat(from, name, AtFlags::SYMLINK_NOFOLLOW)?;
        let kind = FileType::from_raw_mode(stat.st_mode);
        if kind != FileType::Directory && stat.st_nlink > 1 {
            let file = (stat.st_dev, stat.st_ino);
            if let Some(copy) = self.links.get(&file) {
                return linkat(self.root, copy, to, name, AtFlags::empty());
            }
            self.links.insert(file, self.path.clone());
        }
        match kind {
            FileType::Directory => {
                mkdirat(to, name, Mode::RWXU)?;
                let (from, to) = (openat(from, name, DIRECTORY, Mode::empty())?, openat(to, name, DIRECTORY, Mode::empty())?);
                self.directory(from.as_fd(), to.as_fd())
            }
            FileType::RegularFile => {
                // Without NONBLOCK a FIFO that takes its place would hold us.
                let source = openat(from, name, OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty())?;
                let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW | OFlags::CLOEXEC;
                let target = openat(to, name, flags, Mode::RUSR | Mode::WUSR)?;
                copy_data(&source, &target, &stat)?;
                self.metadata(source.as_fd(), target.as_fd(), &stat)
            }
            FileType::Symlink => {
                symlinkat(readlinkat(from, name, Vec::new())?, to, name)?;
                self.metadata_by_name(from, to, name, &stat)
            }
            _ => {
                mknodat(to, name, kind, Mode::from_raw_mode(stat.st_mode & 0o7777), stat.st_rdev)?;
                self.metadata_by_name(from, to, name, &stat)
            }
        }
    }
}

/// The data without its holes, or the extents themselves.
fn copy_data(source: &OwnedFd, target: &OwnedFd, stat: &Stat) -> Result<(), Errno> {
    if ioctl_ficlone(target, source).is_err() {
        let (source, target) = (File::from(source.try_clone().map_err(errno)?), File::from(target.try_clone().map_err(errno)?));
        copy_extents(&source, &target).map_err(errno)?;
        ftruncate(&target, u64::try_from(stat.st_size).unwrap_or(0))?;
    }
    Ok(())
}

fn copy_extents(mut source: &File, mut target: &File) -> io::Result<()> {
    let mut at = 0;
    loop {
        let begin = match rustix::fs::seek(source, rustix::fs::SeekFrom::Data(at)) {
            Err(Errno::NXIO) => return Ok(()),
            other => other?,
        };
        let end = rustix::fs::seek(source, rustix::fs::SeekFrom::Hole(begin))?;
        source.seek(SeekFrom::Start(begin))?;
        target.seek(SeekFrom::Start(begin))?;
        io::copy(&mut source.take(end - begin), &mut target)?;
        at = end;
    }
}

fn errno(error: io::Error) -> Errno {
    Errno::from_io_error(&error).unwrap_or(Errno::IO)
}

pub(super) fn copy_attributes(from: BorrowedFd<'_>, to: BorrowedFd<'_>, stat: &Stat) -> Result<(), Errno> {
    copy_metadata(from, to, stat, false).map(drop)
}

/// In this order: a change of owner takes set-user-id and capabilities away (chown(2)), and any change sets a new time.
/// Returns the attributes that the target cannot store.
fn copy_metadata(from: BorrowedFd<'_>, to: BorrowedFd<'_>, stat: &Stat, is_clone: bool) -> Result<Vec<Vec<u8>>, Errno> {
    fchown(to, Some(Uid::from_raw(stat.st_uid)), Some(Gid::from_raw(stat.st_gid)))?;
    fchmod(to, Mode::from_raw_mode(stat.st_mode & 0o7777))?;
    let refused = copy_xattrs(from, to, is_clone)?;
    futimens(to, &times(stat)).map(|()| refused)
}

fn copy_xattrs(from: BorrowedFd<'_>, to: BorrowedFd<'_>, is_clone: bool) -> Result<Vec<Vec<u8>>, Errno> {
    let mut list = vec![0; 64 * 1024];
    let length = match flistxattr(from, &mut list[..]) {
        Err(Errno::NOTSUP) => return Ok(Vec::new()),
        other => other?,
    };
    let mut value = vec![0; if length == 0 { 0 } else { 64 * 1024 }];
    let mut refused = Vec::new();
    for name in list[..length].split(|byte| *byte == 0).filter(|name| !name.is_empty()) {
        // overlayfs' own say nothing outside of its layers.
        if !is_clone && (name.starts_with(b"trusted.overlay.") || name.starts_with(b"user.overlay.")) {
            continue;
        }
        let length = fgetxattr(from, name, &mut value[..])?;
        match fsetxattr(to, name, &value[..length], XattrFlags::empty()) {
            // The target's file system has not got this kind.
            Err(Errno::NOTSUP) => refused.push(name.to_vec()),
            other => other?,
        }
    }
    Ok(refused)
}

fn set_owner_and_times(directory: BorrowedFd<'_>, name: &CString, stat: &Stat) -> Result<(), Errno> {
    chownat(directory, name, Some(Uid::from_raw(stat.st_uid)), Some(Gid::from_raw(stat.st_gid)), AtFlags::SYMLINK_NOFOLLOW)?;
    utimensat(directory, name, &times(stat), AtFlags::SYMLINK_NOFOLLOW)
}

fn times(stat: &Stat) -> Timestamps {
    let time = |seconds, nanoseconds: u64| Timespec { tv_sec: seconds, tv_nsec: i64::try_from(nanoseconds).unwrap_or(0) };
    Timestamps { last_access: time(stat.st_atime, stat.st_atime_nsec), last_modification: time(stat.st_mtime, stat.st_mtime_nsec) }
}

#[cfg(test)]
mod tests {
    use std::{
        fs,
        os::unix::fs::{FileExt, MetadataExt, PermissionsExt, symlink},
    };

    use super::*;

    #[test]
    fn a_copy_has_owners_modes_times_attributes_links_and_holes() {
        if !nix::unistd::geteuid().is_root() {
            eprintln!("SKIPPED: giving files away needs root");
            return;
        }
        let dir = tempfile::tempdir().unwrap();
        let [from, to] = ["from", "to"].map(|name| dir.path().join(name));
        fs::create_dir_all(from.join("deep/er")).unwrap();
        fs::create_dir(&to).unwrap();
        fs::set_permissions(&from, fs::Permissions::from_mode(0o2750)).unwrap();
        fs::write(from.join("deep/file"), "text").unwrap();
        std::os::unix::fs::chown(from.join("deep/file"), Some(33), Some(34)).unwrap();
        fs::set_permissions(from.join("deep/file"), fs::Permissions::from_mode(0o4755)).unwrap();
        fs::hard_link(from.join("deep/file"), from.join("link")).unwrap();
        symlink("/etc/passwd", from.join("symlink")).unwrap();
        let sparse = File::create(from.join("sparse")).unwrap();
        sparse.write_all_at(b"end", 8 << 20).unwrap();
        fsetxattr(&sparse, "trusted.note", b"a note", XattrFlags::empty()).unwrap();
        nix::unistd::mkfifo(&from.join("fifo"), nix::sys::stat::Mode::S_IRWXU).unwrap();

        copy_content(File::open(&from).unwrap().as_fd(), &to).unwrap();

        let meta = |path: &str| fs::symlink_metadata(to.join(path)).unwrap();
        assert_eq!(fs::metadata(&to).unwrap().mode() & 0o7777, 0o2750);
        let file = meta("deep/file");
        assert_eq!((file.uid(), file.gid(), file.mode() & 0o7777), (33, 34, 0o4755));
        assert_eq!(file.modified().unwrap(), fs::metadata(from.join("deep/file")).unwrap().modified().unwrap());
        assert_eq!((file.ino(), file.nlink()), (meta("link").ino(), 2));
        assert_eq!(fs::read_link(to.join("symlink")).unwrap(), Path::new("/etc/passwd"));
        let copy = meta("sparse");
        assert_eq!(copy.len(), (8 << 20) + 3);
        assert!(copy.blocks() * 512 < 1 << 20, "{} blocks: the hole was filled", copy.blocks());
        let mut note = [0; 16];
        let length = fgetxattr(File::open(to.join("sparse")).unwrap(), "trusted.note", &mut note[..]).unwrap();
        assert_eq!(&note[..length], b"a note");
        assert!(to.join("deep/er").is_dir() && to.join("fifo").exists());
    }

    #[test]
    fn a_failure_names_what_it_was_about() {
        let dir = tempfile::tempdir().unwrap();
        let [from, to] = ["from", "to"].map(|name| dir.path().join(name));
        fs::create_dir_all(from.join("a/b")).unwrap();
        fs::create_dir_all(to.join("a")).unwrap();
        let error = copy_content(File::open(&from).unwrap().as_fd(), &to).unwrap_err();
        assert_eq!(error.to_string(), "could not copy `a`");
    }
}
