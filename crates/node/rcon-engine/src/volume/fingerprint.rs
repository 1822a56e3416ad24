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
    time::{Duration, Instant, UNIX_EPOCH},
};

use rcon_image::names;
use rcon_types::VolumeName;
use rustix::{
    fs::{AtFlags, FileType, Mode, OFlags, Stat, fstat, openat, stat, statat},
    io::Errno,
};

use super::{
    copy::DIRECTORY,
    open_writers::has_writer,
    references::{Reference, References},
};
use crate::{error::EngineError, limits::TREE_DEPTH};

/// Two changes within one tick of the kernel, at most 10 ms, may get the same time.
const TICK: Duration = Duration::from_millis(20);
/// The same on a file system that stores whole seconds.
const COARSE_TICK: Duration = Duration::from_secs(2);
/// How long a walk waits for processes to let go of the files. The kernel may close those of a stopped container late, as with `io_uring`.
const PATIENCE: Duration = Duration::from_secs(1);

/// Whether other processes may have [`References`] to the files. Through those they could write after a last check.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    Shared,
    /// A reference causes [`EngineError::VolumeBusy`], but only if there is no other error.
    Exclusive,
}

/// The fingerprint of a volume's files in `data`. Any change after this has returned gives another one.
///
/// It fails if a file is open for writing, since a write through a mapping changes no time, and one after the removal gets no error.
#[expect(clippy::disallowed_methods, reason = "it waits for the clock itself")]
pub(crate) fn take(name: &VolumeName, data: &Path, access: Access) -> Result<u64, EngineError> {
    let walk = Walk::of(name, data, access)?;
    let tick = if walk.latest.0.subsec_nanos() == 0 { COARSE_TICK } else { TICK };
    sleep(walk.latest.0.saturating_add(tick).saturating_sub(UNIX_EPOCH.elapsed().unwrap_or_default()).min(tick));
    walk.refuse_referenced(name).map(|()| walk.sum)
}

/// Fails if the files in `data` no longer have this fingerprint, or if [`take`] would fail.
pub(crate) fn check(name: &VolumeName, data: &Path, fingerprint: u64, access: Access) -> Result<(), EngineError> {
    let walk = Walk::of(name, data, access)?;
    if walk.sum == fingerprint {
        return walk.refuse_referenced(name);
    }
    Err(EngineError::VolumeChanged { volume: name.to_string(), latest: shown(&walk.latest.1) })
}

