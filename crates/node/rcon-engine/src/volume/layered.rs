//! Trees on top of each other without overlayfs: laying a layer over what is there, and finding what a container has changed.

use std::{
    collections::HashMap,
    ffi::{CString, OsStr},
    fs::{self, File},
    os::{
        fd::{AsFd, BorrowedFd},
        unix::ffi::OsStrExt,
    },
    path::{Path, PathBuf},
};

use rcon_image::{is_opaque, names};
use rustix::{
    fs::{AtFlags, FileType, Mode, Stat, XattrFlags, fsetxattr, fstat, mkdirat, mknodat, openat, statat, unlinkat},
    io::Errno,
};

use super::copy::{Copier, DIRECTORY, copy_attributes, copy_content};
use crate::{error::EngineError, limits::TREE_DEPTH};

/// How overlayfs marks a directory that hides its namesakes below (Documentation/filesystems/overlayfs.rst).
const OPAQUE: &str = "trusted.overlay.opaque";

/// Lays a layer, as overlayfs has it, over a tree.
pub(crate) fn copy_layer(layer: BorrowedFd<'_>, to: &Path) -> Result<(), EngineError> {
    on_tree(to, |copier, root| lay(copier, to, layer, root))
}

/// Copies what a container has changed of its image, as the upper directory of an overlay would have it.
pub(crate) fn copy_changes(root: BorrowedFd<'_>, image: BorrowedFd<'_>, to: &Path) -> Result<(), EngineError> {
    on_tree(to, |copier, upper| changes(copier, Pair { now: root, before: Some(image) }, upper).map(drop))
}

/// Copies the upper directory of an overlay into an empty directory, with its whiteouts and opaque directories.
pub(crate) fn copy_upper(upper: BorrowedFd<'_>, to: &Path) -> Result<(), EngineError> {
    // This also bounds the depth.
    copy_content(upper, to)?;
    on_tree(to, |_, copy| copy_opaque_marks(upper, copy))
}

fn copy_opaque_marks(from: BorrowedFd<'_>, to: BorrowedFd<'_>) -> Result<(), Errno> {
    if is_opaque(from) {
        // Nothing shows through further down either.
        return fsetxattr(to, OPAQUE, b"y", XattrFlags::empty());
    }
    for name in names(from)? {
        if is_directory(&statat(from, &name, AtFlags::SYMLINK_NOFOLLOW)?) {
            let open = |parent: BorrowedFd<'_>| openat(parent, &name, DIRECTORY, Mode::empty());
            copy_opaque_marks(open(from)?.as_fd(), open(to)?.as_fd())?;
        }
    }
    Ok(())
}

/// Room that a container's changes take, bytes.
pub(crate) fn changed_bytes(root: BorrowedFd<'_>, image: Option<BorrowedFd<'_>>) -> Result<u64, Errno> {
    changed_bytes_at(0, root, image)
}

fn changed_bytes_at(depth: usize, root: BorrowedFd<'_>, image: Option<BorrowedFd<'_>>) -> Result<u64, Errno> {
    /// `st_blocks` counts in this unit (stat(2)).
    const BLOCK: u64 = 512;
    if depth > TREE_DEPTH {
        return Err(Errno::NAMETOOLONG);
    }
    let mut bytes = 0;
    for name in names(root)? {
        let now = statat(root, &name, AtFlags::SYMLINK_NOFOLLOW)?;
        let before = image.and_then(|image| statat(image, &name, AtFlags::SYMLINK_NOFOLLOW).ok());
        if is_directory(&now) {
            let below = openat(root, &name, DIRECTORY, Mode::empty())?;
            let image = image.and_then(|image| openat(image, &name, DIRECTORY, Mode::empty()).ok());
            bytes += changed_bytes_at(depth + 1, below.as_fd(), image.as_ref().map(AsFd::as_fd))?;
        } else if !before.is_some_and(|before| is_untouched(&before, &now)) {
            bytes += u64::try_from(now.st_blocks).unwrap_or(0) * BLOCK;
        }
    }
    Ok(bytes)
}

fn on_tree(to: &Path, work: impl FnOnce(&mut Copier<'_>, BorrowedFd<'_>) -> Result<(), Errno>) -> Result<(), EngineError> {
    let root = File::open(to).map_err(EngineError::io("copy to", to))?;
    let mut copier = Copier { root: root.as_fd(), links: HashMap::new(), path: PathBuf::new(), omissions: None };
    work(&mut copier, root.as_fd()).map_err(|error| EngineError::io("copy", &copier.path)(error.into()))
}

fn is_directory(stat: &Stat) -> bool {
    FileType::from_raw_mode(stat.st_mode) == FileType::Directory
}

fn lay(copier: &mut Copier<'_>, base: &Path, layer: BorrowedFd<'_>, to: BorrowedFd<'_>) -> Result<(), Errno> {
    for name in names(layer)? {
        copier.path.push(OsStr::from_bytes(name.as_bytes()));
        let stat = statat(layer, &name, AtFlags::SYMLINK_NOFOLLOW)?;
        let is_whiteout = FileType::from_raw_mode(stat.st_mode) == FileType::CharacterDevice && stat.st_rdev == 0;
        let there = match statat(to, &name, AtFlags::SYMLINK_NOFOLLOW) {
            Err(Errno::NOENT) => None,
            other => Some(other?),
        };
        let below = if is_directory(&stat) { Some(openat(layer, &name, DIRECTORY, Mode::empty())?) } else { None };
        let joins = there.as_ref().is_some_and(is_directory) && below.as_ref().is_some_and(|below| !is_opaque(below.as_fd()));
        if let Some(there) = there.filter(|_| !joins) {
            // Nobody else is in this tree yet.
            let path = base.join(&copier.path);
            let removed = if is_directory(&there) { fs::remove_dir_all(path) } else { fs::remove_file(path) };
            removed.map_err(|error| Errno::from_io_error(&error).unwrap_or(Errno::IO))?;
        }
        match below {
            Some(below) => {
                if !joins {
                    mkdirat(to, &name, Mode::RWXU)?;
                }
                let into = openat(to, &name, DIRECTORY, Mode::empty())?;
                lay(copier, base, below.as_fd(), into.as_fd())?;
            }
            None if is_whiteout => {}
            None => copier.entry(layer, to, &name)?,
        }
        copier.path.pop();
    }
    copy_attributes(layer, to, &fstat(layer)?)
}

