//! `rcon-shim step`: runs one container in the foreground, for a `RUN` step of a build.
//!
//! The daemon starts it as process 1 of new PID and mount namespaces, and holds the other end of its standard input. It exits when the
//! container does, or when that pipe closes because the build was cancelled or the daemon was killed. However it ends, the kernel then
//! kills every process of the step (pid_namespaces(7)). The daemon removes the cgroup; the runtime's state is on a private tmpfs.

use std::{
    ffi::OsString,
    fs, io,
    os::fd::AsFd,
    process::{self, ExitCode},
    thread,
};

use nix::{
    errno::Errno,
    mount::{MsFlags, mount},
    sys::wait::{WaitStatus, waitpid},
    unistd::Pid,
};
use rcon_oci::shim::{RunDirectory, ShimOptions};

use super::{
    creation::read_pid,
    error::RunError,
    runtime::{CallFiles, Runtime},
    streams::ProcessEnds,
};

/// Takes the arguments of `run`, and exits with the container's code. Both streams of the container go to standard output. Standard
/// error is written only if the container could not be run.
pub fn main(args: Vec<OsString>) -> ExitCode {
    let outcome = match ShimOptions::parse(args) {
        Ok(options) if process::id() == 1 => supervise(&options).map_err(describe),
        Ok(_) => Err("only rcond starts this role, in a PID namespace of its own".to_owned()),
        Err(error) => Err(error.to_string()),
    };
    match outcome {
        Ok(code) => ExitCode::from(u8::try_from(code).unwrap_or(u8::MAX)),
        Err(reason) => {
            eprintln!("{reason}");
            ExitCode::FAILURE
        }
    }
}

fn supervise(options: &ShimOptions) -> Result<i32, RunError> {
    thread::Builder::new().spawn(exit_when_input_closes).map_err(system("start a thread"))?;
    // The runtime looks processes up by their ids in this namespace.
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    mount(Some("proc"), "/proc", Some("proc"), flags, None::<&str>).map_err(system("mount /proc"))?;

    let run_dir = RunDirectory::new(&options.run_dir);
    fs::create_dir_all(run_dir.runtime_root()).map_err(system("create the runtime's directory"))?;
    let runtime = Runtime::new(options, &run_dir);
    let finish = |action, call| match wait(call)? {
        0 => Ok(()),
        status => Err(runtime.failure(action, status)),
    };
    let output = || io::stdout().as_fd().try_clone_to_owned().map_err(system("duplicate standard output"));
    let ends = ProcessEnds { stdin: None, stdout: Some(output()?), stderr: Some(output()?) };
    let files = CallFiles { pid_file: run_dir.init_pid_file(), console_socket: None };
    finish("create", runtime.create(&options.bundle, &files, ends)?)?;
    if let Some(call) = runtime.start()? {
        finish("start", call)?;
    }
    // It became our child when the runtime exited.
    wait(Pid::from_raw(read_pid(&files.pid_file)?))
}

fn exit_when_input_closes() {
    // An error is an end, too.
    let _ = io::copy(&mut io::stdin(), &mut io::sink());
    process::exit(128 + libc::SIGKILL);
}

/// The exit code of a child, as a shell reports it.
fn wait(child: Pid) -> Result<i32, RunError> {
    loop {
        match waitpid(child, None) {
            Ok(WaitStatus::Exited(_, code)) => return Ok(code),
            Ok(WaitStatus::Signaled(_, signal, _)) => return Ok(128 + signal as i32),
            Ok(_) | Err(Errno::EINTR) => {}
            Err(errno) => return Err(system("wait for a process")(errno)),
        }
    }
}

fn system<E: Into<io::Error>>(action: &'static str) -> impl FnOnce(E) -> RunError {
    move |error| RunError::System { action, source: error.into() }
}

fn describe(error: RunError) -> String {
    if let RunError::Runtime { reason, .. } = error {
        return reason;
    }
    let failure = error.failure();
    [vec![failure.message], failure.causes].concat().join(": ")
}
