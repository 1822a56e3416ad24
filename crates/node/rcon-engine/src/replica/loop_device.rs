//! Loop devices (ioctl numbers and structures of linux/loop.h). All functions block.
#![allow(unsafe_code)]

use std::{
    fs::{self, File},
    io,
    os::{fd::AsRawFd, unix::fs::MetadataExt},
    path::{Path, PathBuf},
};

use nix::libc;
use rustix::fs::{FlockOperation, flock};

pub(super) const CONTROL: &str = "/dev/loop-control";

const GET_STATUS: libc::Ioctl = 0x4C05;
const SET_CAPACITY: libc::Ioctl = 0x4C07;
const SET_DIRECT_IO: libc::Ioctl = 0x4C08;
const CONFIGURE: libc::Ioctl = 0x4C0A;
const GET_FREE: libc::Ioctl = 0x4C82;
const AUTOCLEAR: u32 = 4;
/// Direct I/O needs at least the block size of the disk below.
const BLOCK_BYTES: u32 = 4096;
/// How often another process may take a free device first.
const ATTEMPTS: usize = 64;

/// `struct loop_info64`.
#[repr(C)]
#[derive(Default)]
struct Status {
    device: u64,
    inode: u64,
    unused: [u32; 9],
    flags: u32,
    names: [u64; 22],
}

/// `struct loop_config`.
#[repr(C)]
#[derive(Default)]
struct Configuration {
    fd: i32,
    block_bytes: u32,
    status: Status,
    reserved: [u64; 8],
}

const _: () = assert!(size_of::<Configuration>() == 304);

/// An open loop device. The kernel detaches it when it is neither open nor mounted.
pub(super) struct LoopDevice {
    pub(super) name: String,
    file: File,
}

impl LoopDevice {
    /// The device of a file, which is attached if it has none. A second device would corrupt the file system in it.
    pub(super) fn of(path: &Path) -> io::Result<Self> {
        let backing = File::options().read(true).write(true).open(path)?;
        // The device keeps this open file, and so the lock, beyond the end of this process.
        match flock(&backing, FlockOperation::NonBlockingLockExclusive) {
            // An operator may have attached it.
            Ok(()) => Self::find(path).or_else(|_| Self::attach(&backing)),
            Err(rustix::io::Errno::WOULDBLOCK) => Self::find(path),
            Err(error) => Err(error.into()),
        }
    }

    pub(super) fn path(&self) -> PathBuf {
        Path::new("/dev").join(&self.name)
    }

    /// Takes the current length of the file.
    pub(super) fn resize(&self) -> io::Result<()> {
        call(&self.file, SET_CAPACITY, 0).map(drop)
    }

    fn open(name: String, writable: bool) -> io::Result<Self> {
        Ok(Self { file: File::options().read(true).write(writable).open(Path::new("/dev").join(&name))?, name })
    }

    fn attach(backing: &File) -> io::Result<Self> {
        let control = File::open(CONTROL)?;
        let status = Status { flags: AUTOCLEAR, ..Status::default() };
        let mut configuration = Configuration { fd: backing.as_raw_fd(), block_bytes: BLOCK_BYTES, status, ..Configuration::default() };
        for _ in 0..ATTEMPTS {
            let configured = Self::open(format!("loop{}", call(&control, GET_FREE, 0)?), true)
                .and_then(|device| call_with(&device.file, CONFIGURE, &mut configuration).map(|()| device));
            let device = match configured {
                Err(error) if matches!(error.raw_os_error(), Some(libc::EBUSY | libc::ENXIO)) => continue,
                other => other?,
            };
            // Where the file system has no direct I/O, pages are cached twice.
            let _ = call(&device.file, SET_DIRECT_IO, 1);
            // Without CONFIG_BLK_DEV_WRITE_MOUNTED, a device that is open for writing cannot be mounted.
            return Self::open(device.name.clone(), false);
        }
        Err(io::ErrorKind::ResourceBusy.into())
    }

    fn find(path: &Path) -> io::Result<Self> {
        let wanted = fs::metadata(path)?;
        for entry in fs::read_dir("/sys/block")?.flatten() {
            // The directory may differ between mount namespaces. Other devices are not opened: their files may be on a server that hangs.
            let backing = fs::read_to_string(entry.path().join("loop/backing_file")).unwrap_or_default();
            let mut status = Status::default();
            if Path::new(backing.trim_end()).file_name() == path.file_name()
                && let Ok(device) = Self::open(entry.file_name().to_string_lossy().into_owned(), false)
                && call_with(&device.file, GET_STATUS, &mut status).is_ok()
                && (status.device, status.inode) == (wanted.dev(), wanted.ino())
            {
                return Ok(device);
            }
        }
        Err(io::Error::new(io::ErrorKind::ResourceBusy, "another process has locked it"))
    }
}

fn call(file: &File, request: libc::Ioctl, value: libc::c_ulong) -> io::Result<i32> {
    // SAFETY: these requests take a number, and access no memory.
    Ok(nix::Error::result(unsafe { libc::ioctl(file.as_raw_fd(), request, value) })?)
}

fn call_with<T>(file: &File, request: libc::Ioctl, arguments: &mut T) -> io::Result<()> {
    // SAFETY: each request takes a pointer to its structure, which outlives the call.
    Ok(nix::Error::result(unsafe { libc::ioctl(file.as_raw_fd(), request, std::ptr::from_mut(arguments)) }).map(drop)?)
}
