//! Process 1 of a container that was started with `--init`: passes signals on, reaps orphans, ends with the command's status.
//!
//! In: the command after `--`. It never does anything else, since everything in the container depends on it.
//!
//! `build.rs` also compiles this file alone, so it uses no crate but `std`.

#![allow(unsafe_code)]

use std::{
    ffi::{OsString, c_int},
    io,
    os::unix::process::{CommandExt, ExitStatusExt},
    process::{Command, ExitCode, ExitStatus},
    ptr,
};

// From asm-generic/signal.h, asm-generic/signal-defs.h and linux/wait.h; the same on x86-64 and aarch64.
const SIGCHLD: c_int = 17;
const SIGTTIN: c_int = 21;
const SIGTTOU: c_int = 22;
const SIG_SETMASK: c_int = 2;
const WNOHANG: c_int = 1;

/// `sigset_t` of glibc and musl: 1024 bits, all zero when empty.
#[derive(Default)]
#[repr(C)]
struct SignalSet([u64; 16]);

// SAFETY: these are the POSIX signatures. References stand for pointers that must be valid, and the other arguments are plain numbers.
unsafe extern "C" {
    safe fn sigfillset(set: &mut SignalSet) -> c_int;
    fn sigprocmask(how: c_int, set: &SignalSet, previous: *mut SignalSet) -> c_int;
    safe fn sigwait(set: &SignalSet, signal: &mut c_int) -> c_int;
    safe fn kill(pid: c_int, signal: c_int) -> c_int;
    safe fn waitpid(pid: c_int, status: &mut c_int, options: c_int) -> c_int;
    safe fn setpgid(pid: c_int, group: c_int) -> c_int;
    safe fn getpid() -> c_int;
    safe fn tcsetpgrp(descriptor: c_int, group: c_int) -> c_int;
}

/// Runs the command and waits for it.
pub fn main(args: Vec<OsString>) -> ExitCode {
    let mut words = args.into_iter().skip_while(|word| word == "--");
    let Some(program) = words.next() else {
        eprintln!("error: rcon-shim init needs a command after --");
        return ExitCode::from(2);
    };
    // Blocked before the child is there, so that none is missed; the child starts with none blocked.
    let mut signals = SignalSet::default();
    sigfillset(&mut signals);
    if block_only(&signals).is_err() {
        return ExitCode::FAILURE;
    }
    let mut command = Command::new(&program);
    // SAFETY: `prepare_child` calls only async-signal-safe functions (signal-safety(7)) and allocates nothing.
    unsafe { command.args(words).pre_exec(prepare_child) };
    let child = match command.spawn() {
        Ok(child) => child.id().cast_signed(),
        Err(error) => {
            eprintln!("exec {}: {error}", program.display());
            let missing = error.kind() == io::ErrorKind::NotFound;
            return ExitCode::from(if missing { 127 } else { 126 });
        }
    };
    loop {
        let mut signal = 0;
        if sigwait(&signals, &mut signal) != 0 {
            continue;
        }
        match signal {
            SIGCHLD => {
                if let Some(code) = reap(child) {
                    return ExitCode::from(code);
                }
            }
            // A terminal's stop signals would stop process 1 only.
            SIGTTIN | SIGTTOU => {}
            _ => _ = kill(child, signal),
        }
    }
}

/// Gives the command its own process group and the terminal, if there is one. Signals stay blocked until then (credentials(7), "SIGTTOU").
fn prepare_child() -> io::Result<()> {
    if setpgid(0, 0) != 0 {
        return Err(io::Error::last_os_error());
    }
    tcsetpgrp(0, getpid());
    block_only(&SignalSet::default())
}

fn block_only(signals: &SignalSet) -> io::Result<()> {
    // SAFETY: the pointer for the previous mask may be null.
    if unsafe { sigprocmask(SIG_SETMASK, signals, ptr::null_mut()) } == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Reaps everything that has ended; the command's status if it is among that.
fn reap(child: c_int) -> Option<u8> {
    let mut code = None;
    loop {
        let mut status = 0;
        match waitpid(-1, &mut status, WNOHANG) {
            ..=0 => return code,
            pid if pid == child => {
                let status = ExitStatus::from_raw(status);
                code = status.code().or(status.signal().map(|signal| 128 + signal)).and_then(|code| u8::try_from(code).ok());
            }
            _ => {}
        }
    }
}
