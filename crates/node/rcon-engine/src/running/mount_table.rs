//! The mounts of a running container, read from `/proc`.

use std::{
    collections::HashMap,
    fs,
    os::fd::OwnedFd,
    path::{Path, PathBuf},
    thread,
};

use nix::sched::{CloneFlags, setns, unshare};
use rcon_disk::mounts::{self, Mount};
use rcon_oci::shim::RunDirectory;
use rustix::fs::{AtFlags, CWD, Mode, OFlags, ResolveFlags, StatxAttributes, StatxFlags, fstatfs, openat, openat2, statx};

use crate::file_id::FileId;

pub(super) struct MountTable {
    /// The container's root directory.
    root: fs::File,
    by_id: HashMap<u64, Mount>,
}

/// The file or directory at a mount point.
pub(super) struct Mounted {
    /// Its path within its file system.
    pub(super) root: String,
    pub(super) is_deleted: bool,
    pub(super) file: FileId,
    file_system: String,
    handle: OwnedFd,
}

impl MountTable {
    /// The container must be running, or its process id may be another's.
    pub(super) fn of(run: &RunDirectory) -> Option<Self> {
        let pid: u32 = fs::read_to_string(run.init_pid_file()).ok()?.trim().parse().ok()?;
        let (proc, namespace) = (fs::File::open("/proc").ok()?, fs::File::open(format!("/proc/{pid}/ns/mnt")).ok()?);
        // From within the namespace, because the process may have changed its root, and then sees only the mounts below that.
        let look = move || {
            unshare(CloneFlags::CLONE_FS).and_then(|()| setns(namespace, CloneFlags::CLONE_NEWNS)).ok()?;
            let table = openat(proc, "thread-self/mountinfo", OFlags::CLOEXEC, Mode::empty()).ok()?;
            Some(Self { root: fs::File::open("/").ok()?, by_id: by_id(mounts::read_from(table.into()).ok()?) })
        };
        thread::Builder::new().spawn(look).ok()?.join().ok()?
    }

    /// `None` if nothing is mounted there, or if one mount hides another, as a privileged container can arrange.
    pub(super) fn at(&self, destination: &Path) -> Option<Mounted> {
        let resolve = ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS;
        let handle = openat2(&self.root, destination, OFlags::PATH | OFlags::CLOEXEC, Mode::empty(), resolve).ok()?;
        let file = statx(&handle, "", AtFlags::EMPTY_PATH | AtFlags::STATX_DONT_SYNC, StatxFlags::INO | StatxFlags::MNT_ID).ok()?;
        let mount = self.by_id.get(&file.stx_mnt_id).filter(|_| file.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))?;
        if self.by_id.get(&mount.parent).is_some_and(|parent| parent.point == mount.point) {
            return None;
        }
        let deleted = mount.root.strip_suffix("//deleted");
        Some(Mounted {
            root: deleted.unwrap_or(&mount.root).to_owned(),
            is_deleted: deleted.is_some(),
            file: FileId::from(&file),
            file_system: mount.device.clone(),
            handle,
        })
    }
}

impl Mounted {
    /// Whether its file system answers with errors, as after the end of a FUSE server. May hang.
    pub(super) fn is_disconnected(&self) -> bool {
        fstatfs(&self.handle).is_err()
    }

    /// Whether the file has left a volume, or is hidden by `visible`, the id of the mount that its subpath now leads to, if any.
    pub(super) fn is_out_of(&self, volume: &Path, visible: Option<u64>) -> Option<bool> {
        let volume = volume.canonicalize().ok()?;
        let own = statx(CWD, &volume, AtFlags::empty(), StatxFlags::MNT_ID).ok()?.stx_mnt_id;
        let visible = visible.unwrap_or(own);
        let volume = PathBuf::from(&*volume.to_string_lossy());
        // By path, so that renames within the volume do not matter.
        let has_file = |mount: &Mount| {
            let root = Path::new(&mount.root).join(volume.strip_prefix(&mount.point).unwrap_or(Path::new("")));
            mount.device == self.file_system && Path::new(&self.root).starts_with(root)
        };
        let table = by_id(mounts::read().ok()?);
        let mut inner = table.values().filter(|mount| mount.point.starts_with(&volume) && mount.point != volume);
        Some(!(has_file(table.get(&visible)?) || (visible == own && inner.any(has_file))))
    }
}

fn by_id(table: Vec<Mount>) -> HashMap<u64, Mount> {
    table.into_iter().map(|mount| (mount.id, mount)).collect()
}
