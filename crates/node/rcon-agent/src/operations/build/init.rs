//! `rcond builder`: the first process of a sandbox. It runs Buildah, and cleans up after it however it ends.
//!
//! The daemon holds the other end of its standard input. When that closes, because the build was cancelled or the daemon was killed,
//! every other process of the PID namespace is killed.

use std::{
    ffi::{OsStr, OsString},
    fs::{self, File},
    io,
    os::{fd::AsRawFd, unix::fs::symlink},
    path::Path,
    process::{Command, Stdio},
    sync::Mutex,
    thread,
};

use nix::{
    errno::Errno,
    mount::{MsFlags, mount},
    sys::{
        signal::{Signal, kill},
        wait::{WaitStatus, wait},
    },
    unistd::Pid,
};
use rcon_types::MutexExt;

use super::workspace::BUSY;

/// Whether Buildah still runs, so that a closed standard input means to kill it.
static IS_RUNNING: Mutex<bool> = Mutex::new(true);

/// The role `rcond builder WORKSPACE SHIM PROGRAM ARGUMENT…`. `SHIM` may be empty. Returns the exit code.
#[must_use]
pub fn builder_main(arguments: &[OsString]) -> u8 {
    let outcome = match arguments {
        // Anywhere else, the signal to all processes would reach the host's.
        [workspace, shim, program, arguments @ ..] if std::process::id() == 1 => supervise(Path::new(workspace), shim, program, arguments),
        _ => Err(io::Error::other("only rcond starts this role, in a PID namespace of its own")),
    };
    outcome.unwrap_or_else(|error| {
        // Nobody may be reading any more.
        let _ = io::Write::write_all(&mut io::stderr(), format!("Error: could not run Buildah: {error}\n").as_bytes());
        125
    })
}

fn supervise(workspace: &Path, shim: &OsStr, program: &OsStr, arguments: &[OsString]) -> io::Result<u8> {
    // While `/proc` still has the daemon.
    let shim = (!shim.is_empty()).then(|| File::open(shim)).transpose()?;
    mount(Some("proc"), "/proc", Some("proc"), MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC, None::<&str>)?;
    if let Some(shim) = &shim {
        symlink(format!("/proc/1/fd/{}", shim.as_raw_fd()), workspace.join("private").join(rcon_build::command::SHIM))?;
    }
    // A build has no claim to the daemon's protection from the OOM killer. Where this would lower the score, it may be refused.
    let _ = fs::write("/proc/self/oom_score_adj", "0");
    let busy = File::create(workspace.join(BUSY))?;
    busy.lock()?;
    let outcome = run(Command::new(program).args(arguments).stdin(Stdio::null()));
    let mut clean_up = Command::new(program);
    clean_up.args(["rm", "--all"]).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    if matches!(outcome, Ok(0) | Err(_)) || clean_up.status().is_ok_and(|status| status.success()) {
        fs::remove_file(workspace.join(BUSY))?;
    }
    outcome
}

/// Returns the program's exit code once no other process is left.
fn run(command: &mut Command) -> io::Result<u8> {
    let child = Pid::from_raw(command.spawn()?.id().cast_signed());
    thread::spawn(|| {
        // An error is an end too.
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        let is_running = IS_RUNNING.locked();
        if *is_running {
            kill_the_others();
        }
    });
    let mut code = 125;
    loop {
        match wait() {
            Ok(WaitStatus::Exited(pid, status)) if pid == child => code = status,
            Ok(WaitStatus::Signaled(pid, signal, _)) if pid == child => code = 128 + signal as i32,
            Err(Errno::ECHILD) => return Ok(u8::try_from(code).unwrap_or(u8::MAX)),
            _ => continue,
        }
        *IS_RUNNING.locked() = false;
        kill_the_others();
    }
}

fn kill_the_others() {
    // There may be none.
    let _ = kill(Pid::from_raw(-1), Signal::SIGKILL);
}
