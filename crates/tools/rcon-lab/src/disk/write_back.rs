//! Cuts the power of a [`DataDisk::WriteBack`](crate::DataDisk::WriteBack): its ext4 is shut down without writing the page cache or the
//! running journal transaction, as xfstests do it. The next mount replays what the journal had committed.

#![allow(unsafe_code)]

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use nix::sys::stat::{major, minor};
use nix::sys::statfs::{EXT4_SUPER_MAGIC, fstatfs};

use crate::error::LabError;

/// No timer commits the journal during a test, and no thread fills the image with empty inode tables.
pub const MOUNT_OPTIONS: &str = "loop,commit=3600,noinit_itable";

/// `EXT4_IOC_SHUTDOWN` of `linux/ext4.h`.
const SHUTDOWN: nix::sys::ioctl::ioctl_num_type = nix::request_code_read!(b'X', 125, size_of::<u32>());
/// `EXT4_GOING_FLAGS_NOLOGFLUSH`
const NO_LOG_FLUSH: u32 = 2;

/// Shuts down the file system of `directory`. Refuses any but an ext4 on a loop device that is backed by `image`.
pub fn shut_down(directory: &Path, image: &Path) -> Result<(), LabError> {
    let opened = File::open(directory).map_err(|error| LabError::file("open", directory, error))?;
    if !is_on_image(&opened, image) {
        return Err(LabError::Invalid(format!("`{}` is not on the disk image `{}`", directory.display(), image.display())));
    }
    let flags = NO_LOG_FLUSH;
    // SAFETY: the descriptor is open, and the kernel reads one `u32` from the pointer.
    match unsafe { libc::ioctl(opened.as_raw_fd(), SHUTDOWN, &raw const flags) } {
        0 => Ok(()),
        _ => Err(LabError::file("shut down the file system of", directory, io::Error::last_os_error())),
    }
}

/// Asks the descriptor, not a path, so no mount can change between the check and the shutdown.
fn is_on_image(opened: &File, image: &Path) -> bool {
    let backing_file = || {
        let device = opened.metadata().ok()?.dev();
        fs::read_to_string(format!("/sys/dev/block/{}:{}/loop/backing_file", major(device), minor(device))).ok()
    };
    fstatfs(opened).is_ok_and(|found| found.filesystem_type() == EXT4_SUPER_MAGIC)
        && backing_file().is_some_and(|file| image.canonicalize().is_ok_and(|image| Path::new(file.trim_end()) == image))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_beside_the_image_is_not_on_it() {
        let directory = tempfile::tempdir().unwrap();
        let image = directory.path().join("disk.img");
        fs::write(&image, "").unwrap();
        assert!(!is_on_image(&File::open(directory.path()).unwrap(), &image));
    }
}
