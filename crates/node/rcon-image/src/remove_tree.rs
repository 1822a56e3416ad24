//! Removes a directory with all in it, however deep it is.
//!
//! What a container leaves is as deep as it likes: a few bytes a level make more levels than a thread's stack, a process's descriptors or
//! the longest path have room for. So what lies deeper than [`DEEPEST`] is first moved up, to the directory that goes.

use std::{
    io,
    os::fd::{AsFd, BorrowedFd, OwnedFd},
    path::Path,
};

use rustix::{
    fs::{AtFlags, CWD, Dir, FileType, Mode, OFlags, RenameFlags, openat, renameat_with, unlinkat},
    io::Errno,
};

/// Levels that are walked one in the other, each with a descriptor and a frame on the stack.
const DEEPEST: u32 = 64;

/// Removes a directory with all in it; links are removed, not followed.
///
/// # Errors
/// When it is not there, is no directory, or something in it cannot be removed.
pub fn remove_tree(path: &Path) -> io::Result<()> {
    let top = open(CWD, path)?;
    let mut moved = 0;
    loop {
        let before = moved;
        empty(&top, &top, 0, &mut moved)?;
        if moved == before {
            break;
        }
    }
    Ok(unlinkat(CWD, path, AtFlags::REMOVEDIR)?)
}

fn open(parent: BorrowedFd<'_>, name: impl rustix::path::Arg) -> rustix::io::Result<OwnedFd> {
    openat(parent, name, OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty())
}

/// Empties a directory; what it has below [`DEEPEST`] is in `top` afterwards, and counted in `moved`.
fn empty(directory: &OwnedFd, top: &OwnedFd, depth: u32, moved: &mut u64) -> io::Result<()> {
    for entry in Dir::read_from(directory)? {
        let entry = entry?;
        let name = entry.file_name();
        if matches!(name.to_bytes(), b"." | b"..") {
            continue;
        }
        let unlinked = match entry.file_type() {
            FileType::Directory => Err(Errno::ISDIR),
            _ => unlinkat(directory, name, AtFlags::empty()),
        };
        match unlinked {
            // Some file systems do not say what an entry is before one asks.
            Err(Errno::ISDIR) if depth < DEEPEST => {
                empty(&open(directory.as_fd(), name)?, top, depth + 1, moved)?;
                unlinkat(directory, name, AtFlags::REMOVEDIR)?;
            }
            Err(Errno::ISDIR) => move_up(directory, name, top, moved)?,
            other => other?,
        }
    }
    Ok(())
}

/// Moves a directory to the top, under a name that nothing there has.
fn move_up(directory: &OwnedFd, name: &std::ffi::CStr, top: &OwnedFd, moved: &mut u64) -> io::Result<()> {
    loop {
        *moved += 1;
        match renameat_with(directory, name, top, format!("moved-up-{moved}"), RenameFlags::NOREPLACE) {
            Err(Errno::EXIST) => {}
            other => return Ok(other?),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::symlink};

    use super::*;

    /// Makes directories, one in the other.
    fn dig(top: &Path, levels: u32) {
        let mut here = open(CWD, top).unwrap();
        for _ in 0..levels {
            rustix::fs::mkdirat(&here, "d", Mode::RWXU).unwrap();
            here = open(here.as_fd(), "d").unwrap();
        }
        rustix::fs::mkdirat(&here, "moved-up-1", Mode::RWXU).unwrap();
    }

    #[test]
    fn a_tree_of_any_depth_goes_and_nothing_that_its_links_lead_to() {
        let dir = tempfile::tempdir().unwrap();
        let (kept, doomed) = (dir.path().join("kept"), dir.path().join("doomed"));
        fs::create_dir(&kept).unwrap();
        fs::write(kept.join("file"), "x").unwrap();
        fs::create_dir_all(doomed.join("moved-up-2")).unwrap();
        fs::write(doomed.join("moved-up-2/file"), "x").unwrap();
        symlink(&kept, doomed.join("link")).unwrap();
        // More levels than a path has room for, and many times what is walked at once.
        dig(&doomed, 5_000);
        remove_tree(&doomed).unwrap();
        assert!(!doomed.exists());
        assert_eq!(fs::read(kept.join("file")).unwrap(), b"x");
        assert_eq!(remove_tree(&doomed).unwrap_err().kind(), io::ErrorKind::NotFound);
        assert!(remove_tree(&kept.join("file")).is_err());
    }
}
