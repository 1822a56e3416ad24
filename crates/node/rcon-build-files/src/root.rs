//! The file system that a step changes, and where in it each source goes.

use std::{
    ffi::OsStr,
    fs::File,
    io::{self, Write},
    os::{fd::OwnedFd, unix::ffi::OsStrExt},
    path::{Path, PathBuf},
};

use rcon_build::graph::{self, Chmod, CopySource, Mkdir};
use rcon_image::Unpacker;
use rcon_types::text;
use rustix::{
    fs::{self, FileType, Mode, OFlags, Timespec, UTIME_NOW},
    io::Errno,
};

use crate::{
    Cancel, Error, FileSet,
    archive::Archive,
    directory::Directory,
    file_set::{Kind, Match},
    limits::ACCOUNTS_BYTES,
    metadata::{Metadata, set_owner},
    owner::Owner,
    path,
    write::{Overrides, Writer, create_file, ensure_directory},
};

/// A writable root file system that nothing else is using. After an error it holds a partial result.
#[derive(Debug)]
pub struct Root {
    directory: Directory,
    path: PathBuf,
}

/// The destination of an instruction, as text: each source resolves it anew, since the one before may have changed it.
#[derive(Clone, Copy)]
struct Destination<'a> {
    path: &'a str,
    overrides: Overrides<'a>,
}

impl Root {
    /// Opens a directory, which must stay reachable at that path.
    ///
    /// # Errors
    /// When it cannot be opened.
    pub fn open(path: &Path) -> Result<Self, Error> {
        Ok(Self { directory: Directory::new(path)?, path: path.to_owned() })
    }

    /// Runs `COPY` or `ADD`, and returns warnings for the user.
    ///
    /// # Errors
    /// When a file and a directory collide, an archive is refused, a write fails, or on cancellation.
    ///
    /// # Panics
    /// Unless `inputs` has a set for each input of the step.
    pub fn copy(&self, copy: &graph::Copy, inputs: &[FileSet], unpacker: &Unpacker, cancel: &Cancel<'_>) -> Result<Vec<String>, Error> {
        let graph::Copy { sources, destination, chown, chmod } = copy;
        let mut warnings: Vec<String> = inputs.iter().flat_map(|set| &set.warnings).cloned().collect();
        let owner = self.owner(chown.as_deref(), &mut warnings)?;
        let destination = Destination { path: destination, overrides: Overrides { owner, chmod: chmod.as_ref() } };
        for source in sources {
            match source {
                CopySource::Inline { name, content } => self.write_inline(name, content, destination)?,
                CopySource::Files { input, unpack } => {
                    let set = &inputs[input.0];
                    for found in &set.matches {
                        if *unpack && let Some(archive) = Archive::open(&set.tree, found)? {
                            let target = self.resolve(destination.path)?;
                            self.create_directories(&target, Overrides { owner, chmod: None })?;
                            archive.extract(&self.path.join(OsStr::from_bytes(&target)), owner, unpacker, cancel)?;
                        } else {
                            self.copy_match(set, found, destination, cancel)?;
                        }
                    }
                }
            }
        }
        warnings.sort();
        warnings.dedup();
        Ok(warnings)
    }

    /// Runs `WORKDIR`, and returns warnings for the user.
    ///
    /// # Errors
    /// When a file is in the way, or a write fails.
    pub fn mkdir(&self, mkdir: &Mkdir) -> Result<Vec<String>, Error> {
        let mut warnings = Vec::new();
        let owner = self.owner(mkdir.chown.as_deref(), &mut warnings)?;
        match self.create_directories(&self.resolve(&mkdir.path)?, Overrides { owner, chmod: None }) {
            Err(Error::NotDirectory(path)) => Err(Error::Io { action: "create the directory", path, source: Errno::NOTDIR.into() }),
            other => other.map(|_| warnings),
        }
    }

    /// Makes the root a copy of a selected directory, with its owner and mode: the first content of a cache mount.
    ///
    /// # Errors
    /// When something else than a directory is selected, a write fails, or on cancellation.
    pub fn seed(&self, set: &FileSet, cancel: &Cancel<'_>) -> Result<(), Error> {
        for found in &set.matches {
            if !matches!(found.top.kind, Kind::Directory { .. }) {
                return Err(Error::io("fill a cache mount from", &found.location)(Errno::NOTDIR));
            }
            self.copy_match(set, found, Destination { path: "/", overrides: Overrides::default() }, cancel)?;
            let root = self.directory.open(b"", OFlags::DIRECTORY);
            root.and_then(|root| found.top.metadata.set(root)).map_err(Error::io("set the attributes of", b""))?;
        }
        Ok(())
    }

