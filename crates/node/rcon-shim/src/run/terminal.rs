//! Terminals: the socket on which the OCI runtime hands over the master, and its size.

use std::{
    fs, io,
    os::{
        fd::{AsFd, AsRawFd, FromRawFd, OwnedFd},
        unix::net::UnixListener,
    },
    path::{Path, PathBuf},
};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use rcon_oci::shim::WindowSize;

use super::error::RunError;
use crate::descriptor;

/// The runtime has sent the terminal before it ends; more than this is a failure.
const TERMINAL_DEADLINE_MS: u16 = 5_000;

/// Listens for one terminal; the socket goes with it.
pub struct ConsoleSocket {
    listener: UnixListener,
    path: PathBuf,
}

impl ConsoleSocket {
    /// A socket of that name in `directory`.
    pub fn bind(directory: &Path, name: &str) -> Result<Self, RunError> {
        let path = directory.join(name);
        let listener = bind_in(directory, name).map_err(|source| RunError::File { action: "listen on", path: path.clone(), source })?;
        Ok(Self { listener, path })
    }

    /// What to tell the runtime.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The terminal's master.
    pub fn receive(self) -> Result<OwnedFd, RunError> {
        readable(&self.listener)?;
        let (connection, _) = self.listener.accept().map_err(|source| RunError::System { action: "receive the terminal", source })?;
        readable(&connection)?;
        let terminal = descriptor::receive(&connection).map_err(|source| RunError::System { action: "receive the terminal", source })?;
        terminal.ok_or(RunError::NoTerminal)
    }
}

impl Drop for ConsoleSocket {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}

/// Binds in a directory whose path may be longer than a socket's address allows.
pub fn bind_in(directory: &Path, name: &str) -> io::Result<UnixListener> {
    let handle = fs::File::open(directory)?;
    UnixListener::bind(format!("/proc/self/fd/{}/{name}", handle.as_raw_fd()))
}

fn readable(socket: &impl AsFd) -> Result<(), RunError> {
    let mut fds = [PollFd::new(socket.as_fd(), PollFlags::POLLIN)];
    match poll(&mut fds, PollTimeout::from(TERMINAL_DEADLINE_MS)) {
        Ok(0) => Err(RunError::NoTerminal),
        Ok(_) => Ok(()),
        Err(errno) => Err(RunError::System { action: "wait for the terminal", source: errno.into() }),
    }
}

/// Sets a terminal's size; its processes get SIGWINCH.
#[allow(unsafe_code)]
pub fn resize(terminal: &OwnedFd, size: WindowSize) -> io::Result<()> {
    let size = libc::winsize { ws_row: size.rows, ws_col: size.columns, ws_xpixel: 0, ws_ypixel: 0 };
    // SAFETY: TIOCSWINSZ reads one `winsize`, which outlives the call.
    let result = unsafe { libc::ioctl(terminal.as_raw_fd(), libc::TIOCSWINSZ, &raw const size) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Opens the slave of a pseudo-terminal, which has no path outside the container.
#[allow(unsafe_code)]
pub fn open_slave(master: &OwnedFd) -> io::Result<OwnedFd> {
    // SAFETY: TIOCGPTPEER takes the flags of open(2) by value.
    let slave = unsafe { libc::ioctl(master.as_raw_fd(), libc::TIOCGPTPEER, libc::O_RDWR | libc::O_NOCTTY | libc::O_CLOEXEC) };
    if slave < 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the kernel has just made this descriptor, and nothing else owns it.
    Ok(unsafe { OwnedFd::from_raw_fd(slave) })
}
