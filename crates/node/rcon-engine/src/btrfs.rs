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

/// `struct btrfs_ioctl_get_subvol_rootref_args`.
#[repr(C)]
struct Children {
    first_id: u64,
    found: [[u64; 2]; 255],
    count: u8,
    padding: [u8; 7],
}

/// `struct btrfs_ioctl_get_subvol_info_args`. The numbers are those of transactions.
#[repr(C)]
#[derive(Default)]
pub(crate) struct Subvolume {
    id: u64,
    name: [u64; 32],
    place: [u64; 2],
    /// The last committed one that has changed its tree.
    pub(crate) generation: u64,
    flags: u64,
    uuid: [u8; 16],
    /// Zeros unless it was made as a snapshot of another subvolume.
    pub(crate) parent_uuid: [u8; 16],
    received_uuid: [u8; 16],
    /// The last one that has changed an inode, committed or not. A snapshot inherits it.
    pub(crate) changed: u64,
    pub(crate) created: u64,
    unused: [u64; 18],
}

/// `struct btrfs_ioctl_scrub_args`.
#[repr(C)]
struct Scrub {
    device: u64,
    range: [u64; 2],
    flags: u64,
    amounts: [u64; 4],
    /// Of reads, of checksums and of the headers of tree nodes.
    errors: [u64; 3],
    other_counters: [u64; 6],
    last_physical: u64,
    unused: [u64; 110],
}

const _: () = assert!(size_of::<Subvolume>() == 504 && size_of::<Scrub>() == 1024);

const SCRUB_READ_ONLY: u64 = 1;
const READ_ONLY: u64 = 2;
const ENABLE: u64 = 1;
const LIMIT_REFERENCED: u64 = 1;

const SUBVOLUME_CREATE: libc::c_ulong = nix::request_code_write!(0x94, 14, size_of::<Arguments>());
const SUBVOLUME_DESTROY: libc::c_ulong = nix::request_code_write!(0x94, 15, size_of::<Arguments>());
const SNAPSHOT_CREATE: libc::c_ulong = nix::request_code_write!(0x94, 23, size_of::<Arguments2>());
const RESIZE: libc::c_ulong = nix::request_code_write!(0x94, 3, size_of::<Arguments>());
const SYNC: libc::c_ulong = nix::request_code_none!(0x94, 8);
const SUBVOLUME_FLAGS: libc::c_ulong = nix::request_code_read!(0x94, 25, size_of::<u64>());
const SUBVOLUME_SET_FLAGS: libc::c_ulong = nix::request_code_write!(0x94, 26, size_of::<u64>());
const SUBVOLUME_CHILDREN: libc::c_ulong = nix::request_code_readwrite!(0x94, 61, size_of::<Children>());
const SUBVOLUME_INFO: libc::c_ulong = nix::request_code_read!(0x94, 60, size_of::<Subvolume>());
const SCRUB: libc::c_ulong = nix::request_code_readwrite!(0x94, 27, size_of::<Scrub>());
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
    snapshot_with(source, path, 0)
}

/// The same, read-only. It is on disk when this returns.
pub(crate) fn read_only_snapshot(source: &Path, path: &Path) -> io::Result<()> {
    snapshot_with(source, path, READ_ONLY)
}

pub(crate) fn is_read_only(subvolume: &Path) -> io::Result<bool> {
    let mut flags = 0_u64;
    call(&File::open(subvolume)?, SUBVOLUME_FLAGS, &mut flags).map(|()| flags & READ_ONLY != 0)
}

/// A change is on disk when this returns.
pub(crate) fn set_read_only(subvolume: &Path, read_only: bool) -> io::Result<()> {
    let mut flags = if read_only { READ_ONLY } else { 0 };
    call(&File::open(subvolume)?, SUBVOLUME_SET_FLAGS, &mut flags)
}

/// Whether a subvolume contains others, which its snapshots omit.
pub(crate) fn has_nested(subvolume: &Path) -> io::Result<bool> {
    let mut children = Children { first_id: 0, found: [[0; 2]; 255], count: 0, padding: [0; 7] };
    match call(&File::open(subvolume)?, SUBVOLUME_CHILDREN, &mut children) {
        Err(error) if error.raw_os_error() == Some(libc::EOVERFLOW) => Ok(true),
        other => other.map(|()| children.count > 0),
    }
}

pub(crate) fn subvolume(path: &Path) -> io::Result<Subvolume> {
    let mut found = Subvolume::default();
    call(&File::open(path)?, SUBVOLUME_INFO, &mut found)?;
    Ok(found)
}

/// Reads the chunks that overlap a range of a file system's only device. Returns how far it has read, or none if a block is bad.
pub(crate) fn scrub(directory: &File, start: u64, end: u64) -> io::Result<Option<u64>> {
    let mut scrub = Scrub {
        device: 1,
        range: [start, end],
        flags: SCRUB_READ_ONLY,
        amounts: [0; 4],
        errors: [0; 3],
        other_counters: [0; 6],
        last_physical: 0,
        unused: [0; 110],
    };
    match call(directory, SCRUB, &mut scrub) {
        // The trees that list the blocks cannot be read.
        Err(error) if matches!(error.raw_os_error(), Some(libc::EIO | libc::EUCLEAN)) => Ok(None),
        other => other.map(|()| (scrub.errors == [0; 3]).then_some(scrub.last_physical.max(end))),
    }
}

/// Gives a file system a size in bytes, or with `max` that of its device.
pub(crate) fn resize(path: &Path, size: &str) -> io::Result<()> {
    call(&File::open(path)?, RESIZE, &mut Arguments { fd: 0, name: filled(OsStr::new(size)) })
}

/// Syncs a file system, and has the kernel begin to free the space of removed subvolumes.
pub(crate) fn sync(path: &Path) -> io::Result<()> {
    call(&File::open(path)?, SYNC, &mut ())
}

fn snapshot_with(source: &Path, path: &Path, flags: u64) -> io::Result<()> {
    let (parent, name) = place(path)?;
    let source = File::open(source)?;
    let mut arguments = Arguments2 { fd: source.as_raw_fd().into(), transaction: 0, flags, unused: [0; 4], name: filled(name) };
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
