//! How much a container's own files may take on XFS and ext4: those of one project, which all files belong to that are made below its
//! directories (linux/fs.h, quotactl_fd(2)).
#![allow(unsafe_code)]

use std::{
    fs::File,
    hash::{DefaultHasher, Hash, Hasher},
    io,
    os::fd::AsRawFd,
    path::Path,
    sync::Mutex,
};

use nix::libc;
use rcon_types::MutexExt;

/// `struct fsxattr`.
#[repr(C)]
#[derive(Default)]
struct Attributes {
    flags: u32,
    extent_size: u32,
    extents: u32,
    project: u32,
    copy_extent_size: u32,
    padding: [u8; 8],
}

const ATTRIBUTES_GET: libc::c_ulong = nix::request_code_read!(b'X', 31, size_of::<Attributes>());
const ATTRIBUTES_SET: libc::c_ulong = nix::request_code_write!(b'X', 32, size_of::<Attributes>());
/// `FS_XFLAG_PROJINHERIT`: what is made in a directory is of its project.
const INHERIT: u32 = 0x200;

/// Commands of linux/quota.h, for projects.
const QUOTA_GET: libc::c_long = (0x80_0007 << 8) | PROJECTS;
const QUOTA_SET: libc::c_long = (0x80_0008 << 8) | PROJECTS;
const PROJECTS: libc::c_long = 2;
/// `QIF_BLIMITS`: the limits of blocks are meant.
const BLOCK_LIMITS: u32 = 1;
/// `QIF_DQBLKSIZE`.
const BLOCK_BYTES: u64 = 1024;

/// Projects of ours have numbers from here on; people give theirs small ones.
const FIRST: u32 = 0x4000_0000;

/// Whether the file system of a directory counts what projects take. Linux 5.14 is the first that can be asked so.
pub(crate) fn is_counted(directory: &Path) -> bool {
    File::open(directory).and_then(|directory| usage(&directory, 0)).is_ok()
}

/// Limits what the files in empty directories may take together, as one project.
pub(crate) fn limit(directories: &[&Path], bytes: u64) -> io::Result<()> {
    // Two may not choose one number.
    static CHOOSING: Mutex<()> = Mutex::new(());
    let open = directories.iter().map(File::open).collect::<io::Result<Vec<_>>>()?;
    let Some(first) = open.first() else { return Ok(()) };
    let _choosing = CHOOSING.locked();
    let project = match attributes(first)?.project {
        0 => free_project(first, directories[0])?,
        project => project,
    };
    set_limit(first, project, bytes.div_ceil(BLOCK_BYTES).max(1))?;
    for directory in &open {
        let attributes = attributes(directory)?;
        set_attributes(directory, Attributes { project, flags: attributes.flags | INHERIT, ..attributes })?;
    }
    Ok(())
}

/// Forgets the limit of a directory that is about to go; of one without it, nothing.
pub(crate) fn release(directory: &Path) -> io::Result<()> {
    let directory = File::open(directory)?;
    match attributes(&directory)?.project {
        project if project >= FIRST => set_limit(&directory, project, 0),
        _ => Ok(()),
    }
}

/// A number that nothing belongs to, and that has no limit.
fn free_project(directory: &File, path: &Path) -> io::Result<u32> {
    let mut hasher = DefaultHasher::new();
    path.hash(&mut hasher);
    let mut project = FIRST | (hasher.finish() as u32 & (FIRST - 1));
    loop {
        match usage(directory, project) {
            Ok(used) if used.dqb_bhardlimit != 0 || used.dqb_curspace != 0 || used.dqb_curinodes != 0 => {
                project = FIRST | (project.wrapping_add(1) & (FIRST - 1));
            }
            Ok(_) => return Ok(project),
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(project),
            Err(error) => return Err(error),
        }
    }
}

fn usage(directory: &File, project: u32) -> io::Result<libc::dqblk> {
    // SAFETY: it is made of numbers, all of which may be 0.
    let mut used: libc::dqblk = unsafe { std::mem::zeroed() };
    quota(directory, QUOTA_GET, project, &mut used).map(|()| used)
}

fn set_limit(directory: &File, project: u32, blocks: u64) -> io::Result<()> {
    // SAFETY: as above.
    let mut limits: libc::dqblk = unsafe { std::mem::zeroed() };
    limits.dqb_bhardlimit = blocks;
    limits.dqb_valid = BLOCK_LIMITS;
    quota(directory, QUOTA_SET, project, &mut limits)
}

fn quota(directory: &File, command: libc::c_long, project: u32, block: &mut libc::dqblk) -> io::Result<()> {
    // SAFETY: both commands take a pointer to this structure, which outlives the call.
    match unsafe { libc::syscall(libc::SYS_quotactl_fd, directory.as_raw_fd(), command, project, std::ptr::from_mut(block)) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

fn attributes(directory: &File) -> io::Result<Attributes> {
    let mut attributes = Attributes::default();
    ioctl(directory, ATTRIBUTES_GET, &mut attributes).map(|()| attributes)
}

fn set_attributes(directory: &File, mut attributes: Attributes) -> io::Result<()> {
    ioctl(directory, ATTRIBUTES_SET, &mut attributes)
}

fn ioctl(directory: &File, request: libc::c_ulong, attributes: &mut Attributes) -> io::Result<()> {
    // SAFETY: both requests take a pointer to this structure, which outlives the call.
    match unsafe { libc::ioctl(directory.as_raw_fd(), request, std::ptr::from_mut(attributes)) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}
