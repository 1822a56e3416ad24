//! Finds files that are open for writing, before a standby's conversion or hand-over replaces them. Later writes to those would be lost
//! without an error. The kernel grants a read lease only on other files (fcntl(2), "Leases").

use std::{
    os::fd::{AsFd, AsRawFd, BorrowedFd},
    path::Path,
    time::{Duration, Instant},
};

use nix::{errno::Errno, libc};
use rcon_types::VolumeName;
use rustix::fs::{FileType, Mode, OFlags, fstatfs, openat};

use super::stamp::walk;
use crate::error::EngineError;

/// How long a writer is waited for. The kernel may close the files of a stopped container late, as with `io_uring`.
const PATIENCE: Duration = Duration::from_secs(1);
const RETRY: Duration = Duration::from_millis(20);
/// From asm-generic/fcntl.h.
const F_SETSIG: libc::c_int = 10;
/// NFS, CIFS and SMB2 (linux/magic.h) refuse a lease in the same way if their server has not delegated the file.
const FILE_SERVERS: [u32; 3] = [0x6969, 0xFF53_4D42, 0xFE53_4D42];

/// Fails if a file in `data` is open for writing. Blocks.
#[expect(clippy::disallowed_methods, reason = "no event says that a process has closed a file")]
pub(crate) fn refuse_writers(name: &VolumeName, data: &Path) -> Result<(), EngineError> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
    let mut busy_since = None;
    loop {
        let mut found = None;
        walk(data, &mut |entry| {
            let is_file = FileType::from_raw_mode(entry.stat.st_mode) == FileType::RegularFile;
            if found.is_none() && is_file && has_writer(openat(entry.parent, entry.name, flags, Mode::empty())?.as_fd()) {
                found = Some(entry.path.to_string_lossy().escape_debug().to_string());
            }
            Ok(())
        })?;
        let Some(file) = found else { return Ok(()) };
        if busy_since.get_or_insert_with(Instant::now).elapsed() >= PATIENCE {
            return Err(EngineError::VolumeOpenForWriting { volume: name.to_string(), file });
        }
        std::thread::sleep(RETRY);
    }
}

/// `file` is a regular file, opened read-only. Writable shared mappings count too. False if its file system cannot tell.
fn has_writer(file: BorrowedFd<'_>) -> bool {
    // A writer that arrives during the lease causes a signal. The default, SIGIO, would end this process; SIGURG is ignored.
    match control(file, F_SETSIG, libc::SIGURG).and_then(|()| control(file, libc::F_SETLEASE, libc::F_RDLCK)) {
        Ok(()) => {
            // Closing would release it too, but a child that is being spawned may share the descriptor.
            let _ = control(file, libc::F_SETLEASE, libc::F_UNLCK);
            false
        }
        Err(Errno::EAGAIN) => !fstatfs(file).is_ok_and(|found| u32::try_from(found.f_type).is_ok_and(|kind| FILE_SERVERS.contains(&kind))),
        Err(_) => false,
    }
}

#[allow(unsafe_code)]
fn control(file: BorrowedFd<'_>, command: libc::c_int, argument: libc::c_int) -> Result<(), Errno> {
    // SAFETY: the descriptor is open, and the commands of this module take an integer, not a pointer.
    Errno::result(unsafe { libc::fcntl(file.as_raw_fd(), command, argument) }).map(drop)
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use super::*;

    #[test]
    fn writers_that_arrive_during_a_probe_succeed_and_do_not_end_this_process() {
        let path = tempfile::NamedTempFile::new().unwrap().into_temp_path();
        let file = File::open(&path).unwrap();
        std::thread::scope(|scope| {
            let writers = scope.spawn(|| (0..5000).for_each(|_| drop(File::create(&path).unwrap())));
            while !writers.is_finished() {
                has_writer(file.as_fd());
            }
        });
        let _writer = File::create(&path).unwrap();
        assert!(has_writer(file.as_fd()));
    }
}
