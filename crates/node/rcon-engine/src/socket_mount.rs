//! Replaces the bind mount of a unix socket inside a running container.
//!
//! A bind mount holds an inode, and a daemon that restarts listens on a new one. Without this, the container could never connect again.

use std::{
    fs::{self, File},
    io,
    os::{
        fd::{AsRawFd, OwnedFd},
        unix::fs::{FileTypeExt, MetadataExt},
    },
    path::{Path, PathBuf},
    thread,
};

use nix::{
    mount::{MntFlags, MsFlags, mount, umount2},
    sched::{CloneFlags, setns, unshare},
};
use rustix::{
    fs::{CWD, FileType, fstat},
    mount::{MoveMountFlags, OpenTreeFlags, move_mount, open_tree},
    process::fchdir,
};

use crate::rootfs::RootFs;

/// The real path of `source`, if that is a socket below `directory`.
pub(crate) fn socket_below(directory: &Path, source: &Path) -> Option<PathBuf> {
    // Other sources are not looked at: they may be on a file server that hangs.
    source.extension().filter(|extension| *extension == "sock")?;
    let path = source.canonicalize().ok()?;
    (path.starts_with(directory.canonicalize().ok()?) && fs::metadata(&path).ok()?.file_type().is_socket()).then_some(path)
}

/// Mounts `socket` on `target` in the mount namespace of process `pid`, if a deleted socket is mounted there. Blocks.
pub(crate) fn refresh(pid: u32, socket: &Path, target: &Path, read_only: bool) -> io::Result<()> {
    // The thread ends in the container's namespace, so it must not be one of a pool.
    thread::scope(|scope| {
        let thread = thread::Builder::new().name("mounts".into()).spawn_scoped(scope, || replace(pid, socket, target, read_only))?;
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

fn replace(pid: u32, socket: &Path, target: &Path, read_only: bool) -> io::Result<()> {
    let root = RootFs::open(Path::new(&format!("/proc/{pid}/root")))?;
    let namespace = File::open(format!("/proc/{pid}/ns/mnt"))?;
    let descriptors = File::open("/proc/thread-self/fd")?;
    let device = fs::metadata(socket)?.dev();
    let tree = open_tree(CWD, socket, OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC)?;
    unshare(CloneFlags::CLONE_FS)?;
    setns(&namespace, CloneFlags::CLONE_NEWNS)?;
    // From here on, the number of a descriptor is a path to it. The container's own /proc cannot be trusted for that.
    fchdir(&descriptors)?;
    let path_of = |descriptor: &OwnedFd| descriptor.as_raw_fd().to_string();

    // The container decides where the path leads, so nothing is unmounted but a deleted socket of our file system.
    let Some(current) = root.find(target, true)? else { return Ok(()) };
    let status = fstat(&current)?;
    if FileType::from_raw_mode(status.st_mode) == FileType::Socket && status.st_dev == device && status.st_nlink == 0 {
        umount2(path_of(&current).as_str(), MntFlags::MNT_DETACH)?;
    }
    // The bare mount point is also what a daemon leaves that was killed at this line.
    let Some(mount_point) = root.find(target, true)? else { return Ok(()) };
    if FileType::from_raw_mode(fstat(&mount_point)?.st_mode) != FileType::RegularFile {
        return Ok(());
    }
    move_mount(&tree, "", &mount_point, "", MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH | MoveMountFlags::MOVE_MOUNT_T_EMPTY_PATH)?;
    let change = |flags: MsFlags| mount(None::<&str>, path_of(&tree).as_str(), None::<&str>, flags, None::<&str>);
    change(MsFlags::MS_PRIVATE)?;
    if read_only {
        change(MsFlags::MS_BIND | MsFlags::MS_REMOUNT | MsFlags::MS_RDONLY)?;
    }
    Ok(())
}
