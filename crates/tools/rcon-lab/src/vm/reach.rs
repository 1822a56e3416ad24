//! The caller's side of a command on a virtual machine: stands in for it here, with the same input, output, signals and exit status.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::os::fd::AsFd;
use std::process::ExitCode;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use nix::sched::{CloneFlags, setns};
use nix::sys::signal::{SigSet, Signal};
use serde::{Deserialize, Serialize};

use super::wire::{Frame, PORT, Request};
use crate::error::LabError;
use crate::role::SIGNAL_BASE;
use crate::wait;

/// The first argument of `rcon-lab-host` for it.
pub const ROLE: &str = "reach";

/// How much is read at once, in bytes.
const CHUNK: usize = 64 << 10;
/// How long a signal may wait for its turn on the line.
const SIGNAL_DEADLINE: Duration = Duration::from_secs(1);

/// How to reach a virtual machine.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ReachPlan {
    /// The fabric's first process: the line ends in its network namespace.
    pub fabric: i32,
    /// The machine's address there.
    pub address: Ipv4Addr,
    /// Leave the program to run as the host's daemon.
    pub detach: bool,
}

/// Runs a program there, to its end unless it is a daemon.
pub(crate) fn reach(plan: &ReachPlan, words: &[String]) -> Result<ExitCode, LabError> {
    let signals = pass_on();
    signals.thread_block().map_err(|error| LabError::system("block signals", error))?;
    let stream = connect(plan)?;
    let request = Request {
        words: words.to_vec(),
        // What is no text is of no use in a name either.
        environment: std::env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?))).collect(),
        directory: std::env::current_dir().unwrap_or_else(|_| "/".into()),
        detach: plan.detach,
    };
    let lost = |error| LabError::system("talk to the virtual machine", error);
    let request = serde_json::to_vec(&request).map_err(|error| lost(error.into()))?;
    Frame::Request(request).write(&stream).map_err(lost)?;
    let replies = stream.try_clone().map_err(lost)?;
    // Frames of several threads must not mingle.
    let stream = Arc::new(Mutex::new(stream));
    if !plan.detach {
        let to = stream.clone();
        std::thread::spawn(move || pass_input(&to));
    }
    std::thread::spawn(move || pass_signals(&stream, &signals));
    match pass_output(replies) {
        // Nobody reads what it prints: it would have died of that here.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(ExitCode::from((SIGNAL_BASE + Signal::SIGPIPE as i32) as u8)),
        outcome => outcome.map_err(lost),
    }
}

/// What `kill` and a terminal send to end or interrupt a program.
fn pass_on() -> SigSet {
    [Signal::SIGINT, Signal::SIGQUIT, Signal::SIGTERM, Signal::SIGHUP].into_iter().collect()
}

fn connect(plan: &ReachPlan) -> Result<TcpStream, LabError> {
    let path = format!("/proc/{}/ns/net", plan.fabric);
    let namespace = std::fs::File::open(&path).map_err(|error| LabError::file("open", &path, error))?;
    setns(namespace.as_fd(), CloneFlags::CLONE_NEWNET).map_err(|error| LabError::system("enter the fabric", error))?;
    let call = || TcpStream::connect((plan.address, PORT));
    // A search for the machine's Ethernet address that began while it was off may give up just now; the next call begins another.
    let stream = call().or_else(|error| if error.kind() == io::ErrorKind::HostUnreachable { call() } else { Err(error) });
    let stream = stream.map_err(|error| LabError::system("reach the virtual machine", error))?;
    let _ = stream.set_nodelay(true);
    Ok(stream)
}

fn send(stream: &Mutex<TcpStream>, frame: &Frame) -> bool {
    frame.write(&*stream.lock().unwrap_or_else(PoisonError::into_inner)).is_ok()
}

fn pass_input(stream: &Mutex<TcpStream>) {
    let mut buffer = vec![0; CHUNK];
    loop {
        let length = match io::stdin().read(&mut buffer) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            // Input that cannot be read has ended.
            outcome => outcome.unwrap_or(0),
        };
        // An empty frame tells the end.
        if !send(stream, &Frame::Input(buffer[..length].to_vec())) || length == 0 {
            return;
        }
    }
}

fn pass_signals(stream: &Mutex<TcpStream>, signals: &SigSet) {
    while let Ok(signal) = signals.wait() {
        let frame = Frame::Signal(signal as i32);
        let sent =
            wait::until("the signal is passed on", SIGNAL_DEADLINE, || Ok(stream.try_lock().ok().map(|stream| frame.write(&*stream))));
        if sent.is_err() {
            // The program takes no input, and the line is full of it. With the line's end it is killed.
            std::process::exit(SIGNAL_BASE + signal as i32);
        }
    }
}

fn pass_output(mut replies: TcpStream) -> io::Result<ExitCode> {
    loop {
        match Frame::read(&mut replies)? {
            Some(Frame::Output(bytes)) => {
                let mut stdout = io::stdout().lock();
                stdout.write_all(&bytes).and_then(|()| stdout.flush())?;
            }
            Some(Frame::Complaint(bytes)) => io::stderr().write_all(&bytes)?,
            Some(Frame::Ended(code)) => return Ok(ExitCode::from(code as u8)),
            Some(_) => return Err(io::ErrorKind::InvalidData.into()),
            None => return Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }
}
