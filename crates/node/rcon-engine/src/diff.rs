//! Comparing the upper directory of an overlay with what lies below it.

use std::{
    collections::BTreeSet,
    ffi::CString,
    os::fd::{AsFd, BorrowedFd, OwnedFd},
};

use rcon_image::{is_opaque, names};
use rustix::{
    fs::{AtFlags, FileType, Mode, OFlags, Stat, openat, statat},
    io::Errno,
};

use crate::limits::TREE_DEPTH;

/// A difference.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct FileChange {
    /// Absolute path in the container.
    pub path: String,
    /// What happened there.
    pub kind: ChangeKind,
}

/// What happened to a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ChangeKind {
    /// It is another one, or something in it changed.
    Changed,
    /// It is new.
    Added,
    /// It is gone.
    Deleted,
}

/// What every start makes as places for its own mounts, where the image has them not: nobody's change. Docker has them in a layer of their own.
pub(crate) const SCAFFOLD: [&str; 13] = [
    crate::docker_layout::MARKER,
    "/dev",
    "/dev/console",
    "/dev/mqueue",
    "/dev/pts",
    "/dev/shm",
    "/etc/hostname",
    "/etc/hosts",
    "/etc/resolv.conf",
    "/proc",
    "/sbin/docker-init",
    "/sys",
    "/sys/fs/cgroup",
];

const DIRECTORY: OFlags = OFlags::RDONLY.union(OFlags::DIRECTORY).union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);

/// All differences, by path.
pub(crate) fn compare(upper: BorrowedFd<'_>, image: BorrowedFd<'_>) -> Result<Vec<FileChange>, Errno> {
    let mut changes = Vec::new();
    Level { upper, image: Some(image) }.compare("", &mut changes)?;
    changes.sort();
    Ok(changes)
}

/// A directory of the container, and the image's in the same place, if there is one.
struct Level<'open> {
    upper: BorrowedFd<'open>,
    image: Option<BorrowedFd<'open>>,
}

impl Level<'_> {
    fn compare(&self, path: &str, changes: &mut Vec<FileChange>) -> Result<(), Errno> {
        let own = BTreeSet::from_iter(names(self.upper)?);
        for name in &own {
            let stat = statat(self.upper, name, AtFlags::SYMLINK_NOFOLLOW)?;
            let before = self.image.and_then(|image| present(image, name));
            let path = format!("{path}/{}", name.to_string_lossy());
            let kind = match (FileType::from_raw_mode(stat.st_mode), before) {
                (FileType::CharacterDevice, before) if stat.st_rdev == 0 => before.map(|_| ChangeKind::Deleted),
                (FileType::Directory, before) => {
                    let so_far = changes.len();
                    self.below(name, &path, changes)?;
                    directory(&path, &stat, before.as_ref(), changes.len() > so_far)
                }
                (FileType::RegularFile, before) if stat.st_size == 0 && is_mount_point(&path, before.as_ref()) => None,
                (_, Some(_)) => Some(ChangeKind::Changed),
                (_, None) => Some(ChangeKind::Added),
            };
            changes.extend(kind.map(|kind| FileChange { path, kind }));
        }
        if let Some(image) = self.image.filter(|_| is_opaque(self.upper)) {
            for name in BTreeSet::from_iter(names(image)?).difference(&own) {
                changes.push(FileChange { path: format!("{path}/{}", name.to_string_lossy()), kind: ChangeKind::Deleted });
            }
        }
        Ok(())
    }

    fn below(&self, name: &CString, path: &str, changes: &mut Vec<FileChange>) -> Result<(), Errno> {
        if path.matches('/').count() > TREE_DEPTH {
            return Err(Errno::NAMETOOLONG);
        }
        let upper = openat(self.upper, name, DIRECTORY, Mode::empty())?;
        let image: Option<OwnedFd> = self.image.and_then(|image| openat(image, name, DIRECTORY, Mode::empty()).ok());
        Level { upper: upper.as_fd(), image: image.as_ref().map(AsFd::as_fd) }.compare(path, changes)
    }
}

