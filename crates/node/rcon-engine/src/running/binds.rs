//! `bind-sources.json` in a container's run directory: what its binds and volumes were when it started.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use rcon_oci::shim::RunDirectory;
use rustix::fs::statfs;
use serde::{Deserialize, Serialize};

use crate::file_id::FileId;
use crate::{error::EngineError, socket_mount::socket_below};

const FILE: &str = "bind-sources.json";

/// The statfs(2) types of ext4, XFS, btrfs, ZFS, F2FS, bcachefs and tmpfs. Others may hang, or renumber the inode of an unchanged file.
const LOCAL_FILE_SYSTEMS: [u32; 7] = [0xef53, 0x5846_5342, 0x9123_683e, 0x2fc1_2fc1, 0xf2f5_2010, 0xca45_1a4e, 0x0102_1994];

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct BindSources(Vec<(PathBuf, FileId)>);

impl BindSources {
    /// Takes pairs of a path, which may be relative to the data directory, and what is mounted for it. Blocks.
    pub(crate) fn of<'mount>(mounts: impl Iterator<Item = (PathBuf, &'mount Path)>) -> Self {
        let is_local = |mounted: &Path| statfs(mounted).is_ok_and(|found| LOCAL_FILE_SYSTEMS.contains(&(found.f_type as u32)));
        let local = mounts.filter(|(_, mounted)| is_local(mounted));
        Self(local.filter_map(|(path, mounted)| Some((path, FileId::of(mounted).ok()?))).collect())
    }

    pub(crate) fn write(&self, run: &RunDirectory) -> Result<(), EngineError> {
        let path = run.path().join(FILE);
        serde_json::to_vec(self).map_err(io::Error::other).and_then(|text| fs::write(&path, text)).map_err(EngineError::io("write", path))
    }

    /// Empty if there is no such file.
    pub(crate) fn read(run: &RunDirectory) -> Self {
        fs::read(run.path().join(FILE)).ok().and_then(|text| serde_json::from_slice(&text).ok()).unwrap_or_default()
    }

    /// The absolute paths that now lead to another file, or to none. Blocks.
    pub(crate) fn replaced(self, data_dir: &Path, run_dir: &Path) -> impl Iterator<Item = PathBuf> {
        // The daemon replaces its own files, such as sockets and secrets, on purpose.
        let sources = self.0.into_iter().filter(move |(path, _)| !path.starts_with(data_dir) && !path.starts_with(run_dir));
        sources.filter_map(move |(path, original)| {
            let path = data_dir.join(path);
            (!original.is_at(&path) && socket_below(run_dir, &path).is_none()).then_some(path)
        })
    }
}
