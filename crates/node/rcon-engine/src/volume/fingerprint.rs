//! Detects changes that processes of the host make to a volume between a copy of it and the removal of its files. All functions block.
//!
//! A fingerprint is a hash of the metadata of all entries. It includes their change times, which every write, rename, `chmod` and `setxattr`
//! updates, and which no process can set. It is valid only within one run of the daemon.

use std::{
    ffi::{CStr, OsStr},
    fs::File,
    hash::{DefaultHasher, Hash, Hasher},
    io,
    os::{
        fd::{AsFd, BorrowedFd},
        unix::ffi::OsStrExt,
    },
    path::{Path, PathBuf},
    thread::sleep,
    time::{Duration, UNIX_EPOCH},
};

use rcon_types::VolumeName;
use rustix::{
    fs::{AtFlags, FileType, Mode, OFlags, Stat, fstat, openat, statat},
    io::Errno,
};

use super::{
    copy::{DIRECTORY, names},
    open_writers::has_writer,
};
use crate::{error::EngineError, limits::TREE_DEPTH};

/// Two changes within one tick of the kernel, at most 10 ms, may get the same time.
const TICK: Duration = Duration::from_millis(20);
/// The same on a file system that stores whole seconds.
const COARSE_TICK: Duration = Duration::from_secs(2);
/// How many ticks a walk waits for writers in all. The kernel may close the files of a stopped container late, as with `io_uring`.
const WRITER_TICKS: u32 = 50;

/// The fingerprint of a volume's files in `data`. Any change after this has returned gives another one.
///
/// It fails if a file is open for writing, since a write through a mapping changes no time, and one after the removal gets no error.
#[expect(clippy::disallowed_methods, reason = "it waits for the clock itself")]
pub(crate) fn take(name: &VolumeName, data: &Path) -> Result<u64, EngineError> {
    let walk = Walk::of(name, data)?;
    let tick = if walk.latest.0.subsec_nanos() == 0 { COARSE_TICK } else { TICK };
    sleep(walk.latest.0.saturating_add(tick).saturating_sub(UNIX_EPOCH.elapsed().unwrap_or_default()).min(tick));
    Ok(walk.sum)
}

/// Fails if the files in `data` no longer have this fingerprint, or one is open for writing.
pub(crate) fn check(name: &VolumeName, data: &Path, fingerprint: u64) -> Result<(), EngineError> {
    let walk = Walk::of(name, data)?;
    if walk.sum == fingerprint {
        return Ok(());
    }
    Err(EngineError::VolumeChanged { volume: name.to_string(), latest: shown(&walk.latest.1) })
}

/// Follows no link, and enters mounts as a copy does.
#[derive(Default)]
struct Walk {
    /// Of the hashes of the entries, so that their order does not matter.
    sum: u64,
    /// The entry that changed last, with the time.
    latest: (Duration, PathBuf),
    /// The current entry, relative to the root. After a failure, the one that caused it.
    path: PathBuf,
    waited_ticks: u32,
}

enum WalkError {
    OpenForWriting,
    Io(Errno),
}

impl From<Errno> for WalkError {
    fn from(error: Errno) -> Self {
        Self::Io(error)
    }
}

