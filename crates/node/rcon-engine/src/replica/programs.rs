//! What replicas need of the host.

use std::{
    env, fs, io,
    path::{Path, PathBuf},
    process::{Command, ExitStatus, Stdio},
};

use super::loop_device::CONTROL;

/// `ZFS_SUPER_MAGIC` of OpenZFS.
const ZFS_MAGIC: rustix::fs::FsWord = 0x2fc1_2fc1;

/// Whether this host can hold volumes with a standby. It loads no module.
///
/// # Errors
/// What the host lacks.
pub fn replica_support(data_dir: &Path) -> Result<(), String> {
    if rustix::fs::statfs(data_dir).is_ok_and(|found| found.f_type == ZFS_MAGIC) {
        return Err("its data directory is on ZFS, which cannot allocate the space of an image".to_owned());
    }
    let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
    let module = format!("/lib/modules/{}/kernel/fs/btrfs", read("/proc/sys/kernel/osrelease").trim_end());
    if !read("/proc/filesystems").contains("\tbtrfs\n") && !fs::read_dir(module).is_ok_and(|mut files| files.next().is_some()) {
        return Err("the kernel has no btrfs".to_owned());
    }
    if !Path::new(CONTROL).exists() {
        return Err(format!("there is no {CONTROL}"));
    }
    find("btrfs").and(find("mkfs.btrfs")).map(drop).map_err(|error| error.to_string())
}

/// A program of btrfs-progs, with a pipe for its messages.
pub(super) fn command(name: &str) -> io::Result<Command> {
    let mut command = Command::new(find(name)?);
    command.env_clear().stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
    Ok(command)
}

/// The error of a program that has failed.
pub(super) fn outcome(status: ExitStatus, messages: &[u8]) -> io::Result<()> {
    if status.success() {
        return Ok(());
    }
    Err(io::Error::other(format!("{} ({status})", String::from_utf8_lossy(messages).trim().replace('\n', "; "))))
}

fn find(name: &str) -> io::Result<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    let directories = env::split_paths(&path).chain(["/usr/sbin", "/usr/bin", "/sbin", "/bin"].map(PathBuf::from));
    let found = directories.map(|directory| directory.join(name)).find(|program| program.is_file());
    found.ok_or_else(|| io::Error::other("the package btrfs-progs is not installed"))
}
