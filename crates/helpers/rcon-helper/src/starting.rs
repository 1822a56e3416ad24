//! The steps of a start: lock, take over from a predecessor, listen, confirm.
//!
//! Each blocks for a bounded time and starts no thread, so that the process can be [confined](crate::confine) between any two.

use std::{
    fs::{File, OpenOptions, TryLockError},
    io::{self, BufRead, BufReader, Read, Write},
    os::unix::{
        fs::OpenOptionsExt,
        net::{UnixListener, UnixStream},
    },
    path::{Path, PathBuf},
    thread::park_timeout,
    time::{Duration, Instant},
};

use serde::de::DeserializeOwned;

use crate::{
    control,
    handover::{self, Handed, TakingOver},
};

/// How long another start is waited for; every step of it has its deadline.
const LOCK_TIMEOUT: Duration = Duration::from_secs(30);
/// How often a predecessor may turn out to end just when it is asked.
const ATTEMPTS: usize = 3;
/// The pause between those attempts, and between attempts to lock.
const PAUSE: Duration = Duration::from_millis(20);

/// Why a helper could not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The control socket or its lock could not be created.
    #[error("could not listen on `{}`", path.display())]
    Listen {
        /// The socket's file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The running process did not hand over, and goes on.
    #[error("could not take over from the process at `{}`", path.display())]
    TakeOver {
        /// The socket's file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// Privileges could not be dropped, or a thread or a runtime not be started.
    #[error("could not set up the process")]
    Process(#[source] io::Error),
}

impl From<StartError> for rcon_types::Failure {
    fn from(error: StartError) -> Self {
        Self::from_error(rcon_types::FailureKind::Internal, &error)
    }
}

/// Held while a process starts, so that of two that start at once one takes over from the other. Released when it is dropped.
#[derive(Debug)]
pub struct Starting {
    socket: PathBuf,
    file: File,
    predecessor: Option<TakingOver>,
}

impl Starting {
    /// Waits until no other process starts at the control socket `socket`. Also raises the limit of open files, for those to come.
    pub fn begin(socket: &Path) -> Result<Self, StartError> {
        crate::raise_descriptor_limit();
        Self::wait(socket, LOCK_TIMEOUT).map_err(|source| StartError::Listen { path: socket.to_owned(), source })
    }

    /// Waits for the same lock on a thread of the runtime.
    pub async fn lock(socket: &Path) -> io::Result<Self> {
        let socket = socket.to_owned();
        tokio::task::spawn_blocking(move || Self::wait(&socket, LOCK_TIMEOUT)).await?
    }

    /// The same without waiting; `None` while another one starts.
    #[must_use]
    pub fn try_lock(socket: &Path) -> Option<Self> {
        Self::wait(socket, Duration::ZERO).ok()
    }

    fn wait(socket: &Path, deadline: Duration) -> io::Result<Self> {
        let file = OpenOptions::new().create(true).truncate(false).write(true).mode(0o600).open(socket.with_extension("lock"))?;
        let began = Instant::now();
        loop {
            match file.try_lock() {
                Ok(()) => return Ok(Self { socket: socket.to_owned(), file, predecessor: None }),
                Err(TryLockError::WouldBlock) if began.elapsed() < deadline => park_timeout(PAUSE),
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// A predecessor's reply to the request `export`, and the connection that it came on.
    pub fn export<R: DeserializeOwned>(&self) -> Result<Option<(R, UnixStream)>, StartError> {
        self.attempt(|| {
            let Some(mut stream) = handover::connect(&self.socket, control::DEADLINE)? else { return Ok(None) };
            stream.write_all(&control::to_line(&"export")?)?;
            let mut line = Vec::new();
            BufReader::new((&stream).take(control::MAX_LINE)).read_until(b'\n', &mut line)?;
            stream.set_nonblocking(true)?;
            Ok(Some((serde_json::from_slice(&line)?, stream)))
        })
    }

    /// A predecessor's sockets. It serves them too, until [`Starting::confirm`].
    pub fn take_over<K: DeserializeOwned, const N: usize>(&mut self) -> Result<Vec<Handed<K, N>>, StartError> {
        let (predecessor, sockets) = self.attempt(|| handover::take(&self.socket, &"hand_over"))?.unzip();
        self.predecessor = predecessor;
        Ok(sockets.unwrap_or_default())
    }

    /// The error for something of a predecessor that this process cannot use.
    pub fn unusable(&self, source: io::Error) -> StartError {
        StartError::TakeOver { path: self.socket.clone(), source }
    }

    /// Takes the control socket's place.
    pub fn listen(&self) -> Result<UnixListener, StartError> {
        control::bind(&self.socket).map_err(|source| StartError::Listen { path: self.socket.clone(), source })
    }

    /// The control socket's file.
    #[must_use]
    pub fn socket(&self) -> &Path {
        &self.socket
    }

    /// Tells a predecessor to stop, and releases the lock. This process has the control socket, so it goes on in any case.
    pub fn confirm(&mut self) {
        if let Err(error) = self.predecessor.take().map_or(Ok(()), TakingOver::confirm).and(self.file.unlock()) {
            tracing::warn!(%error, "the previous process has not waited for the end of the handover");
        }
    }

    /// Takes the lock again, without waiting; `false` while another process starts.
    #[must_use]
    pub fn lock_again(&self) -> bool {
        self.file.try_lock().is_ok()
    }

    fn attempt<T>(&self, ask: impl Fn() -> io::Result<T>) -> Result<T, StartError> {
        let early = (1..ATTEMPTS).find_map(|_| ask().inspect_err(|_| park_timeout(PAUSE)).ok());
        early.map_or_else(ask, Ok).map_err(|source| self.unusable(source))
    }
}