    fn copy_match(&self, set: &FileSet, found: &Match, destination: Destination<'_>, cancel: &Cancel<'_>) -> Result<(), Error> {
        let (target, overrides) = (self.resolve(destination.path)?, destination.overrides);
        let writer = Writer { tree: &set.tree, source: &found.location, root: &self.directory, target: &target, overrides, cancel };
        // BuildKit copies the content of a directory, but a checkout as a whole if the destination is a new name.
        let is_whole = set.is_literal && !destination.path.ends_with('/') && self.directory.file_type(&target) == Err(Errno::NOENT);
        if is_whole || !matches!(found.top.kind, Kind::Directory { .. }) {
            let (directory, target) = self.place_file(&found.name, destination)?;
            return Writer { target: &target, ..writer }.write_all(&directory, std::iter::once(&found.top).chain(&found.below));
        }
        let directory = self.create_directories(&target, overrides)?;
        writer.write_all(&directory, &found.below)?;
        // Of the source directory itself, only the time is copied.
        fs::futimens(&directory, &found.top.metadata.times()).map_err(Error::io("set the time of", &target))
    }

    fn write_inline(&self, name: &str, content: &str, destination: Destination<'_>) -> Result<(), Error> {
        let (directory, target) = self.place_file(path::split(&path::clean(name)).1, destination)?;
        let mut file = create_file(&directory, &target)?;
        file.write_all(content.as_bytes()).map_err(Error::io("write", &target))?;
        let modified = Timespec { tv_sec: 0, tv_nsec: UTIME_NOW };
        let metadata = Metadata { owner: Owner::default(), mode: 0o644, modified, attributes: Vec::new() };
        destination.overrides.apply(&metadata, false).set(&file).map_err(Error::io("set the attributes of", &target))
    }

    /// Returns the directory and the path for a single file: in the destination if that is or must be a directory, else at it.
    fn place_file(&self, name: &[u8], destination: Destination<'_>) -> Result<(OwnedFd, Vec<u8>), Error> {
        let mut target = self.resolve(destination.path)?;
        if destination.path.ends_with('/') || self.directory.file_type(&target) == Ok(FileType::Directory) {
            target = path::join(&target, name);
        }
        Ok((self.create_directories(path::split(&target).0, destination.overrides)?, target))
    }

    fn resolve(&self, path: &str) -> Result<Vec<u8>, Error> {
        let path = path::clean(path);
        self.directory.resolve(&path).map_err(Error::io("resolve", &path))
    }

    /// Opens a resolved path, and creates the directories that are missing on it. The others stay as they are.
    fn create_directories(&self, target: &[u8], overrides: Overrides<'_>) -> Result<OwnedFd, Error> {
        // BuildKit gives them an octal `--chmod` less a umask of 022, and ignores a symbolic one.
        let mode = Mode::from_raw_mode(overrides.chmod.and_then(Chmod::octal).unwrap_or(0o777) & 0o755);
        let initialize = |directory: &OwnedFd| {
            let inherited = Mode::from_raw_mode(fs::fstat(directory)?.st_mode) & Mode::SGID;
            overrides.owner.map_or(Ok(()), |owner| set_owner(directory, owner))?;
            fs::fchmod(directory, mode | inherited)
        };
        let mut directory = self.directory.open(b"", OFlags::DIRECTORY).map_err(Error::io("open", b""))?;
        let mut reached = Vec::new();
        for name in target.split(|byte| *byte == b'/').filter(|name| !name.is_empty()) {
            reached = path::join(&reached, name);
            let (child, is_new) = ensure_directory(&directory, &reached)?;
            if is_new {
                initialize(&child).map_err(Error::io("set the attributes of", &reached))?;
            }
            directory = child;
        }
        Ok(directory)
    }

    fn owner(&self, chown: Option<&str>, warnings: &mut Vec<String>) -> Result<Option<Owner>, Error> {
        chown.map(|text| Owner::resolve(text, |path| self.read_accounts(path).map_err(Error::io("read", path)), warnings)).transpose()
    }

    /// The text of `/etc/passwd` or `/etc/group`; empty if there is none.
    fn read_accounts(&self, path: &[u8]) -> io::Result<String> {
        match self.directory.resolve(path).and_then(|path| Ok((self.directory.file_type(&path)?, path))) {
            Ok((FileType::RegularFile, path)) => {
                let bytes = text::read_bytes(File::from(self.directory.open(&path, OFlags::RDONLY)?), ACCOUNTS_BYTES)?;
                Ok(String::from_utf8_lossy(&bytes).into_owned())
            }
            // Opening a FIFO would never return.
            Ok(_) => Err(io::Error::other("it is not a regular file")),
            Err(Errno::NOENT | Errno::NOTDIR) => Ok(String::new()),
            Err(error) => Err(error.into()),
        }
    }
}
