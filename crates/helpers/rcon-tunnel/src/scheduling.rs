//! Asks the kernel's scheduler to run a thread of the datapath soon after it wakes.

#![allow(unsafe_code)]

use std::io;

use crate::limits::{RECEIVER_NICE_STEPS, TIME_SLICE};

/// For a sending thread: a short time slice (`sched_runtime` in sched_setattr(2); kernels before Linux 6.12 ignore it).
///
/// The thread gets no larger share of the processors, but on a busy one it need not wait for the end of another task's slice.
pub(crate) fn tune_sender() {
    if let Err(error) = tune(0) {
        tracing::debug!(%error, "the thread keeps the default scheduling");
    }
}

/// For a receiving thread: the same, and a higher priority where the process may have that. A socket's queue is first in, first out, so it must
/// stay short; frames should wait at their sender, where sparse flows pass.
pub(crate) fn tune_receiver() {
    if tune(RECEIVER_NICE_STEPS).is_err() {
        tune_sender();
    }
}

/// Sets the calling thread's time slice and lowers its nice value. A policy that the operator has chosen stays as it is.
fn tune(nice_steps: i32) -> io::Result<()> {
    // SAFETY: plain data, for which all zeros is a value.
    let mut attributes: libc::sched_attr = unsafe { std::mem::zeroed() };
    // SAFETY: the kernel writes at most the given size to `attributes`, which lives longer than the call.
    check(unsafe { libc::syscall(libc::SYS_sched_getattr, 0, &raw mut attributes, size_of_val(&attributes), 0) })?;
    if attributes.sched_policy != libc::SCHED_OTHER.cast_unsigned() {
        return Ok(());
    }
    attributes.sched_nice -= nice_steps;
    attributes.sched_runtime = TIME_SLICE.as_nanos() as u64;
    // SAFETY: the kernel reads as many bytes of `attributes` as it has just written, which `attributes.size` says.
    check(unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0) })
}

fn check(result: libc::c_long) -> io::Result<()> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}
