//! Stopping long work.

use std::{
    fs::File,
    io::{self, Read, Write},
};

use rustix::io::Errno;

use crate::limits::CHUNK_BYTES;

/// Returns true once the work should stop. It is called between files, and between the chunks of a large one.
pub type Cancel<'a> = dyn Fn() -> bool + Sync + 'a;

/// Fails with `ECANCELED`, which becomes [`crate::Error::Cancelled`].
pub fn check(cancel: &Cancel<'_>) -> io::Result<()> {
    if cancel() { Err(Errno::CANCELED.into()) } else { Ok(()) }
}

/// Copies exactly `length` bytes from the current position. Between files, they stay in the kernel.
pub fn copy(from: &File, to: &mut impl Write, mut length: u64, cancel: &Cancel<'_>) -> io::Result<()> {
    while length > 0 {
        check(cancel)?;
        match io::copy(&mut from.take(length.min(CHUNK_BYTES)), to)? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            copied => length -= copied,
        }
    }
    Ok(())
}
