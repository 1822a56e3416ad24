//! The owner, mode, time and extended attributes of a file.

use std::os::fd::AsFd;

use rcon_image::unpack::is_allowed_attribute;
use rustix::{
    fs::{self, AtFlags, Gid, Mode, Stat, Timespec, Timestamps, Uid, XattrFlags},
    io::{Errno, Result},
};

use crate::owner::Owner;

/// Names and values, sorted.
pub type Attributes = Vec<(Vec<u8>, Vec<u8>)>;

#[derive(Debug, Clone)]
pub struct Metadata {
    pub owner: Owner,
    /// The twelve permission bits.
    pub mode: u32,
    pub modified: Timespec,
    pub attributes: Attributes,
}

impl Metadata {
    pub fn new(stat: &Stat, attributes: Attributes) -> Self {
        let modified = Timespec { tv_sec: stat.st_mtime, tv_nsec: stat.st_mtime_nsec as _ };
        Self { owner: Owner { uid: stat.st_uid, gid: stat.st_gid }, mode: stat.st_mode & 0o7777, modified, attributes }
    }

    /// Sets all of it on a file or directory. The owner comes first, because chown(2) clears set-user-id and capabilities.
    pub fn set(&self, file: impl AsFd) -> Result<()> {
        set_owner(&file, self.owner)?;
        fs::fchmod(&file, Mode::from_raw_mode(self.mode))?;
        for (name, value) in &self.attributes {
            fs::fsetxattr(&file, name.as_slice(), value, XattrFlags::empty())?;
        }
        fs::futimens(&file, &self.times())
    }

    /// For a symbolic link or special file, which must not be opened.
    pub fn set_owner_and_time_at(&self, parent: impl AsFd, name: &[u8]) -> Result<()> {
        fs::chownat(&parent, name, Some(Uid::from_raw(self.owner.uid)), Some(Gid::from_raw(self.owner.gid)), AtFlags::SYMLINK_NOFOLLOW)?;
        fs::utimensat(&parent, name, &self.times(), AtFlags::SYMLINK_NOFOLLOW)
    }

    pub fn times(&self) -> Timestamps {
        Timestamps { last_access: self.modified, last_modification: self.modified }
    }
}

pub fn set_owner(file: impl AsFd, owner: Owner) -> Result<()> {
    fs::fchown(file, Some(Uid::from_raw(owner.uid)), Some(Gid::from_raw(owner.gid)))
}

/// The extended attributes of a file that a layer can hold.
pub fn attributes(file: impl AsFd) -> Result<Attributes> {
    let mut names = match fs::flistxattr_query(&file) {
        Ok(0) | Err(Errno::NOTSUP) => return Ok(Vec::new()),
        length => vec![0_u8; length?],
    };
    let length = fs::flistxattr(&file, &mut names[..])?;
    let mut attributes = Vec::new();
    for name in names[..length].split(|byte| *byte == 0).filter(|name| is_allowed_attribute(name)) {
        let mut value = vec![0_u8; fs::fgetxattr_query(&file, name)?];
        let length = fs::fgetxattr(&file, name, &mut value[..])?;
        value.truncate(length);
        attributes.push((name.to_vec(), value));
    }
    attributes.sort_unstable();
    Ok(attributes)
}
