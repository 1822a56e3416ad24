//! Atomic file replacement ([`Replace`]), and disk space that the daemon sets aside, so that it can start and remove things on a full disk.
//!
//! Whatever filled the disk usually keeps writing, and takes any block that becomes free. So reserved space is used in place where
//! possible: a file that is updated has blocks allocated beyond its end ([`preallocate`]), and a file that is replaced as a whole is
//! swapped with a spare file of the [`Reserve`]. Only where that cannot work is space released to the file system ([`Reserve::retry`]).

pub mod mounts;
mod replace;
mod reserve;

use std::{error::Error, fs::File, io, os::unix::fs::MetadataExt, path::Path};

use rustix::{
    fs::{fstatvfs, statvfs},
    io::Errno,
};

pub use replace::{Replace, sync_directory};
pub use reserve::{Priority, Reserve, create_empty, replace_if_full};

/// The unit of `st_blocks` in bytes (stat(2)).
const BLOCK_BYTES: u64 = 512;

/// Whether an error or one of its causes says that a file system is out of blocks or inodes, or over its quota.
#[must_use]
pub fn is_full(error: &(dyn Error + 'static)) -> bool {
    std::iter::successors(Some(error), |&error| error.source())
        .filter_map(|error| error.downcast_ref::<io::Error>())
        .any(|error| matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded))
}

/// Treats an operation on a file that does not exist as done, which makes a removal idempotent.
///
/// # Errors
/// Every other error of `outcome`.
pub fn ignore_missing(outcome: io::Result<()>) -> io::Result<()> {
    match outcome {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

/// The bytes that new files can take on the file system of `path`, not counting root's reserved blocks. 0 without a free inode.
///
/// # Errors
/// When the path does not exist.
pub fn available_bytes(path: &Path) -> io::Result<u64> {
    let disk = statvfs(path)?;
    // A file system that allocates inodes dynamically reports a total of 0.
    let lacks_inodes = disk.f_files > 0 && disk.f_favail == 0;
    Ok(if lacks_inodes { 0 } else { disk.f_bavail.saturating_mul(disk.f_frsize) })
}

/// The bytes that a file occupies on disk, including those allocated beyond its end.
#[must_use]
pub fn allocated_bytes(metadata: &std::fs::Metadata) -> u64 {
    metadata.blocks().saturating_mul(BLOCK_BYTES)
}

/// Allocates the first `bytes` of a file without changing its length, so that writes there succeed on a full disk. Truncating the file
/// frees the blocks again. A copy-on-write file system needs new blocks for overwrites regardless.
///
/// # Errors
/// `StorageFull` when the disk lacks the space, `Unsupported` when the file system cannot preallocate.
pub fn preallocate(file: &File, bytes: u64) -> io::Result<()> {
    let missing = bytes.saturating_sub(allocated_bytes(&file.metadata()?));
    if missing == 0 {
        return Ok(());
    }
    // A failed fallocate keeps what it got, which would be the rest of the disk.
    let disk = fstatvfs(file)?;
    if disk.f_blocks > 0 && disk.f_bfree.saturating_mul(disk.f_frsize) < missing {
        return Err(Errno::NOSPC.into());
    }
    #[cfg(target_os = "linux")]
    rustix::fs::fallocate(file, rustix::fs::FallocateFlags::KEEP_SIZE, 0, bytes)?;
    // OpenZFS reports success, and allocates nothing. Systems other than Linux lack the call.
    if cfg!(not(target_os = "linux")) || allocated_bytes(&file.metadata()?) == 0 { Err(Errno::OPNOTSUPP.into()) } else { Ok(()) }
}

#[cfg(test)]
mod tests;
