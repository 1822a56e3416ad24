//! What the directory with a volume's files shows at one moment. All functions block.

use std::{
    fs, io,
    os::unix::fs::{FileTypeExt, MetadataExt},
    path::{Path, PathBuf},
};

use super::{file_system::FileSystem, is_empty, staging::STAGING};
use crate::error::EngineError;

/// The top level of a directory. The default is one that cannot be read, and so may have data.
#[derive(Debug, Default, Clone)]
pub(super) struct Listing {
    pub(super) is_gone: bool,
    pub(super) is_empty: bool,
    /// It has the staging directory of an import.
    pub(super) has_staging: bool,
    /// Changes when an entry is added or removed, and when the directory is replaced.
    pub(super) stamp: Option<String>,
}

/// Where a directory is.
#[derive(Debug, Clone)]
pub(super) struct Location {
    /// Without symbolic links, unless it is on a file server.
    pub(super) path: PathBuf,
    pub(super) file_system: FileSystem,
}

impl Listing {
    pub(super) fn of(dir: &Path) -> Self {
        match fs::metadata(dir) {
            Ok(found) => Self {
                is_gone: false,
                is_empty: !has_files(dir).unwrap_or(true),
                has_staging: dir.join(STAGING).exists(),
                stamp: Some(format!("{} {}.{}\n", found.ino(), found.mtime(), found.mtime_nsec())),
            },
            Err(error) if error.kind() == io::ErrorKind::NotFound => Self { is_gone: true, is_empty: true, ..Self::default() },
            Err(_) => Self::default(),
        }
    }
}

impl Location {
    pub(super) fn of(dir: &Path) -> Option<Self> {
        let file_system = FileSystem::of(dir)?;
        Some(Self { path: if file_system.is_shared { dir.to_owned() } else { dir.canonicalize().ok()? }, file_system })
    }
}

/// Whether something is mounted on a directory. Device numbers do not show a bind mount within one file system.
pub(crate) fn is_mount_point(dir: &Path) -> bool {
    Location::of(dir).is_some_and(|location| location.path == location.file_system.mount_point)
}

/// Whether a directory has data. Sockets, FIFOs, runtime files, an unfinished import and an empty `lost+found` are none.
pub(crate) fn has_files(dir: &Path) -> Result<bool, EngineError> {
    let holds_nothing = |entry: fs::DirEntry| {
        entry.file_type().is_ok_and(|kind| {
            let is_lost_and_found = kind.is_dir() && entry.file_name() == "lost+found";
            kind.is_socket()
                || kind.is_fifo()
                || (kind.is_file() && entry.file_name().to_str().is_some_and(is_runtime_file))
                || entry.file_name() == STAGING
                || (is_lost_and_found && is_empty(&entry.path()).unwrap_or(false))
        })
    };
    Ok(!fs::read_dir(dir).map_err(EngineError::io("read", dir))?.all(|entry| entry.is_ok_and(holds_nothing)))
}

/// A PID file, or the lock file beside a database's socket. A volume that only shares a socket loses these at every stop.
pub(super) fn is_runtime_file(name: &str) -> bool {
    match name.rsplit_once('.') {
        Some((socket, "lock")) => socket.starts_with(".s.PGSQL.") || matches!(socket.rsplit_once('.'), Some((_, "sock"))),
        Some((_, extension)) => extension == "pid",
        None => false,
    }
}
