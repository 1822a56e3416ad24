//! The process: takes over from a predecessor, serves the control socket, and runs the [`Driver`].

use std::{
    fs,
    future::Future,
    io,
    os::{fd::OwnedFd, unix::fs::MetadataExt},
    path::PathBuf,
};

use rcon_helper::{
    Starting,
    handover::{self, Handed, TakingOver},
};
use rcon_types::{Failure, FailureKind, NodeId};
use thiserror::Error;
use tokio::{
    net::{UnixListener, UnixStream},
    task::JoinSet,
    time::{MissedTickBehavior, interval, sleep, timeout},
};

use crate::{
    control::{self, Reply, Request, Status, Tables},
    driver::Driver,
    limits,
};

/// Where the process is controlled.
#[derive(Debug, Clone)]
pub struct Options {
    /// The control socket; its directory must exist.
    pub socket: PathBuf,
}

/// Why the process could not start or go on.
#[derive(Debug, Error)]
pub enum PathsError {
    /// The control socket could not be created.
    #[error("could not listen on `{}`", path.display())]
    Listen {
        /// The socket's file.
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// The running process did not hand over, and goes on.
    #[error("could not take over from the process at `{}`", path.display())]
    TakeOver {
        /// The socket's file.
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// The thread that forwards packets could not start, or has failed.
    #[error("could not forward packets between WireGuard and the relays")]
    Forward(#[source] io::Error),
}

/// What a predecessor passes on.
struct Inheritance {
    predecessor: TakingOver,
    tables: Option<Box<Tables>>,
    status: Box<Status>,
    sockets: Vec<(NodeId, OwnedFd)>,
}

/// Serves until `shutdown` completes, a [`Request::Stop`] arrives, or a successor has taken over. Must run in a tokio runtime in the
/// host's network namespace.
///
/// # Errors
/// When the control socket cannot be created, a predecessor does not hand over, or forwarding fails.
pub async fn run(options: Options, shutdown: impl Future<Output = ()> + Send) -> Result<(), PathsError> {
    rcon_helper::raise_descriptor_limit();
    let (mut driver, listener) = start(&options).await?;
    let mut clients = JoinSet::new();
    // A successor that is too slow to confirm still takes the control socket. Two processes would then compete for the relays for good.
    let socket_inode = || fs::metadata(&options.socket).map(|metadata| metadata.ino()).ok();
    let (own_inode, mut may_have_successor, mut inode_check) = (socket_inode(), false, interval(limits::REFRESH));
    inode_check.set_missed_tick_behavior(MissedTickBehavior::Delay);
    tokio::pin!(shutdown);
    loop {
        tokio::select! {
            () = &mut shutdown => {
                driver.release().await;
                return Ok(());
            }
            _ = inode_check.tick(), if may_have_successor => if socket_inode() != own_inode {
                tracing::info!("a successor has taken over late");
                return Ok(());
            },
            event = driver.next_event() => driver.handle(event).await.map_err(PathsError::Forward)?,
            accepted = listener.accept(), if clients.len() < limits::CONTROL_CLIENTS => match accepted {
                Ok((stream, _)) => drop(clients.spawn(read_request(stream))),
                Err(error) => {
                    tracing::warn!(%error, "could not accept on the control socket; retrying");
                    sleep(limits::RETRY).await;
                }
            },
            Some(finished) = clients.join_next() => {
                let Ok(Some((mut stream, request))) = finished else { continue };
                let reply = match request {
                    Request::SetTables(tables) => driver.apply(*tables).await.map_or_else(Reply::Failed, |()| Reply::Applied),
                    Request::Status => Reply::Status(Box::new(driver.status())),
                    Request::Export => Reply::Exported(driver.tables().cloned().map(Box::new), Box::new(driver.status())),
                    Request::Stop => {
                        driver.release().await;
                        // Whoever connects from now on starts another process.
                        let _ = fs::remove_file(&options.socket);
                        let _ = timeout(limits::CONTROL, control::write(&mut stream, &Reply::Stopping)).await;
                        return Ok(());
                    }
                    Request::HandOver => match hand_over(&mut driver, stream).await {
                        Ok(()) => return Ok(()),
                        Err(error) => {
                            tracing::warn!(%error, "a successor did not take over");
                            may_have_successor = true;
                            continue;
                        }
                    },
                };
                clients.spawn(async move {
                    // A client that has left needs no answer.
                    let _ = timeout(limits::CONTROL, control::write(&mut stream, &reply)).await;
                    None
                });
            }
        }
    }
}

async fn read_request(mut stream: UnixStream) -> Option<(UnixStream, Request)> {
    match timeout(limits::CONTROL, control::read(&mut stream)).await.ok()? {
        Ok(request) => Some((stream, request?)),
        Err(error) => {
            let reply = Reply::Failed(Failure::from_error(FailureKind::InvalidArgument, &error));
            let _ = timeout(limits::CONTROL, control::write(&mut stream, &reply)).await;
            None
        }
    }
}

async fn start(options: &Options) -> Result<(Driver, UnixListener), PathsError> {
    let path = &options.socket;
    let not_listening = |source| PathsError::Listen { path: path.clone(), source };
    let not_taken = |source| PathsError::TakeOver { path: path.clone(), source };
    let _lock = Starting::lock(path).await.map_err(not_listening)?;
    let mut driver = Driver::new().map_err(PathsError::Forward)?;
    let Some(Inheritance { predecessor, tables, status, sockets }) = take_over(options).await.map_err(not_taken)? else {
        return Ok((driver, rcon_helper::control::listen(path).map_err(not_listening)?));
    };
    if let Some(tables) = tables {
        driver.resume(*tables, &status, sockets).await.map_err(|failure| not_taken(io::Error::other(failure)))?;
    }
    let listener = rcon_helper::control::listen(path).map_err(not_listening)?;
    if let Err(error) = predecessor.confirm() {
        tracing::warn!(%error, "the previous process ended during the handover");
    }
    Ok((driver, listener))
}

async fn take_over(options: &Options) -> io::Result<Option<Inheritance>> {
    let mut stream = match UnixStream::connect(&options.socket).await {
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused) => return Ok(None),
        connected => connected?,
    };
    let Reply::Exported(tables, status) = control::ask(&mut stream, &Request::Export).await.map_err(io::Error::other)? else {
        return Err(io::Error::other(control::unexpected()));
    };
    let path = options.socket.clone();
    let taken = tokio::task::spawn_blocking(move || handover::take::<NodeId, 1>(&path, &Request::HandOver)).await??;
    Ok(taken.map(|(predecessor, sockets)| {
        let sockets = sockets.into_iter().map(|(node, [socket])| (node, socket)).collect();
        Inheritance { predecessor, tables, status, sockets }
    }))
}

/// Packets are forwarded until the successor confirms.
async fn hand_over(driver: &mut Driver, stream: UnixStream) -> io::Result<()> {
    let sockets: Vec<Handed<NodeId, 1>> = driver.sockets()?;
    let stream = stream.into_std()?;
    tokio::task::spawn_blocking(move || handover::give(stream, &sockets)).await??;
    tracing::info!("a successor has taken over");
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn the_process_ends_when_a_successor_takes_its_control_socket_after_a_failed_handover() {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("paths.sock");
        let successor = async {
            while UnixStream::connect(&socket).await.is_err() {
                sleep(limits::RETRY).await;
            }
            let path = socket.clone();
            let taken = tokio::task::spawn_blocking(move || handover::take::<NodeId, 1>(&path, &Request::HandOver)).await;
            drop(taken.unwrap().unwrap().unwrap());
            control::status(&mut UnixStream::connect(&socket).await.unwrap()).await.unwrap();
            rcon_helper::control::listen(&socket).unwrap()
        };
        let both = async { tokio::join!(run(Options { socket: socket.clone() }, std::future::pending()), successor) };
        let (ended, _listener) = timeout(Duration::from_secs(60), both).await.unwrap();
        ended.unwrap();
        assert!(socket.exists());
    }
}
