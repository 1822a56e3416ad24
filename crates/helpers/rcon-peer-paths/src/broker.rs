//! `rcond paths-broker`: the child process that does what needs privileges, so that the one that parses packets has none.
//!
//! Its first message names the key's file and WireGuard for good; the parent sends that before it reads any packet. The broker talks only to
//! its parent, on its standard input, and ends with it.

use std::{
    io,
    os::{
        fd::{AsFd, BorrowedFd, OwnedFd},
        unix::{net::UnixStream, process::CommandExt},
    },
    path::PathBuf,
    process::Command,
    sync::OnceLock,
};

use nix::sys::socket::{setsockopt, sockopt};
use rcon_helper::{
    Allowed, Capability, Files,
    handover::{receive_message, send_message},
};
use rcon_packet::control::Endpoint;
use rcon_types::Failure;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{
    backend::{Readings, Wireguard, unavailable},
    control::{Backend, Tables},
    limits::RELAY_BUFFER,
};

/// The file of WireGuard's private key, and the backend.
type Scope = (PathBuf, Backend);

#[derive(Serialize, Deserialize)]
enum Request {
    Key,
    Read,
    Set(Vec<Endpoint>),
    /// The size in bytes, for the socket that comes with the message.
    Buffers(i32),
}

/// The parent's connection to the broker. Calls block; the broker has a deadline for each.
#[derive(Debug)]
pub(crate) struct Broker {
    stream: UnixStream,
    scope: OnceLock<Scope>,
    /// Why the connection has become useless.
    lost: OnceLock<String>,
}

impl Broker {
    pub(crate) fn spawn() -> io::Result<Self> {
        let (stream, theirs) = UnixStream::pair()?;
        Command::new("/proc/self/exe").arg0("rcond").arg("paths-broker").stdin(OwnedFd::from(theirs)).spawn()?;
        Ok(Self::new(stream))
    }

    /// A broker for a process that keeps its privileges.
    pub(crate) fn on_thread() -> io::Result<Self> {
        let (stream, theirs) = UnixStream::pair()?;
        std::thread::Builder::new().name("broker".to_owned()).spawn(move || serve(&theirs))?;
        Ok(Self::new(stream))
    }

    const fn new(stream: UnixStream) -> Self {
        Self { stream, scope: OnceLock::new(), lost: OnceLock::new() }
    }

    /// Fails if the process must end, because only a new one can start another broker.
    pub(crate) fn check(&self) -> io::Result<()> {
        self.lost.get().map_or(Ok(()), |why| Err(io::Error::other(why.clone())))
    }

    /// Must precede the other calls.
    pub(crate) fn configure(&self, tables: &Tables) -> Result<(), Failure> {
        let scope = (tables.private_key_file.clone(), tables.backend.clone());
        self.track(match self.scope.get() {
            None => send_message(&self.stream, self.scope.get_or_init(|| scope), &[]),
            Some(known) if *known == scope => Ok(()),
            Some(_) => Err(io::Error::other("the tables name another key file or WireGuard backend")),
        })
    }

    pub(crate) fn key(&self) -> Result<[u8; 32], Failure> {
        self.ask(&Request::Key, &[])
    }

    pub(crate) fn read(&self) -> Result<Readings, Failure> {
        self.ask(&Request::Read, &[])
    }

    pub(crate) fn set(&self, endpoints: Vec<Endpoint>) -> Result<(), Failure> {
        self.ask(&Request::Set(endpoints), &[])
    }

    /// Raises a socket's buffers beyond the limit for unprivileged processes.
    pub(crate) fn set_buffers(&self, socket: BorrowedFd<'_>, bytes: i32) {
        if let Err(failure) = self.ask::<()>(&Request::Buffers(bytes), &[socket]) {
            tracing::debug!(%failure, "a socket keeps smaller buffers");
        }
    }

    fn ask<T: DeserializeOwned>(&self, request: &Request, sockets: &[BorrowedFd<'_>]) -> Result<T, Failure> {
        self.track(send_message(&self.stream, request, sockets).and_then(|()| receive_message(&self.stream)))?.0
    }

    fn track<T>(&self, result: io::Result<T>) -> Result<T, Failure> {
        result.inspect_err(|error| drop(self.lost.set(error.to_string()))).map_err(|error| unavailable(&error))
    }
}

/// Serves the parent until it ends. Call it in a process that has no other thread.
///
/// # Errors
/// When privileges cannot be dropped, or the parent sends something that is no request.
pub fn run_broker() -> io::Result<()> {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    match serve(&io::stdin().as_fd().try_clone_to_owned()?.into()) {
        Err(error) if matches!(error.kind(), UnexpectedEof | BrokenPipe | ConnectionReset) => Ok(()),
        other => other,
    }
}

fn serve(parent: &UnixStream) -> io::Result<()> {
    let (key, backend): Scope = receive_message(parent)?.0;
    let (setns, namespaces) = match &backend {
        Backend::Kernel { namespace } => (Capability::SYS_ADMIN, namespace.parent()),
        Backend::Userspace { .. } => (Capability::empty(), None),
    };
    // The key's directory is replaced when the node leaves its cluster, so the one above it is allowed too.
    let files: Vec<_> = key.ancestors().skip(1).take(2).chain(namespaces).map(|directory| (directory, Files::Read)).collect();
    rcon_helper::confine(Allowed { root: true, capabilities: &[Capability::NET_ADMIN, setns], files: &files, ..Allowed::default() })?;
    let (runtime, mut wireguard) = (rcon_helper::runtime()?, Wireguard::new(backend));
    loop {
        let (request, sockets) = receive_message(parent)?;
        match request {
            Request::Key => send_message(parent, &rcon_net::wireguard_private_key(&key).map_err(|error| unavailable(&error)), &[]),
            Request::Read => send_message(parent, &runtime.block_on(wireguard.read()), &[]),
            Request::Set(endpoints) => send_message(parent, &runtime.block_on(wireguard.set(endpoints)), &[]),
            Request::Buffers(bytes) => {
                let bytes = bytes.clamp(0, RELAY_BUFFER) as usize;
                let set = |socket| setsockopt(socket, sockopt::RcvBufForce, &bytes).and(setsockopt(socket, sockopt::SndBufForce, &bytes));
                send_message(parent, &sockets.iter().try_for_each(set).map_err(|errno| unavailable(&errno.into())), &[])
            }
        }?;
    }
}
