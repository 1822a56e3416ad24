//! Subvolumes of btrfs (ioctl numbers and structures of linux/btrfs.h).
#![allow(unsafe_code)]

use std::{
    ffi::OsStr,
    fs::File,
    io,
    os::{fd::AsRawFd, unix::ffi::OsStrExt},
    path::Path,
};

use nix::{libc, sys::statfs::statfs};

/// Whether a directory is on btrfs.
pub(crate) fn is_btrfs(path: &Path) -> bool {
    statfs(path).is_ok_and(|found| found.filesystem_type() == nix::sys::statfs::BTRFS_SUPER_MAGIC)
}

const NAME_BYTES: usize = 4088;
const NAME_BYTES_2: usize = 4040;
const SUBVOLUME_NAME_BYTES: usize = 255;

/// `struct btrfs_ioctl_vol_args`.
#[repr(C)]
struct Arguments {
    fd: i64,
    name: [u8; NAME_BYTES],
}

/// `struct btrfs_ioctl_vol_args_v2`.
#[repr(C)]
struct Arguments2 {
    fd: i64,
    transaction: u64,
    flags: u64,
    unused: [u64; 4],
    name: [u8; NAME_BYTES_2],
}

/// `struct btrfs_ioctl_quota_ctl_args`.
#[repr(C)]
struct QuotaControl {
    command: u64,
    status: u64,
}

/// `struct btrfs_ioctl_qgroup_limit_args`.
#[repr(C)]
struct QuotaLimit {
    group: u64,
    flags: u64,
    most_referenced: u64,
    most_exclusive: u64,
    reserved_referenced: u64,
    reserved_exclusive: u64,
}

const ENABLE: u64 = 1;
const LIMIT_REFERENCED: u64 = 1;

const SUBVOLUME_CREATE: libc::c_ulong = nix::request_code_write!(0x94, 14, size_of::<Arguments>());
const SUBVOLUME_DESTROY: libc::c_ulong = nix::request_code_write!(0x94, 15, size_of::<Arguments>());
const SNAPSHOT_CREATE: libc::c_ulong = nix::request_code_write!(0x94, 23, size_of::<Arguments2>());
const QUOTA_CONTROL: libc::c_ulong = nix::request_code_readwrite!(0x94, 40, size_of::<QuotaControl>());
const QUOTA_RESCAN_WAIT: libc::c_ulong = nix::request_code_none!(0x94, 46);
const QUOTA_LIMIT: libc::c_ulong = nix::request_code_read!(0x94, 43, size_of::<QuotaLimit>());

/// Makes an empty subvolume.
pub(crate) fn create(path: &Path) -> io::Result<()> {
    let (parent, name) = place(path)?;
    call(&parent, SUBVOLUME_CREATE, &mut Arguments { fd: 0, name: filled(name) })
}

/// Makes a subvolume with all that another one has; both share it until one of them changes it.
pub(crate) fn snapshot(source: &Path, path: &Path) -> io::Result<()> {
    let (parent, name) = place(path)?;
    let source = File::open(source)?;
    let mut arguments = Arguments2 { fd: source.as_raw_fd().into(), transaction: 0, flags: 0, unused: [0; 4], name: filled(name) };
    call(&parent, SNAPSHOT_CREATE, &mut arguments)
}

/// Removes a subvolume with all that is in it; one that is not there is no error.
pub(crate) fn remove(path: &Path) -> io::Result<()> {
    let (parent, name) = place(path)?;
    rcon_disk::ignore_missing(call(&parent, SUBVOLUME_DESTROY, &mut Arguments { fd: 0, name: filled(name) }))
}

/// Has the kernel count what subvolumes hold, and waits until it has counted what is there: the first time, that takes as long as there is much.
pub(crate) fn count(path: &Path) -> io::Result<()> {
    let directory = File::open(path)?;
    begin_to_count(&directory)?;
    call(&directory, QUOTA_RESCAN_WAIT, &mut ())
}

/// Does nothing where that has begun.
fn begin_to_count(directory: &File) -> io::Result<()> {
    call(directory, QUOTA_CONTROL, &mut QuotaControl { command: ENABLE, status: 0 })
}

/// Limits what a subvolume may hold, shared data included. Until [`count`] is done, the kernel takes it to hold less than it does.
pub(crate) fn limit(path: &Path, bytes: u64) -> io::Result<()> {
    let directory = File::open(path)?;
    // Somebody may have switched it off.
    begin_to_count(&directory)?;
    let mut limit = QuotaLimit {
        // That of the directory's subvolume.
        group: 0,
        flags: LIMIT_REFERENCED,
        most_referenced: bytes,
        most_exclusive: 0,
        reserved_referenced: 0,
        reserved_exclusive: 0,
    };
    call(&directory, QUOTA_LIMIT, &mut limit)
}

fn place(path: &Path) -> io::Result<(File, &OsStr)> {
    let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else { return Err(io::ErrorKind::InvalidInput.into()) };
    if name.len() > SUBVOLUME_NAME_BYTES {
        return Err(io::ErrorKind::InvalidFilename.into());
    }
    Ok((File::open(parent)?, name))
}

fn filled<const N: usize>(name: &OsStr) -> [u8; N] {
    let mut bytes = [0; N];
    bytes[..name.len()].copy_from_slice(name.as_bytes());
    bytes
}

fn call<T>(directory: &File, request: libc::c_ulong, arguments: &mut T) -> io::Result<()> {
    // SAFETY: each request takes a pointer to its structure, which outlives the call.
    match unsafe { libc::ioctl(directory.as_raw_fd(), request, std::ptr::from_mut(arguments)) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}
