//! The machine's side of a command: each connection is one, with its input, output, signals and exit status.

#![allow(unsafe_code)]

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{Child, ChildStdin, Command, ExitCode, Stdio};

use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use super::guest::SERVICE;
use super::wire::{Frame, Request};
use crate::error::LabError;
use crate::process;
use crate::role::{NOT_EXECUTABLE, NOT_FOUND, SIGNAL_BASE};

/// How much is read at once, in bytes.
const CHUNK: usize = 64 << 10;

/// What tells output from complaints.
type AsFrame = fn(Vec<u8>) -> Frame;

/// A command that runs, and what connects it with its caller.
struct Session {
    stream: TcpStream,
    child: Child,
    ended: OwnedFd,
    input: Option<ChildStdin>,
    /// What the command has not taken yet.
    pending: Vec<u8>,
    outputs: Vec<(File, AsFrame)>,
}

/// Takes commands for ever.
pub fn serve(listener: &TcpListener, log: &File) -> Result<ExitCode, LabError> {
    loop {
        let (stream, _) = listener.accept().map_err(|error| LabError::system("take a command", error))?;
        let log = log.try_clone().map_err(|error| LabError::system("share the log", error))?;
        std::thread::spawn(move || {
            // The caller is told by the end of the connection; there is nobody else to tell.
            let _ = answer(stream, log);
        });
    }
}

fn answer(mut stream: TcpStream, log: File) -> io::Result<()> {
    let _ = stream.set_nodelay(true);
    let Some(Frame::Request(bytes)) = Frame::read(&mut stream)? else { return Err(io::ErrorKind::InvalidData.into()) };
    let request: Request = serde_json::from_slice(&bytes)?;
    let started = if request.detach { start_daemon(&request, log) } else { start(&request) };
    match started {
        Ok(mut child) if request.detach => {
            Frame::Ended(0).write(&mut stream)?;
            child.wait().map(drop)
        }
        Ok(child) => Session::new(stream, child)?.run(),
        Err(error) => {
            let program = request.words.first().map_or("", String::as_str);
            Frame::Complaint(format!("could not run `{program}`: {error}\n").into_bytes()).write(&mut stream)?;
            let code = if error.kind() == io::ErrorKind::NotFound { NOT_FOUND } else { NOT_EXECUTABLE };
            Frame::Ended(i32::from(code)).write(&mut stream)
        }
    }
}

fn start(request: &Request) -> io::Result<Child> {
    command(request)?.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()
}

/// Returns once it is the program that runs, and in the cgroup where systemd would start it.
fn start_daemon(request: &Request, log: File) -> io::Result<Child> {
    let mut command = command(request)?;
    let members = OpenOptions::new().write(true).open(Path::new(SERVICE).join("cgroup.procs"))?;
    // SAFETY: between fork and exec only `write` is called, which is async-signal-safe, on a descriptor that the closure owns. 0 is
    // whoever writes it.
    unsafe { command.pre_exec(move || Ok(nix::unistd::write(&members, b"0").map(drop)?)) };
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()
}

fn command(request: &Request) -> io::Result<Command> {
    let [program, arguments @ ..] = &request.words[..] else { return Err(io::ErrorKind::InvalidInput.into()) };
    let mut command = Command::new(program);
    command.args(arguments).env_clear().envs(request.environment.iter().map(|(name, value)| (name, value)));
    command.current_dir(if request.directory.is_dir() { &request.directory } else { Path::new("/") });
    Ok(command)
}

impl Session {
    fn new(stream: TcpStream, mut child: Child) -> io::Result<Self> {
        let ended = process::pidfd(child.id() as i32).ok().flatten().ok_or(io::ErrorKind::NotFound)?;
        let input = child.stdin.take();
        let output = child.stdout.take().map(|pipe| (File::from(OwnedFd::from(pipe)), Frame::Output as AsFrame));
        let complaints = child.stderr.take().map(|pipe| (File::from(OwnedFd::from(pipe)), Frame::Complaint as AsFrame));
        let outputs: Vec<_> = output.into_iter().chain(complaints).collect();
        outputs.iter().try_for_each(|(pipe, _)| never_wait(pipe))?;
        input.iter().try_for_each(never_wait)?;
        Ok(Self { stream, child, ended, input, pending: Vec::new(), outputs })
    }