impl Walk {
    fn of(name: &VolumeName, data: &Path) -> Result<Self, EngineError> {
        let mut walk = Self::default();
        let root = match File::open(data) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(walk),
            other => other.map_err(EngineError::io("open", data))?,
        };
        match walk.directory(root.as_fd()) {
            Ok(()) => Ok(walk),
            Err(WalkError::OpenForWriting) => Err(EngineError::VolumeOpenForWriting { volume: name.to_string(), file: shown(&walk.path) }),
            Err(WalkError::Io(error)) => Err(EngineError::io("read", data.join(shown(&walk.path)))(error.into())),
        }
    }

    fn directory(&mut self, directory: BorrowedFd<'_>) -> Result<(), WalkError> {
        if self.path.components().count() > TREE_DEPTH {
            return Err(Errno::NAMETOOLONG.into());
        }
        for name in names(directory)? {
            self.path.push(OsStr::from_bytes(name.as_bytes()));
            match self.entry(directory, &name) {
                // It was removed meanwhile, which has changed its directory.
                Err(WalkError::Io(Errno::NOENT)) => {}
                other => other?,
            }
            self.path.pop();
        }
        self.add(&fstat(directory)?);
        Ok(())
    }

    fn entry(&mut self, parent: BorrowedFd<'_>, name: &CStr) -> Result<(), WalkError> {
        let stat = statat(parent, name, AtFlags::SYMLINK_NOFOLLOW)?;
        match FileType::from_raw_mode(stat.st_mode) {
            FileType::Directory => return self.directory(openat(parent, name, DIRECTORY, Mode::empty())?.as_fd()),
            FileType::RegularFile => {
                let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
                let file = openat(parent, name, flags, Mode::empty())?;
                self.wait_for_writers(file.as_fd())?;
                // Only now does it show the changes of a writer that has just closed the file.
                self.add(&fstat(&file)?);
            }
            _ => self.add(&stat),
        }
        Ok(())
    }

    #[expect(clippy::disallowed_methods, reason = "no event says that the last writer has closed a file")]
    fn wait_for_writers(&mut self, file: BorrowedFd<'_>) -> Result<(), WalkError> {
        while has_writer(file) {
            if self.waited_ticks == WRITER_TICKS {
                return Err(WalkError::OpenForWriting);
            }
            self.waited_ticks += 1;
            sleep(TICK);
        }
        Ok(())
    }

    fn add(&mut self, stat: &Stat) {
        let changed = Duration::new(u64::try_from(stat.st_ctime).unwrap_or(0), u32::try_from(stat.st_ctime_nsec).unwrap_or(0));
        let mut hasher = DefaultHasher::new();
        (&self.path, stat.st_ino, stat.st_size, stat.st_mtime, stat.st_mtime_nsec, changed).hash(&mut hasher);
        self.sum = self.sum.wrapping_add(hasher.finish());
        if changed > self.latest.0 {
            self.latest = (changed, self.path.clone());
        }
    }
}

/// A path for a message, without control characters.
fn shown(path: &Path) -> String {
    if path.as_os_str().is_empty() { ".".to_owned() } else { path.to_string_lossy().escape_debug().to_string() }
}

#[cfg(test)]
mod tests {
    use std::{fs, process::Command};

    use super::*;
    use crate::volume::tests::volume;

    fn run(directory: &Path, script: &str) {
        assert!(Command::new("sh").args(["-ec", script]).current_dir(directory).status().unwrap().success(), "{script}");
    }

    /// A directory whose subdirectory `data` has files of each kind, and their fingerprint.
    fn tree() -> (tempfile::TempDir, u64) {
        let dir = tempfile::tempdir().unwrap();
        run(dir.path(), "echo old >outside; mkdir -p data/sub; cd data; echo old >sub/rows; ln -s ../outside link; mkfifo pipe");
        let fingerprint = take(&volume("data").name, &dir.path().join("data")).unwrap();
        (dir, fingerprint)
    }

    #[test]
    fn every_change_is_detected_and_the_entry_is_named() {
        for (change, latest) in [
            ("touch -r sub/rows ../times; echo new >sub/rows; touch -r ../times sub/rows", "`sub/rows`"),
            ("chmod 600 sub/rows", "`sub/rows`"),
            ("chmod 700 .", "`.`"),
            ("rm sub/rows", "`sub`"),
            ("mv sub/rows sub/other", "`sub"),
            ("ln -sfn elsewhere link", "the latest change"),
            ("touch \"$(printf 'a\\033b')\"", "`a\\u{1b}b`"),
            ("rm -r ../data", "`.`"),
        ] {
            let (dir, fingerprint) = tree();
            let data = dir.path().join("data");
            run(&data, change);
            let error = check(&volume("data").name, &data, fingerprint).expect_err(change).to_string();
            assert!(error.contains(latest), "{change}: {error}");
        }
    }

    #[test]
    fn reads_changes_behind_links_and_a_renamed_parent_are_no_changes() {
        let (dir, fingerprint) = tree();
        run(dir.path(), "cat data/sub/rows >outside; ls -lR data >>outside");
        let renamed = tempfile::tempdir().unwrap();
        fs::rename(dir.path(), renamed.path()).unwrap();
        let _reader = File::open(renamed.path().join("data/sub/rows")).unwrap();
        check(&volume("data").name, &renamed.path().join("data"), fingerprint).unwrap();
    }

    #[test]
    fn a_file_that_is_open_for_writing_is_refused() {
        let (dir, fingerprint) = tree();
        let (name, data) = (volume("data").name, dir.path().join("data"));
        let writer = File::options().write(true).open(data.join("sub/rows")).unwrap();
        for error in [take(&name, &data).unwrap_err(), check(&name, &data, fingerprint).unwrap_err()] {
            assert!(error.to_string().contains("has `sub/rows` open for writing"), "{error}");
        }
        drop(writer);
        check(&name, &data, fingerprint).unwrap();
    }
}
