//! The layers below the one that is unpacked: a hard link may lead to a file that only they have.
//!
//! Then that file is copied up, with all that it is, as overlayfs does when a container makes such a link.

use std::{
    fs::File,
    os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd},
    path::PathBuf,
};

use rustix::{
    fs::{FileType, Mode, OFlags, ResolveFlags, fstat, getxattr, open, openat2},
    io::Errno,
};

/// The directories of layers, the top one first. They are only read.
pub(super) struct Below(Vec<OwnedFd>);

/// What one layer has at a path.
enum Seen {
    File(File),
    /// It hides what is below, or has something else there.
    Hidden,
    Nothing,
}

impl Below {
    pub(super) fn open(layers: &[PathBuf]) -> Result<Self, Errno> {
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        layers.iter().map(|layer| open(layer.as_path(), flags, Mode::empty())).collect::<Result<_, _>>().map(Self)
    }

    pub(super) fn directories(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        self.0.iter().map(AsFd::as_fd)
    }

    /// The regular file that a container would see at a clean path.
    pub(super) fn find(&self, path: &[u8]) -> Result<Option<File>, Errno> {
        for layer in &self.0 {
            match look(layer, path)? {
                Seen::File(file) => return Ok(Some(file)),
                Seen::Hidden => return Ok(None),
                Seen::Nothing => {}
            }
        }
        Ok(None)
    }
}

fn look(layer: &OwnedFd, path: &[u8]) -> Result<Seen, Errno> {
    let resolve = ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS | ResolveFlags::NO_XDEV;
    let at = |path: &[u8], flags| openat2(layer, path, flags | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty(), resolve);
    let mut is_opaque = false;
    let ends = (0..path.len()).filter(|end| path[*end] == b'/').chain([path.len()]);
    for end in ends {
        let found = match at(&path[..end], OFlags::PATH) {
            Err(Errno::NOENT | Errno::NOTDIR) => return Ok(if is_opaque { Seen::Hidden } else { Seen::Nothing }),
            other => other?,
        };
        let stat = fstat(&found)?;
        match FileType::from_raw_mode(stat.st_mode) {
            FileType::CharacterDevice if stat.st_rdev == 0 => return Ok(Seen::Hidden),
            FileType::RegularFile if end == path.len() => return at(path, OFlags::RDONLY).map(|file| Seen::File(file.into())),
            FileType::Directory if end < path.len() => {
                // Attributes cannot be asked of a descriptor that only names.
                let named = format!("/proc/self/fd/{}", found.as_raw_fd());
                is_opaque |= getxattr(named, "trusted.overlay.opaque", &mut [0u8; 8]).is_ok();
            }
            // A link on the way is followed by the next look, within this layer.
            FileType::Symlink if end < path.len() => {}
            _ => return Ok(Seen::Hidden),
        }
    }
    Ok(Seen::Nothing)
}