/// A directory that was there counts as changed only with something in it, or with another owner or mode: overlayfs copies all directories
/// above a change.
fn directory(path: &str, stat: &Stat, before: Option<&Stat>, has_changes: bool) -> Option<ChangeKind> {
    match before {
        Some(before) if !has_changes && attributes(before) == attributes(stat) => None,
        Some(_) => Some(ChangeKind::Changed),
        None if !has_changes && SCAFFOLD.contains(&path) => None,
        None => Some(ChangeKind::Added),
    }
}

/// Whether a start creates a file at this path, given what the image has there.
fn is_mount_point(path: &str, before: Option<&Stat>) -> bool {
    SCAFFOLD.contains(&path) && before.is_none_or(|before| FileType::from_raw_mode(before.st_mode) == FileType::Symlink)
}

fn attributes(stat: &Stat) -> (u32, u32, u32) {
    (stat.st_mode, stat.st_uid, stat.st_gid)
}

/// What has a name in a directory of the image; a whiteout in its only layer is nothing.
fn present(image: BorrowedFd<'_>, name: &CString) -> Option<Stat> {
    let stat = statat(image, name, AtFlags::SYMLINK_NOFOLLOW).ok()?;
    let is_whiteout = FileType::from_raw_mode(stat.st_mode) == FileType::CharacterDevice && stat.st_rdev == 0;
    (!is_whiteout).then_some(stat)
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};

    use rustix::fs::{XattrFlags, fsetxattr, mknodat};

    use super::*;

    #[test]
    fn additions_changes_and_deletions_are_told_apart() {
        let dir = tempfile::tempdir().unwrap();
        let [upper, image] = ["upper", "image"].map(|name| dir.path().join(name));
        for path in ["etc/ssl", "opaque/gone", "same", "usr"] {
            fs::create_dir_all(image.join(path)).unwrap();
        }
        for path in ["etc/passwd", "etc/motd", "usr/file"] {
            fs::write(image.join(path), "").unwrap();
        }
        for path in ["etc", "opaque/new", "same", "new/deep", "proc"] {
            fs::create_dir_all(upper.join(path)).unwrap();
        }
        fs::write(upper.join("etc/passwd"), "changed").unwrap();
        fs::write(upper.join("etc/hosts"), "").unwrap();
        let open = |path| File::open(path).unwrap();
        let hidden = mknodat(open(upper.join("etc")), "motd", FileType::CharacterDevice, Mode::empty(), 0);
        if hidden.is_err() || fsetxattr(open(upper.join("opaque")), "trusted.overlay.opaque", b"y", XattrFlags::empty()).is_err() {
            eprintln!("SKIPPED: an overlay's marks need root");
            return;
        }
        let changes = compare(open(upper).as_fd(), open(image).as_fd()).unwrap();
        let lines: Vec<_> = changes.iter().map(|change| format!("{:?} {}", change.kind, change.path)).collect();
        assert_eq!(
            lines,
            [
                "Changed /etc",
                "Deleted /etc/motd",
                "Changed /etc/passwd",
                "Added /new",
                "Added /new/deep",
                "Changed /opaque",
                "Deleted /opaque/gone",
                "Added /opaque/new",
            ]
        );
    }
    #[test]
    fn a_tree_that_is_deeper_than_any_real_one_ends_the_comparison_and_nothing_else() {
        let dir = tempfile::tempdir().unwrap();
        let [upper, image] = ["upper", "image"].map(|name| dir.path().join(name));
        fs::create_dir(&image).unwrap();
        fs::create_dir_all(upper.join("d/".repeat(TREE_DEPTH + 10))).unwrap();
        let open = |path| File::open(path).unwrap();
        assert_eq!(compare(open(upper).as_fd(), open(image).as_fd()), Err(Errno::NAMETOOLONG));
    }
}