/// Fails if a file in `data` is open for writing.
pub(crate) fn refuse_writers(name: &VolumeName, data: &Path) -> Result<(), EngineError> {
    Walk::of(name, data, Access::Shared).map(drop)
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
    /// From before the walk, which therefore sees the writes of a process that has left.
    references: References,
    /// The first entry that has one of them.
    referenced: Option<(PathBuf, Reference)>,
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
    #[expect(clippy::disallowed_methods, reason = "no event says that a process has closed a file or left a directory")]
    fn of(name: &VolumeName, data: &Path, access: Access) -> Result<Self, EngineError> {
        let mut busy_since = None;
        loop {
            let outcome = Self::once(name, data, if access == Access::Exclusive { References::scan(data) } else { References::default() });
            let is_busy = matches!(outcome, Ok(Self { referenced: Some(_), .. }) | Err(EngineError::VolumeOpenForWriting { .. }));
            if !is_busy || busy_since.get_or_insert_with(Instant::now).elapsed() >= PATIENCE {
                return outcome;
            }
            sleep(TICK);
        }
    }

    fn once(name: &VolumeName, data: &Path, references: References) -> Result<Self, EngineError> {
        let mut walk = Self { references, ..Self::default() };
        let root = match File::open(data) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(walk),
            other => other.map_err(EngineError::io("open", data))?,
        };
        // The volume's directory leads to the files too.
        let above = data.parent().and_then(|parent| walk.references.to(&stat(parent).ok()?));
        walk.referenced = above.map(|reference| (PathBuf::from(".."), reference.clone()));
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
                if has_writer(file.as_fd()) {
                    return Err(WalkError::OpenForWriting);
                }
                // Only now does it show the changes of a writer that has just closed the file.
                self.add(&fstat(&file)?);
            }
            _ => self.add(&stat),
        }
        Ok(())
    }

    fn refuse_referenced(&self, name: &VolumeName) -> Result<(), EngineError> {
        self.referenced.as_ref().map_or(Ok(()), |(path, reference)| {
            Err(EngineError::VolumeBusy { volume: name.to_string(), path: shown(path), reference: reference.to_string() })
        })
    }

    fn add(&mut self, stat: &Stat) {
        let changed = Duration::new(u64::try_from(stat.st_ctime).unwrap_or(0), u32::try_from(stat.st_ctime_nsec).unwrap_or(0));
        let mut hasher = DefaultHasher::new();
        (&self.path, stat.st_ino, stat.st_size, stat.st_mtime, stat.st_mtime_nsec, changed).hash(&mut hasher);
        self.sum = self.sum.wrapping_add(hasher.finish());
        if let Some(reference) = self.references.to(stat) {
            self.referenced.get_or_insert_with(|| (self.path.clone(), reference.clone()));
        }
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
    use std::{
        fs,
        io::Read,
        process::{Command, Stdio},
    };

    use super::*;
    use crate::volume::tests::volume;

    fn run(directory: &Path, script: &str) {
        assert!(Command::new("sh").args(["-ec", script]).current_dir(directory).status().unwrap().success(), "{script}");
    }

    /// A directory whose subdirectory `data` has files of each kind, and their fingerprint.
    fn tree() -> (tempfile::TempDir, u64) {
        let dir = tempfile::tempdir().unwrap();
        run(dir.path(), "echo old >outside; mkdir -p data/sub; cd data; echo old >sub/rows; ln -s ../outside link; mkfifo pipe");
        let fingerprint = take(&volume("data").name, &dir.path().join("data"), Access::Shared).unwrap();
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
            let error = check(&volume("data").name, &data, fingerprint, Access::Exclusive).expect_err(change).to_string();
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
        check(&volume("data").name, &renamed.path().join("data"), fingerprint, Access::Exclusive).unwrap();
    }

    #[test]
    fn a_process_that_is_inside_a_directory_is_named_until_it_leaves() {
        let (dir, fingerprint) = tree();
        let (name, data) = (volume("data").name, dir.path().join("data"));
        for (enter, path, how) in [("cd data/sub", "sub", "as its working directory"), ("exec 3<data; cd /", ".", "open")] {
            let mut command = Command::new("sh");
            command.args(["-ec", &format!("{enter}; echo; read line")]).current_dir(dir.path());
            let mut shell = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
            shell.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
            let error = check(&name, &data, fingerprint, Access::Exclusive).unwrap_err().to_string();
            assert_eq!(error, format!("`{path}` in volume `data` is busy: process {} (`sh`) has it {how}", shell.id()));
            check(&name, &data, fingerprint, Access::Shared).unwrap();
            shell.wait().unwrap();
            check(&name, &data, fingerprint, Access::Exclusive).unwrap();
        }
    }

    #[test]
    fn a_file_that_is_open_for_writing_is_refused() {
        let (dir, fingerprint) = tree();
        let (name, data) = (volume("data").name, dir.path().join("data"));
        let writer = File::options().write(true).open(data.join("sub/rows")).unwrap();
        for error in [take(&name, &data, Access::Shared).unwrap_err(), check(&name, &data, fingerprint, Access::Exclusive).unwrap_err()] {
            assert!(error.to_string().contains("has `sub/rows` open for writing"), "{error}");
        }
        drop(writer);
        check(&name, &data, fingerprint, Access::Exclusive).unwrap();
    }
}
