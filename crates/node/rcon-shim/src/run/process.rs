//! Signalling and reaping processes by raw signal number. nix's `Signal` lacks the real-time signals, and its `waitpid` loses the status
//! of a process that one of them has killed.

#![allow(unsafe_code)]

use std::{os::unix::process::ExitStatusExt, process::ExitStatus};

use nix::errno::Errno;

/// Sends a signal; `EINVAL` if there is none of that number.
pub fn send_signal(pid: i32, signal: i32) -> Result<(), Errno> {
    // SAFETY: the call has no pointers.
    Errno::result(unsafe { libc::kill(pid, signal) }).map(drop)
}

/// Reaps one child that has ended, without waiting.
pub fn reap_child() -> Option<(i32, ExitStatus)> {
    let mut status = 0;
    // SAFETY: the kernel writes one `int`, which outlives the call.
    let pid = unsafe { libc::waitpid(-1, &raw mut status, libc::WNOHANG) };
    (pid > 0).then(|| (pid, ExitStatus::from_raw(status)))
}
