//! `volume-subpath`: a file or directory inside a volume. Containers may change the volume at any time, so the kernel resolves the path
//! once, and all later work uses the descriptor.

use std::{
    fs::{self, File},
    io,
    os::fd::{AsRawFd, OwnedFd},
    path::{Path, PathBuf},
};

use rustix::{
    fs::{FileType, Mode, OFlags, ResolveFlags, fstat, mkdirat, open, openat2},
    io::Errno,
};

use crate::error::{EngineError, VOLUME_SUBPATH};

/// What a subpath led to.
pub(crate) struct Subpath {
    handle: OwnedFd,
    pub(crate) is_directory: bool,
}

impl Subpath {
    /// Resolves `subpath` in the volume at `data`; an empty one is the whole volume. Links are followed while they stay inside.
    ///
    /// # Errors
    /// [`EngineError::Invalid`] when nothing is there, or the path leaves the volume.
    pub(crate) fn open(data: &Path, subpath: &str) -> Result<Self, EngineError> {
        let flags = OFlags::PATH | OFlags::CLOEXEC;
        let volume = open(data, flags | OFlags::DIRECTORY, Mode::empty());
        let volume = volume.map_err(|error| EngineError::io("open the volume", data)(error.into()))?;
        let invalid = |why: &str| EngineError::Invalid {
            what: VOLUME_SUBPATH,
            reason: format!("the volume has no directory or file `{subpath}`{why}"),
        };
        let failed = |error: Errno| EngineError::io("open", subpath)(error.into());
        // Compose files may have a leading slash, which means the volume's root.
        let within = Some(subpath.trim_start_matches('/')).filter(|rest| !rest.is_empty()).unwrap_or(".");
        let handle = loop {
            match openat2(&volume, within, flags, Mode::empty(), ResolveFlags::BENEATH | ResolveFlags::NO_MAGICLINKS) {
                // Something was renamed during the lookup.
                Err(Errno::AGAIN | Errno::INTR) => {}
                Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => return Err(invalid("")),
                Err(Errno::XDEV) => return Err(invalid(": a symbolic link is absolute, or leads out of the volume")),
                other => break other.map_err(failed)?,
            }
        };
        let is_directory = FileType::from_raw_mode(fstat(&handle).map_err(failed)?.st_mode) == FileType::Directory;
        Ok(Self { handle, is_directory })
    }

    /// Creates the directories of `subpath` that the volume lacks.
    pub(crate) fn make_missing(data: &Path, subpath: &str) -> Result<(), EngineError> {
        let mut above = String::new();
        for name in subpath.split('/').filter(|name| !name.is_empty()) {
            match mkdirat(&Self::open(data, &above)?.handle, name, Mode::from_raw_mode(0o755)) {
                Ok(()) | Err(Errno::EXIST) => above.extend([name, "/"]),
                Err(error) => return Err(EngineError::io("create", subpath)(error.into())),
            }
        }
        Ok(())
    }

    /// A path to it, valid in this process for as long as the value lives.
    pub(crate) fn path(&self) -> PathBuf {
        PathBuf::from(format!("/proc/self/fd/{}", self.handle.as_raw_fd()))
    }

    /// Makes a place to mount it on: `place` for a directory, and a name beside it for a file, since either may exist from an earlier run.
    pub(crate) fn make_mount_point(&self, place: &Path) -> io::Result<PathBuf> {
        if self.is_directory {
            return fs::create_dir_all(place).map(|()| place.to_owned());
        }
        let file = place.with_extension("file");
        place.parent().map_or(Ok(()), fs::create_dir_all)?;
        // An existing one must not be opened: a file of the volume may be mounted on it.
        match File::create_new(&file) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
            _ => Ok(file),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn missing_directories_are_created_only_inside_the_volume() {
        let (volume, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        fs::write(volume.path().join("file"), "").unwrap();
        symlink(outside.path(), volume.path().join("link")).unwrap();
        for subpath in ["", "file", "a/b", "a/b"] {
            Subpath::make_missing(volume.path(), subpath).unwrap();
        }
        assert!(volume.path().join("a/b").is_dir() && volume.path().join("file").is_file());
        assert!(Subpath::make_missing(volume.path(), "link/a").is_err() && !outside.path().join("a").exists());
    }

    #[test]
    fn files_and_directories_are_found_but_nothing_outside_the_volume() {
        let volume = tempfile::tempdir().unwrap();
        fs::create_dir(volume.path().join("dir")).unwrap();
        fs::write(volume.path().join("file"), "").unwrap();
        for (name, target) in [("dir/inside", "../file"), ("root", "/"), ("absolute", "/dir"), ("up", "..")] {
            symlink(target, volume.path().join(name)).unwrap();
        }
        let is_directory = |subpath| Subpath::open(volume.path(), subpath).map(|found| found.is_directory);
        for (subpath, expected) in [("", true), ("dir", true), ("file", false), ("dir/inside", false), ("/", true), ("/file", false)] {
            assert_eq!(is_directory(subpath).unwrap(), expected, "{subpath}");
        }
        for subpath in ["missing", "file/below", "root", "absolute", "up", "up/x", "/..", "/etc"] {
            assert!(matches!(is_directory(subpath), Err(EngineError::Invalid { .. })), "{subpath}");
        }
    }
}
