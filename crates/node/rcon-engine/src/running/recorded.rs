//! `mount-sources.json` in a container's run directory: which files of the data directory it was started with.
//!
//! Like the mounts that it describes, the file lasts for one run of the container, and is not copied with the data.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use rcon_oci::shim::RunDirectory;
use rcon_types::{ContainerId, VolumeName};
use rustix::fs::{AtFlags, Mode, OFlags, ResolveFlags, Statx, StatxFlags, open, openat2, statvfs, statx};
use serde::{Deserialize, Serialize};

use super::{
    Finding, data_of, has_own_files,
    mount_table::{MountTable, Mounted},
};
use crate::{error::EngineError, file_id::FileId, paths::ContainerPaths, volume::is_empty};

const FILE: &str = "mount-sources.json";

#[derive(Serialize, Deserialize)]
pub(crate) struct MountSources(Vec<Source>);

#[derive(Serialize, Deserialize)]
struct Source {
    /// Relative to the data directory.
    path: PathBuf,
    /// What was at that path.
    original: FileId,
    /// Tells a deleted btrfs subvolume from the one that has got its device number.
    file_system_id: Option<u64>,
    /// The part of it that is mounted, if not all of it is. It had no symbolic links.
    subpath: Option<PathBuf>,
    /// The original, or that part.
    mount_root: FileId,
    destination: String,
    /// Whether a driver or a replica mounts the original. It may do that anew, so only a plain directory with files is a copy.
    is_managed: bool,
}

/// A writable mount of a volume.
pub(crate) struct VolumeMount<'mount> {
    pub(crate) name: &'mount VolumeName,
    pub(crate) data: PathBuf,
    pub(crate) subpath: &'mount str,
    /// What the runtime mounts.
    pub(crate) source: &'mount Path,
    pub(crate) destination: &'mount str,
    pub(crate) is_managed: bool,
}

impl MountSources {
    /// The hostname file stands for the container's own directory. Missing files are left for the runtime to report. Blocks.
    pub(crate) fn of<'mount>(id: ContainerId, hostname: &Path, volumes: impl Iterator<Item = VolumeMount<'mount>>) -> Self {
        let own = FileId::of(hostname).ok().map(|original| Source {
            path: ContainerPaths::new(Path::new(""), id).hostname(),
            original,
            file_system_id: None,
            subpath: None,
            mount_root: original,
            destination: "/etc/hostname".to_owned(),
            is_managed: false,
        });
        let volumes = volumes.filter_map(|VolumeMount { name, data, subpath, source, destination, is_managed }| {
            let (original, mount_root) = (FileId::of(&data).ok()?, FileId::of(source).ok()?);
            let subpath = (mount_root != original).then(|| resolve(&data, subpath)).flatten();
            let file_system_id = if is_managed { None } else { file_system_id(&data) };
            Some(Source {
                path: data_of(name),
                original,
                file_system_id,
                subpath,
                mount_root,
                destination: destination.to_owned(),
                is_managed,
            })
        });
        Self(own.into_iter().chain(volumes).collect())
    }

    pub(crate) fn write(&self, run: &RunDirectory) -> Result<(), EngineError> {
        let path = run.path().join(FILE);
        serde_json::to_vec(self).map_err(io::Error::other).and_then(|text| fs::write(&path, text)).map_err(EngineError::io("write", path))
    }

    pub(crate) fn read(run: &RunDirectory) -> Option<Self> {
        serde_json::from_slice(&fs::read(run.path().join(FILE)).ok()?).ok()
    }

    pub(super) fn replaced(self, data_dir: &Path, run: &RunDirectory) -> impl Iterator<Item = Finding> {
        self.0.into_iter().filter_map(|source| source.replaced(data_dir, run))
    }
}

impl Source {
    fn replaced(&self, data_dir: &Path, run: &RunDirectory) -> Option<Finding> {
        let current = data_dir.join(&self.path);
        if self.is_managed && !has_own_files(&current) {
            return None;
        }
        if self.original.is_at(&current) {
            if self.file_system_id.is_some_and(|original| file_system_id(&current).is_some_and(|id| id != original)) {
                return (!is_empty(&current).ok()?).then(|| (self.path.clone(), true));
            }
            return self.replaced_subpath(&current, run).map(|subpath| (self.path.join(subpath), false));
        }
        let mounted = self.mounted(run);
        let is_deleted = mounted.as_ref().is_some_and(|mounted| mounted.is_deleted);
        let is_replaced = self.original.is_replaced_at(&current, is_deleted) && !mounted.as_ref().is_some_and(Mounted::is_disconnected);
        is_replaced.then(|| (self.path.clone(), is_deleted))
    }

    /// An application may delete or rename a subpath that another container has mounted, but cannot move it out of the volume.
    fn replaced_subpath(&self, volume: &Path, run: &RunDirectory) -> Option<&Path> {
        let subpath = self.subpath.as_deref()?;
        let current = stat_without_links(volume, subpath);
        if current.as_ref().map(FileId::from) == Some(self.mount_root) {
            return None;
        }
        let is_out = self.mounted(run).filter(|mounted| !mounted.is_deleted)?.is_out_of(volume, current.map(|file| file.stx_mnt_id))?;
        // A link to the original is no copy.
        (is_out && !self.mount_root.is_at(&volume.join(subpath))).then_some(subpath)
    }

    /// `None` if the container has hidden or moved the mount.
    fn mounted(&self, run: &RunDirectory) -> Option<Mounted> {
        MountTable::of(run)?.at(Path::new(&self.destination)).filter(|mounted| mounted.file == self.mount_root)
    }
}

fn file_system_id(path: &Path) -> Option<u64> {
    statvfs(path).ok().map(|file_system| file_system.f_fsid)
}

fn resolve(volume: &Path, subpath: &str) -> Option<PathBuf> {
    let volume = volume.canonicalize().ok()?;
    let resolved = volume.join(subpath.trim_start_matches('/')).canonicalize().ok()?;
    // JSON has only text.
    resolved.strip_prefix(&volume).ok()?.to_str().map(PathBuf::from)
}

/// Any container with the volume can make a link in it.
fn stat_without_links(volume: &Path, subpath: &Path) -> Option<Statx> {
    let flags = OFlags::PATH | OFlags::CLOEXEC;
    let volume = open(volume, flags, Mode::empty()).ok()?;
    let file = openat2(volume, subpath, flags, Mode::empty(), ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS).ok()?;
    statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::INO | StatxFlags::MNT_ID).ok()
}
