//! Reads and copies extended attributes, also of files that cannot be opened: symbolic links, devices and FIFOs.

use std::os::fd::{AsRawFd, BorrowedFd};

use rustix::{
    fs::{XattrFlags, fgetxattr, flistxattr, lgetxattr, llistxattr, lsetxattr},
    io::Errno,
};

use crate::{
    limits::XATTR_BYTES,
    unpack::{entry::Attributes, metadata::set_mode},
};

/// The attributes of an open file or directory.
pub(crate) fn of_file(file: BorrowedFd<'_>) -> Result<Attributes, Errno> {
    read(|names| flistxattr(file, names), |name, value| fgetxattr(file, name, value))
}

/// The attributes of a name in a directory. A link is not followed.
pub fn of_name(directory: BorrowedFd<'_>, name: &[u8]) -> Result<Attributes, Errno> {
    let path = path_at(directory, name);
    read(|names| llistxattr(&path[..], names), |name, value| lgetxattr(&path[..], name, value))
}

/// Gives the link, device or FIFO `name` in `to` this mode, and the attributes that it has in `from`. Returns those that `to` cannot store.
///
/// # Errors
/// When they cannot be read, or not be set for another reason.
pub fn copy_special_attributes(from: BorrowedFd<'_>, to: BorrowedFd<'_>, name: &[u8], mode: u32) -> Result<Vec<Vec<u8>>, Errno> {
    set_mode(to, name, mode)?;
    let (path, mut refused) = (path_at(to, name), Vec::new());
    for (attribute, value) in of_name(from, name)? {
        match lsetxattr(&path[..], &attribute[..], &value, XattrFlags::empty()) {
            Err(Errno::NOTSUP) => refused.push(attribute),
            other => other?,
        }
    }
    Ok(refused)
}

/// A path for the system calls that take no directory descriptor.
pub(crate) fn path_at(directory: BorrowedFd<'_>, name: &[u8]) -> Vec<u8> {
    [format!("/proc/self/fd/{}/", directory.as_raw_fd()).as_bytes(), name].concat()
}

fn read(
    list: impl Fn(&mut [u8]) -> Result<usize, Errno>,
    get: impl Fn(&[u8], &mut [u8]) -> Result<usize, Errno>,
) -> Result<Attributes, Errno> {
    let mut names = vec![0; XATTR_BYTES];
    let length = match list(&mut names) {
        Err(Errno::NOTSUP) => 0,
        other => other?,
    };
    let mut attributes = Vec::new();
    for name in names[..length].split(|byte| *byte == 0).filter(|name| !name.is_empty()) {
        let mut value = vec![0; XATTR_BYTES];
        match get(name, &mut value) {
            // It was removed after the listing.
            Err(Errno::NODATA) => continue,
            other => value.truncate(other?),
        }
        attributes.push((name.to_vec(), value));
    }
    Ok(attributes)
}
