//! One tmpfs for each task with secrets or configs, at `secrets/TASK` in the run directory. It outlives the daemon, but not a reboot.
//!
//! Files are named by their position in the task's template. Below the tmpfs are empty files of the same names, so that the container's
//! bind mounts have a source before the data has arrived and after it was withdrawn.

use std::{
    ffi::CString,
    fs::{self, DirBuilder, Permissions},
    io::{self, Write as _},
    os::unix::fs::{DirBuilderExt, PermissionsExt, fchown},
    path::{Path, PathBuf},
};

use rcon_proto::{Bytes, secrets::DEFAULT_MODE, v1};
use rcon_types::{Failure, FailureKind, IdMap, TaskId};
use rustix::{
    io::Errno,
    mount::{MountFlags, UnmountFlags, mount, unmount},
};

/// Written to the tmpfs last: its files are whole.
const COMPLETE: &str = "complete";
/// The largest page of the supported architectures. A file takes whole pages.
const PAGE_BYTES: usize = 64 << 10;

/// The content of a secret or config, with its owner on the host.
pub struct File {
    content: Bytes,
    uid: u32,
    gid: u32,
    mode: u32,
}

impl File {
    /// `ids` is the map of the container's user namespace, if it has one.
    pub fn new(used: &v1::SecretReference, content: Bytes, ids: Option<IdMap>) -> Result<Self, Failure> {
        let owner = ids.map_or(Some((used.uid, used.gid)), |ids| ids.users.on_host(used.uid).zip(ids.groups.on_host(used.gid)));
        let (uid, gid) = owner.ok_or_else(|| {
            let message = format!("the owner of {} `{}` does not exist in the task's user namespace", used.kind().noun(), used.name);
            Failure::new(FailureKind::InvalidArgument, message).hint("give a uid and gid within the node's userns_remap range")
        })?;
        Ok(Self { content, uid, gid, mode: used.mode.unwrap_or(DEFAULT_MODE) })
    }
}

/// The directories of all tasks. Its methods block.
#[derive(Debug, Clone)]
pub struct SecretFiles {
    root: PathBuf,
}

impl SecretFiles {
    /// Those below a directory, which is made when it is needed.
    pub const fn new(root: PathBuf) -> Self {
        Self { root }
    }

    /// All tasks that have a directory.
    pub fn tasks(&self) -> Vec<TaskId> {
        let entries = fs::read_dir(&self.root).into_iter().flatten().flatten();
        entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect()
    }

    /// The file of a task's secret or config at this position.
    pub fn path(&self, task: TaskId, number: usize) -> PathBuf {
        self.directory(task).join(number.to_string())
    }

    /// Whether the task's tmpfs is mounted and has all its files.
    pub fn is_complete(&self, task: TaskId) -> bool {
        self.directory(task).join(COMPLETE).exists()
    }

    /// Leaves the task with `count` empty files and no tmpfs.
    pub fn reserve(&self, task: TaskId, count: usize) -> io::Result<()> {
        let directory = self.directory(task);
        unmount_all(&directory)?;
        DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
        (0..count).try_for_each(|number| fs::File::create(self.path(task, number)).map(drop))
    }

    /// Mounts a new tmpfs for the task and writes its files.
    pub fn write(&self, task: TaskId, files: &[File]) -> io::Result<()> {
        self.reserve(task, files.len())?;
        let directory = self.directory(task);
        mount_tmpfs(&directory, files.iter().map(|file| file.content.len().next_multiple_of(PAGE_BYTES)).sum::<usize>() + PAGE_BYTES)?;
        for (number, file) in files.iter().enumerate() {
            // Fails on the empty file if the tmpfs should be gone, so that data never lands below it.
            let mut opened = fs::File::create_new(self.path(task, number))?;
            opened.write_all(&file.content)?;
            fchown(&opened, Some(file.uid), Some(file.gid))?;
            opened.set_permissions(Permissions::from_mode(file.mode))?;
        }
        fs::File::create(directory.join(COMPLETE)).map(drop)
    }

    /// Removes all that a task has here.
    pub fn remove(&self, task: TaskId) -> io::Result<()> {
        let directory = self.directory(task);
        if !directory.exists() {
            return Ok(());
        }
        unmount_all(&directory)?;
        fs::remove_dir_all(directory)
    }

    fn directory(&self, task: TaskId) -> PathBuf {
        self.root.join(task.to_string())
    }
}

/// Without `noexec`, since a config may be a script.
fn mount_tmpfs(directory: &Path, size_bytes: usize) -> io::Result<()> {
    let with = |more: &str| -> io::Result<()> {
        let options = CString::new(format!("mode=0700,size={size_bytes}{more}"))?;
        Ok(mount("tmpfs", directory, "tmpfs", MountFlags::NOSUID | MountFlags::NODEV, options.as_c_str())?)
    };
    // `noswap` needs Linux 6.4 and the initial user namespace.
    with(",noswap").or_else(|error| if error.kind() == io::ErrorKind::InvalidInput { with("") } else { Err(error) })
}

fn unmount_all(directory: &Path) -> io::Result<()> {
    loop {
        match unmount(directory, UnmountFlags::DETACH | UnmountFlags::NOFOLLOW) {
            Ok(()) => {}
            Err(Errno::INVAL | Errno::NOENT) => return Ok(()),
            Err(error) => return Err(error.into()),
        }
    }
}