/// A directory of a container, and its image's in the same place, if there is one.
#[derive(Clone, Copy)]
struct Pair<'open> {
    now: BorrowedFd<'open>,
    before: Option<BorrowedFd<'open>>,
}

/// True when anything differs.
fn changes(copier: &mut Copier<'_>, pair: Pair<'_>, upper: BorrowedFd<'_>) -> Result<bool, Errno> {
    let Pair { now, before } = pair;
    let mut any = false;
    let own = names(now)?;
    for name in &own {
        copier.path.push(OsStr::from_bytes(name.as_bytes()));
        let stat = statat(now, name, AtFlags::SYMLINK_NOFOLLOW)?;
        let was = before.and_then(|before| statat(before, name, AtFlags::SYMLINK_NOFOLLOW).ok());
        any |= match was {
            Some(was) if is_directory(&was) && is_directory(&stat) => directory(copier, pair, upper, (name, &was, &stat))?,
            Some(was) if is_untouched(&was, &stat) => false,
            _ => {
                copier.entry(now, upper, name)?;
                true
            }
        };
        copier.path.pop();
    }
    for gone in before.map(names).transpose()?.unwrap_or_default().iter().filter(|name| !own.contains(name)) {
        mknodat(upper, gone, FileType::CharacterDevice, Mode::empty(), 0)?;
        any = true;
    }
    Ok(any)
}

/// A directory that was there is only kept for what is in it, or for another owner or mode.
fn directory(
    copier: &mut Copier<'_>,
    pair: Pair<'_>,
    upper: BorrowedFd<'_>,
    (name, was, is): (&CString, &Stat, &Stat),
) -> Result<bool, Errno> {
    let open = |parent: BorrowedFd<'_>| openat(parent, name, DIRECTORY, Mode::empty());
    let (now, before) = (open(pair.now)?, pair.before.map(open).transpose()?);
    mkdirat(upper, name, Mode::RWXU)?;
    let into = open(upper)?;
    let below = Pair { now: now.as_fd(), before: before.as_ref().map(AsFd::as_fd) };
    let attributes = |stat: &Stat| (stat.st_mode, stat.st_uid, stat.st_gid);
    if !changes(copier, below, into.as_fd())? && attributes(was) == attributes(is) {
        unlinkat(upper, name, AtFlags::REMOVEDIR)?;
        return Ok(false);
    }
    copy_attributes(now.as_fd(), into.as_fd(), is)?;
    Ok(true)
}

/// Snapshots keep a file's number and the time of its last change. The rest is for file systems whose times are coarse.
fn is_untouched(was: &Stat, is: &Stat) -> bool {
    let identity = |stat: &Stat| (stat.st_ino, stat.st_ctime, stat.st_ctime_nsec, stat.st_mode, stat.st_size, stat.st_mtime);
    identity(was) == identity(is)
}

#[cfg(test)]
mod tests {
    use rustix::fs::{XattrFlags, fsetxattr};

    use super::*;

    #[test]
    fn a_layer_over_another_hides_and_replaces_as_overlayfs_has_it() {
        if !nix::unistd::geteuid().is_root() {
            eprintln!("SKIPPED: a layer's marks need root");
            return;
        }
        let dir = tempfile::tempdir().unwrap();
        let [below, above, tree] = ["below", "above", "tree"].map(|name| dir.path().join(name));
        for path in ["gone/deep", "opaque/hidden", "joined", "file-now"] {
            fs::create_dir_all(below.join(path)).unwrap();
        }
        fs::write(below.join("joined/stays"), "below").unwrap();
        fs::write(below.join("joined/other"), "below").unwrap();
        for path in ["opaque", "joined", "new"] {
            fs::create_dir_all(above.join(path)).unwrap();
        }
        for path in ["joined/other", "opaque/shown", "file-now"] {
            fs::write(above.join(path), "above").unwrap();
        }
        let open = |path: &Path| File::open(path).unwrap();
        for (directory, name) in [(above.clone(), "gone"), (above.join("new"), "nothing-there")] {
            mknodat(open(&directory), name, FileType::CharacterDevice, Mode::empty(), 0).unwrap();
        }
        fsetxattr(open(&above.join("opaque")), OPAQUE, b"y", XattrFlags::empty()).unwrap();
        fs::create_dir(&tree).unwrap();
        for layer in [&below, &above] {
            copy_layer(open(layer).as_fd(), &tree).unwrap();
        }
        let names = |path: &str| {
            let mut names: Vec<_> = fs::read_dir(tree.join(path)).unwrap().map(|entry| entry.unwrap().file_name()).collect();
            names.sort();
            names
        };
        assert_eq!(names(""), ["file-now", "joined", "new", "opaque"]);
        assert_eq!((names("opaque"), names("new").len()), (vec!["shown".into()], 0));
        let text = |path: &str| fs::read_to_string(tree.join(path)).unwrap();
        assert_eq!([text("joined/stays"), text("joined/other"), text("file-now")], ["below", "above", "above"]);
    }
}
