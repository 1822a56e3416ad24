//! Looking into a container's root file system from outside, where every link may be a trap: the kernel resolves paths
//! as if that directory were `/` (openat2(2), RESOLVE_IN_ROOT).

use std::{
    ffi::OsString,
    fs::File,
    io::{self, Read},
    os::{
        fd::{AsRawFd, OwnedFd},
        unix::ffi::OsStringExt,
    },
    path::{Component, Path, PathBuf},
};

use rcon_oci::{
    resolve_links,
    user::{ResolvedUser, resolve_user},
};
use rcon_types::text::decode_lossy;
use rustix::{
    fs::{AtFlags, FileType, Mode, OFlags, ResolveFlags, fstat, mkdirat, mknodat, open, openat, openat2, readlinkat, unlinkat},
    io::Errno,
};

use crate::{error::EngineError, limits::ACCOUNT_FILE_BYTES};

/// A container's root file system.
pub(crate) struct RootFs(OwnedFd);

impl RootFs {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        Ok(Self(open(path, OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?))
    }

    fn open_at(&self, path: &Path, flags: OFlags) -> Result<OwnedFd, Errno> {
        loop {
            let resolve = ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS;
            match openat2(&self.0, path, flags | OFlags::CLOEXEC, Mode::empty(), resolve) {
                // Something was renamed meanwhile; the container may do that.
                Err(Errno::AGAIN | Errno::INTR) => {}
                other => return other,
            }
        }
    }