    /// Until the command has ended and all it printed is sent. Who still holds its output then is not waited for.
    fn run(mut self) -> io::Result<()> {
        loop {
            let ready = self.wait()?;
            if ready.output {
                self.pass_output()?;
            }
            if ready.ended {
                // What it printed last came before its end.
                self.pass_output()?;
                let status = self.child.wait()?;
                let code = status.code().unwrap_or_else(|| SIGNAL_BASE + status.signal().unwrap_or(0));
                return Frame::Ended(code).write(&mut self.stream);
            }
            if ready.input {
                self.pass_input();
            }
            if ready.caller && !self.hear()? {
                // Whoever gives up on the command ends it.
                self.child.kill()?;
                return self.child.wait().map(drop);
            }
        }
    }

    fn wait(&self) -> io::Result<Ready> {
        // While the command takes no input, no more is accepted; that the caller has gone is seen all the same.
        let from_caller = if self.pending.is_empty() { PollFlags::POLLIN } else { PollFlags::from_bits_retain(libc::POLLRDHUP) };
        let mut waiting = vec![PollFd::new(self.ended.as_fd(), PollFlags::POLLIN), PollFd::new(self.stream.as_fd(), from_caller)];
        waiting.extend(self.outputs.iter().map(|(pipe, _)| PollFd::new(pipe.as_fd(), PollFlags::POLLIN)));
        let outputs = waiting.len();
        waiting.extend(self.input.iter().filter(|_| !self.pending.is_empty()).map(|pipe| PollFd::new(pipe.as_fd(), PollFlags::POLLOUT)));
        match poll(&mut waiting, PollTimeout::NONE) {
            Ok(_) | Err(nix::errno::Errno::EINTR) => {}
            Err(error) => return Err(error.into()),
        }
        // Flags that nix does not know are some all the same.
        let any = |some: &[PollFd<'_>]| some.iter().any(|one| one.any().unwrap_or(true));
        Ok(Ready {
            ended: any(&waiting[..1]),
            caller: any(&waiting[1..2]),
            output: any(&waiting[2..outputs]),
            input: any(&waiting[outputs..]),
        })
    }

    /// Sends what there is to read now.
    fn pass_output(&mut self) -> io::Result<()> {
        let mut buffer = vec![0; CHUNK];
        let mut open = Vec::new();
        for (mut pipe, frame) in std::mem::take(&mut self.outputs) {
            loop {
                match pipe.read(&mut buffer) {
                    Ok(0) => break,
                    Ok(length) => frame(buffer[..length].to_vec()).write(&mut self.stream)?,
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                        open.push((pipe, frame));
                        break;
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        self.outputs = open;
        Ok(())
    }

    fn pass_input(&mut self) {
        let Some(pipe) = &mut self.input else { return self.pending.clear() };
        match pipe.write(&self.pending) {
            Ok(length) => drop(self.pending.drain(..length)),
            Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => {}
            // It has closed its input: the rest is nobody's.
            Err(_) => {
                self.input = None;
                self.pending.clear();
            }
        }
    }

    /// False when the caller has gone.
    fn hear(&mut self) -> io::Result<bool> {
        if !self.pending.is_empty() {
            return Ok(false);
        }
        match Frame::read(&mut self.stream) {
            Ok(Some(Frame::Input(bytes))) if bytes.is_empty() => self.input = None,
            Ok(Some(Frame::Input(bytes))) => {
                self.pending = bytes;
                self.pass_input();
            }
            // Not reaped yet: the number is its.
            Ok(Some(Frame::Signal(signal))) => drop(process::signal(self.child.id() as i32, signal)),
            Ok(Some(_)) => return Err(io::ErrorKind::InvalidData.into()),
            Ok(None) | Err(_) => return Ok(false),
        }
        Ok(true)
    }
}

/// Who has something for us.
struct Ready {
    ended: bool,
    caller: bool,
    output: bool,
    input: bool,
}

fn never_wait(pipe: &impl AsFd) -> io::Result<()> {
    fcntl(pipe, FcntlArg::F_SETFL(OFlag::O_NONBLOCK)).map(drop).map_err(io::Error::from)
}
