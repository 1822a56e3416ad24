//! The directories and files that processes can reach without their path, so that a rename does not keep them out. All functions block.

use std::{
    collections::{HashMap, HashSet},
    fmt, fs,
    path::{Path, PathBuf},
    process,
};

use rcon_disk::mounts::{self, Mount};
use rustix::fs::{AtFlags, CWD, FileType, Stat, Statx, StatxFlags, statx};

use crate::file_id::FileId;

/// How a process refers to a directory or a file.
#[derive(Debug, Clone)]
enum Kind {
    WorkingDirectory,
    Root,
    Descriptor,
    /// A writable bind mount, with its mount point.
    Mount(PathBuf),
}

/// Displayed as a sentence about "it", the directory or file.
#[derive(Debug, Clone)]
pub(super) struct Reference {
    /// Its id and its name.
    process: String,
    kind: Kind,
}

/// Those of all other processes that `/proc` shows.
#[derive(Default)]
pub(super) struct References(HashMap<FileId, Reference>);

impl References {
    /// Omits a mount at `data` itself. Skips what it cannot read, as when a process ends meanwhile.
    pub(super) fn scan(data: &Path) -> Self {
        let (mut found, mut mount_tables) = (Self::default(), HashSet::new());
        for entry in fs::read_dir("/proc").into_iter().flatten().flatten() {
            let (Some(pid), proc) = (entry.file_name().to_str().and_then(|name| name.parse().ok()), entry.path()) else { continue };
            // A mount table shows what is below the root directory of its process.
            let root = status(&proc.join("root")).map(|root| FileId::from(&root));
            if mount_tables.insert((fs::read_link(proc.join("ns/mnt")).ok(), root)) {
                found.add_mounts(pid, &proc, data);
            }
            if pid != process::id() {
                found.add_directories(pid, &proc);
            }
        }
        found
    }

    pub(super) fn to(&self, file: &Stat) -> Option<&Reference> {
        self.0.get(&FileId::from(file))
    }

    fn add_directories(&mut self, pid: u32, proc: &Path) {
        let descriptors = fs::read_dir(proc.join("fd")).into_iter().flatten().flatten().map(|entry| (entry.path(), Kind::Descriptor));
        for (link, kind) in [(proc.join("cwd"), Kind::WorkingDirectory), (proc.join("root"), Kind::Root)].into_iter().chain(descriptors) {
            if let Some(found) = status(&link).filter(|found| FileType::from_raw_mode(found.stx_mode.into()).is_dir()) {
                self.0.entry(FileId::from(&found)).or_insert_with(|| Reference::new(pid, kind));
            }
        }
    }

    fn add_mounts(&mut self, pid: u32, proc: &Path, data: &Path) {
        let table = fs::File::open(proc.join("mountinfo")).and_then(mounts::read_from).unwrap_or_default();
        for point in table.into_iter().filter_map(writable_mount_of_volume) {
            let path = proc.join("root").join(point.strip_prefix("/").unwrap_or(&point));
            // Other mount namespaces may have copies of the daemon's mount, under any path. They are hidden with the volume's directory.
            if let Some(found) = status(&path).filter(|_| !is_same_entry(&path, data)) {
                self.0.entry(FileId::from(&found)).or_insert_with(|| Reference::new(pid, Kind::Mount(point)));
            }
        }
    }
}

impl Reference {
    fn new(pid: u32, kind: Kind) -> Self {
        let name = fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
        Self { process: format!("process {pid} (`{}`)", name.trim_end().escape_debug()), kind }
    }
}

impl fmt::Display for Reference {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let process = &self.process;
        match &self.kind {
            Kind::WorkingDirectory => write!(out, "{process} has it as its working directory"),
            Kind::Root => write!(out, "{process} has it as its root directory"),
            Kind::Descriptor => write!(out, "{process} has it open"),
            Kind::Mount(point) => {
                write!(out, "it is mounted at `{}` in the mount namespace of {process}", point.to_string_lossy().escape_debug())
            }
        }
    }
}

/// The mount point, if it has files that go with their volume and is not a subpath of a container.
fn writable_mount_of_volume(mount: Mount) -> Option<PathBuf> {
    let (root, point) = (Path::new(&mount.root), mount.point);
    // A disk that is mounted at `_data` keeps its files, so its other mounts do not count. `/live` is in the image of a replica.
    let is_of_volume = root.starts_with("/live") || root.iter().any(|name| name == "volumes" || name == "_data");
    let is_subpath = point.parent().is_some_and(|parent| parent.ends_with("subpaths"));
    (is_of_volume && !is_subpath && mount.is_writable).then_some(point)
}

/// Whether both paths end with the same name in the same directory.
fn is_same_entry(one: &Path, other: &Path) -> bool {
    let directory = |path: &Path| path.parent().and_then(status).map(|found| FileId::from(&found));
    one.file_name() == other.file_name() && directory(one).is_some_and(|id| Some(id) == directory(other))
}

/// Does not ask a file server, which may hang.
fn status(path: &Path) -> Option<Statx> {
    statx(CWD, path, AtFlags::STATX_DONT_SYNC | AtFlags::NO_AUTOMOUNT, StatxFlags::TYPE | StatxFlags::INO).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_writable_mounts_of_a_volume_count() {
        for (mount, point) in [
            (r"/var/lib/rcond/volumes/www/_data /srv/my\040site rw,relatime", Some("/srv/my site")),
            ("/live/www/logs /logs rw", Some("/logs")),
            ("/var/lib/rcond/volumes/www/_data /backup ro,relatime", None),
            ("/live/www /var/lib/docker/volumes/www/_data rw", Some("/var/lib/docker/volumes/www/_data")),
            ("/volumes/www/_data/logs /var/lib/rcond/containers/1/subpaths/0 rw", None),
            ("/volumes/www/_data /var/lib/docker/volumes/www/_data rw", Some("/var/lib/docker/volumes/www/_data")),
            ("/ /mnt/disk rw", None),
        ] {
            let parsed = mounts::parse(&format!("71 64 8:1 {mount} - ext4 /dev/a rw")).pop().unwrap();
            assert_eq!(writable_mount_of_volume(parsed), point.map(PathBuf::from), "{mount}");
        }
    }
}
