//! Tells whether anything in a tree has changed between two moments, without reading its files. All functions block.
//!
//! A stamp is a hash of the metadata of all entries. It includes their change times, which every write, rename, `chmod` and `setxattr`
//! updates, and which no process can set. Times are only compared for equality, so the clock may step. A write to a mapped page that is
//! already dirty changes no time.

use std::{
    ffi::{CStr, OsStr},
    fs::File,
    hash::{DefaultHasher, Hash, Hasher},
    os::{
        fd::{AsFd, BorrowedFd},
        unix::ffi::OsStrExt,
    },
    path::{Path, PathBuf},
    time::{Duration, UNIX_EPOCH},
};

use rcon_image::names;
use rustix::{
    fs::{AtFlags, FileType, Mode, Stat, openat, statat},
    io::Errno,
};

use super::copy::DIRECTORY;
use crate::{error::EngineError, limits::TREE_DEPTH};

/// Two changes within one tick of the kernel, at most 10 ms, may get the same time.
const TICK: Duration = Duration::from_millis(20);
/// The same on a file system that stores whole seconds.
const COARSE_TICK: Duration = Duration::from_secs(2);

/// The metadata of a tree at one moment.
#[derive(Debug, Default, Clone)]
pub(crate) struct Stamp {
    /// Of the hashes of the entries, so that their order does not matter. Another build of the daemon may compute another one.
    pub(crate) sum: u64,
    /// The entry that changed last, with the time.
    latest: (Duration, PathBuf),
}

/// A file, a directory or anything else in a tree.
pub(super) struct Entry<'walk> {
    pub(super) parent: BorrowedFd<'walk>,
    pub(super) name: &'walk CStr,
    /// Relative to the root, for which it is empty.
    pub(super) path: &'walk Path,
    pub(super) stat: &'walk Stat,
}

impl Stamp {
    /// The stamp of a directory. Any change after this has returned gives another one.
    pub(crate) fn take(root: &Path) -> Result<Self, EngineError> {
        Self::read(root).inspect(Self::settle)
    }

    /// The entry that changed last, for a message; none if the directory still has this stamp.
    pub(crate) fn change(&self, root: &Path) -> Result<Option<String>, EngineError> {
        let now = Self::read(root)?;
        Ok((now.sum != self.sum).then(|| shown(&now.latest.1)))
    }

    fn read(root: &Path) -> Result<Self, EngineError> {
        let mut stamp = Self::default();
        walk(root, &mut |entry| {
            stamp.add(entry);
            Ok(())
        })?;
        Ok(stamp)
    }

    pub(super) fn add(&mut self, &Entry { path, stat, .. }: &Entry<'_>) {
        let changed = Duration::new(u64::try_from(stat.st_ctime).unwrap_or(0), u32::try_from(stat.st_ctime_nsec).unwrap_or(0));
        let mut hasher = DefaultHasher::new();
        (path, stat.st_ino, stat.st_size, stat.st_mtime, stat.st_mtime_nsec, changed).hash(&mut hasher);
        self.sum = self.sum.wrapping_add(hasher.finish());
        if changed > self.latest.0 {
            self.latest = (changed, path.to_owned());
        }
    }

    /// Waits until a change can no longer get the time of the latest one.
    #[expect(clippy::disallowed_methods, reason = "it waits for the clock itself")]
    pub(super) fn settle(&self) {
        let tick = if self.latest.0.subsec_nanos() == 0 { COARSE_TICK } else { TICK };
        std::thread::sleep(self.latest.0.saturating_add(tick).saturating_sub(UNIX_EPOCH.elapsed().unwrap_or_default()).min(tick));
    }
}

type Visit<'visit> = dyn FnMut(&Entry<'_>) -> Result<(), Errno> + 'visit;

/// Visits a directory and everything below it. Follows no link below it, and enters mounts as a copy does.
pub(super) fn walk(root: &Path, visit: &mut Visit<'_>) -> Result<(), EngineError> {
    let (directory, mut path) = (File::open(root).map_err(EngineError::io("open", root))?, PathBuf::new());
    let walked = descend(directory.as_fd(), c".", &mut path, visit);
    walked.map_err(|error| EngineError::io("read", root.join(shown(&path)))(error.into()))
}

/// After a failure, `path` is the entry that caused it.
fn descend(parent: BorrowedFd<'_>, name: &CStr, path: &mut PathBuf, visit: &mut Visit<'_>) -> Result<(), Errno> {
    let stat = statat(parent, name, AtFlags::SYMLINK_NOFOLLOW)?;
    visit(&Entry { parent, name, path, stat: &stat })?;
    if FileType::from_raw_mode(stat.st_mode) != FileType::Directory {
        return Ok(());
    }
    if path.components().count() > TREE_DEPTH {
        return Err(Errno::NAMETOOLONG);
    }
    let directory = openat(parent, name, DIRECTORY, Mode::empty())?;
    for name in names(directory.as_fd())? {
        path.push(OsStr::from_bytes(name.as_bytes()));
        match descend(directory.as_fd(), &name, path, visit) {
            // It was removed meanwhile, which has changed its directory.
            Err(Errno::NOENT) => {}
            other => other?,
        }
        path.pop();
    }
    Ok(())
}

/// A path for a message, without control characters.
fn shown(path: &Path) -> String {
    if path.as_os_str().is_empty() { ".".to_owned() } else { path.to_string_lossy().escape_debug().to_string() }
}

#[cfg(test)]
pub(super) mod tests {
    use std::process::Command;

    use super::*;

    pub(in crate::volume) fn run(directory: &Path, script: &str) {
        assert!(Command::new("sh").args(["-ec", script]).current_dir(directory).status().unwrap().success(), "{script}");
    }

    #[test]
    fn every_change_is_detected_and_the_entry_is_named() {
        for (change, latest) in [
            ("touch -r sub/rows ../times; echo new >sub/rows; touch -r ../times sub/rows", Some("sub/rows")),
            ("chmod 600 sub/rows", Some("sub/rows")),
            ("chmod 700 .", Some(".")),
            ("rm sub/rows", Some("sub")),
            ("cat sub/rows >../outside; ls -lR >>../outside", None),
        ] {
            let dir = tempfile::tempdir().unwrap();
            run(dir.path(), "echo old >outside; mkdir -p data/sub; cd data; echo old >sub/rows; ln -s ../outside link; mkfifo pipe");
            let data = dir.path().join("data");
            let stamp = Stamp::take(&data).unwrap();
            run(&data, change);
            assert_eq!(stamp.change(&data).unwrap().as_deref(), latest, "{change}");
        }
    }
}