    /// The text of a small regular file; empty when there is none.
    pub(crate) fn read_text(&self, path: &str, limit: u64) -> io::Result<String> {
        // Without NONBLOCK a FIFO in its place would hold us.
        let file = match self.open_at(Path::new(path), OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY) {
            Err(Errno::NOENT | Errno::NOTDIR) => return Ok(String::new()),
            other => File::from(other?),
        };
        if !file.metadata()?.is_file() {
            return Ok(String::new());
        }
        let mut bytes = Vec::new();
        file.take(limit + 1).read_to_end(&mut bytes)?;
        if bytes.len() as u64 > limit {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        Ok(decode_lossy(&bytes))
    }

    /// Resolves `USER[:GROUP]` with its `/etc/passwd` and `/etc/group`.
    pub(crate) fn user(&self, wanted: &str) -> Result<ResolvedUser, EngineError> {
        let read = |path: &'static str| self.read_text(path, ACCOUNT_FILE_BYTES).map_err(EngineError::io("read the image's", path));
        let resolved = resolve_user(wanted, &read("etc/passwd")?, &read("etc/group")?);
        resolved.map_err(|error| EngineError::Invalid { what: "user", reason: error.to_string() })
    }

    /// A directory by its path inside; none where there is nothing, or something else.
    pub(crate) fn directory(&self, path: impl AsRef<Path>) -> io::Result<Option<OwnedFd>> {
        match self.open_at(path.as_ref(), OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NONBLOCK) {
            Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => Ok(None),
            other => Ok(Some(other?)),
        }
    }

    /// Whatever is at a path inside, as a handle that opens nothing; with `follow`, what a link at its end leads to.
    pub(crate) fn find(&self, path: &Path, follow: bool) -> io::Result<Option<OwnedFd>> {
        let mut flags = OFlags::PATH;
        flags.set(OFlags::NOFOLLOW, !follow);
        match self.open_at(path, flags) {
            Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => Ok(None),
            other => Ok(Some(other?)),
        }
    }

    /// Whether a path goes on behind something that is not a directory, if only with a slash.
    pub(crate) fn leads_through_file(&self, path: &Path) -> bool {
        matches!(self.open_at(path, OFlags::PATH | OFlags::NOFOLLOW), Err(Errno::NOTDIR))
    }

    /// Opens a directory for reading that was found.
    pub(crate) fn reopen_directory(&self, found: &OwnedFd) -> io::Result<OwnedFd> {
        Ok(openat(found, ".", OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?)
    }

    /// The path inside, without links, of what was found; `mounted` is where this root is mounted.
    pub(crate) fn path_of(&self, found: &OwnedFd, mounted: &Path) -> io::Result<PathBuf> {
        let path = std::fs::read_link(format!("/proc/thread-self/fd/{}", found.as_raw_fd()))?;
        let mounted = mounted.canonicalize()?;
        Ok(path.strip_prefix(mounted).map_err(|_| io::Error::from(io::ErrorKind::NotFound))?.to_owned())
    }

    /// The absolute path without links that a path inside leads to, whether or not anything is there.
    pub(crate) fn resolve(&self, path: &Path) -> io::Result<PathBuf> {
        let read_link = |path: &Path| {
            let link = self.open_at(path, OFlags::PATH | OFlags::NOFOLLOW).ok()?;
            let target = readlinkat(&link, "", Vec::new()).ok()?;
            Some(PathBuf::from(OsString::from_vec(target.into_bytes())))
        };
        resolve_links(path, read_link).ok_or_else(|| Errno::LOOP.into())
    }

    /// What would have to be created for a path to exist, as paths without links, children first.
    pub(crate) fn missing(&self, path: &Path) -> io::Result<Vec<PathBuf>> {
        let mut missing = Vec::new();
        for path in self.resolve(path)?.ancestors() {
            if self.find(path, false)?.is_some() {
                break;
            }
            missing.push(path.to_owned());
        }
        Ok(missing)
    }

    /// Makes the directory that a path leads to and those above it, as root's with mode 755, where they are missing.
    pub(crate) fn make_dirs(&self, path: &Path) -> io::Result<()> {
        self.make_resolved_dirs(&self.resolve(path)?).map(drop)
    }

    /// Makes an empty file where a path leads, unless something is there.
    pub(crate) fn make_file(&self, path: &Path) -> io::Result<()> {
        let path = self.resolve(path)?;
        let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else { return Ok(()) };
        match mknodat(self.make_resolved_dirs(parent)?, name, FileType::RegularFile, Mode::from_raw_mode(0o644), 0) {
            Ok(()) | Err(Errno::EXIST) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Removes a symbolic link; leaves anything else alone.
    pub(crate) fn remove_link(&self, path: &Path) -> io::Result<()> {
        let (Some(parent), Some(name), Some(found)) = (path.parent(), path.file_name(), self.find(path, false)?) else { return Ok(()) };
        if FileType::from_raw_mode(fstat(found)?.st_mode) == FileType::Symlink {
            unlinkat(self.open_at(parent, OFlags::PATH | OFlags::DIRECTORY)?, name, AtFlags::empty())?;
        }
        Ok(())
    }

    fn make_resolved_dirs(&self, path: &Path) -> io::Result<OwnedFd> {
        let flags = OFlags::PATH | OFlags::DIRECTORY;
        let mode = Mode::from_raw_mode(0o755);
        let mut made = PathBuf::from(".");
        let mut parent = self.open_at(&made, flags)?;
        for component in path.components() {
            let Component::Normal(name) = component else { continue };
            made.push(name);
            parent = match self.open_at(&made, flags) {
                Err(Errno::NOENT) => {
                    mkdirat(&parent, name, mode)?;
                    self.open_at(&made, flags)?
                }
                other => other?,
            };
        }
        Ok(parent)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn links_of_the_container_stay_in_the_container() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().join("root");
        fs::create_dir_all(root.join("etc")).unwrap();
        fs::write(dir.path().join("secret"), "secret").unwrap();
        std::os::unix::fs::symlink("../../secret", root.join("etc/passwd")).unwrap();
        std::os::unix::fs::symlink(dir.path(), root.join("out")).unwrap();
        let fs_root = RootFs::open(&root).unwrap();
        assert_eq!(fs_root.read_text("etc/passwd", 100).unwrap(), "");
        fs_root.make_dirs(Path::new("/out/made")).unwrap();
        assert!(root.join(dir.path().strip_prefix("/").unwrap()).join("made").is_dir());
        assert!(!dir.path().join("made").exists());
        fs_root.make_dirs(Path::new("/srv/www/data")).unwrap();
        fs_root.make_dirs(Path::new("/srv/www/data")).unwrap();
        assert!(root.join("srv/www/data").is_dir());
        fs_root.make_dirs(Path::new("/../x")).unwrap();
        assert!(root.join("x").is_dir() && !dir.path().join("x").exists());
    }

    #[test]
    fn what_is_no_small_file_is_not_read() {
        let dir = tempfile::tempdir().unwrap();
        nix::unistd::mkfifo(&dir.path().join("fifo"), nix::sys::stat::Mode::S_IRWXU).unwrap();
        fs::write(dir.path().join("large"), "12345").unwrap();
        let root = RootFs::open(dir.path()).unwrap();
        assert_eq!(root.read_text("fifo", 100).unwrap(), "");
        assert_eq!(root.read_text("missing", 100).unwrap(), "");
        assert!(root.read_text("large", 4).is_err());
        assert_eq!(root.read_text("large", 5).unwrap(), "12345");
    }
}
