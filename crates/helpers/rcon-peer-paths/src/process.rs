//! The process: takes over from a predecessor, serves the control socket, and runs the [`Driver`].

use std::{future::Future, io, path::PathBuf};

use rcon_helper::{Allowed, Requests, StartError, Starting, control};
use rcon_types::NodeId;
use thiserror::Error;

use crate::{
    broker::Broker,
    control::{Reply, Request},
    driver::{Driver, load_keys},
    raw::RawPort,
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
    /// It could not start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The broker could not start, has ended, or does not fit the tables.
    #[error("could not use `rcond paths-broker`")]
    Broker(#[source] io::Error),
    /// The thread that forwards packets could not start, or has failed.
    #[error("could not forward packets between WireGuard and the relays")]
    Forward(#[source] io::Error),
}

/// Serves until `shutdown` completes, a [`Request::Stop`] arrives, or a successor has taken over. Must run in a tokio runtime in the
/// host's network namespace.
///
/// # Errors
/// When the control socket cannot be created, a predecessor does not hand over, or forwarding fails.
pub async fn run(options: Options, shutdown: impl Future<Output = ()> + Send) -> Result<(), PathsError> {
    let broker = Broker::on_thread().map_err(PathsError::Broker)?;
    let started = tokio::task::spawn_blocking(move || start(&options, broker, None)).await;
    serve(started.map_err(|error| StartError::Process(error.into()))??, shutdown).await
}

/// [`run`], as `nobody` with a child process for what needs privileges. Call it in an `rcond` that has no other thread.
pub fn run_confined(options: &Options, shutdown: impl Future<Output = ()>) -> Result<(), PathsError> {
    let (broker, allowed) = (Broker::spawn().map_err(PathsError::Broker)?, Allowed { connect: true, ..Allowed::default() });
    rcon_helper::runtime().map_err(StartError::Process)?.block_on(async { serve(start(options, broker, Some(allowed))?, shutdown).await })
}

fn start(options: &Options, broker: Broker, allowed: Option<Allowed<'_>>) -> Result<(Driver, Requests<Request>), StartError> {
    let mut starting = Starting::begin(&options.socket)?;
    let exported = starting.export()?;
    // The predecessor can go on only as long as it has the control socket.
    let usable = match &exported {
        Some((Reply::Exported(Some(tables), _), _)) => load_keys(tables, &broker).map(drop),
        Some((Reply::Exported(None, _), _)) | None => Ok(()),
        Some(_) => Err(control::unexpected("peer-paths")),
    };
    usable.map_err(|failure| starting.unusable(io::Error::other(failure)))?;
    let sockets = starting.take_over::<NodeId, 1>()?.into_iter().map(|(node, [socket])| (node, socket)).collect();
    let (raw, requests) = (RawPort::open(0), Requests::new(starting.listen()?, &options.socket).map_err(StartError::Process)?);
    allowed.map_or(Ok(()), rcon_helper::confine).map_err(StartError::Process)?;
    let mut driver = Driver::new(broker, raw).map_err(StartError::Process)?;
    if let Some((Reply::Exported(Some(tables), status), _)) = exported
        && let Err(failure) = driver.resume(*tables, &status, sockets)
    {
        tracing::warn!(%failure, "could not use the tables of the previous process; waiting for new ones");
    }
    starting.confirm();
    Ok((driver, requests))
}

async fn serve((mut driver, mut requests): (Driver, Requests<Request>), shutdown: impl Future<Output = ()>) -> Result<(), PathsError> {
    tokio::pin!(shutdown);
    loop {
        driver.broker.check().map_err(PathsError::Broker)?;
        tokio::select! {
            () = &mut shutdown => {
                driver.release();
                return Ok(());
            }
            event = driver.next_event() => driver.handle(event).map_err(PathsError::Forward)?,
            request = requests.next() => {
                let Some((request, mut client)) = request else { return Ok(()) };
                let reply = match request {
                    Request::SetTables(tables) => driver.apply(*tables).map_or_else(Reply::Failed, |()| Reply::Applied),
                    Request::Status => Reply::Status(Box::new(driver.status())),
                    Request::Export => Reply::Exported(driver.tables().cloned().map(Box::new), Box::new(driver.status())),
                    Request::Stop => {
                        driver.release();
                        // Whoever connects from now on starts another process.
                        drop(requests);
                        // A client that has left needs no answer.
                        let _ = control::write(client.get_mut(), &Reply::Stopping).await;
                        return Ok(());
                    }
                    Request::HandOver => {
                        // Packets are forwarded until the successor confirms.
                        if requests.hand_over(client, driver.sockets()).await {
                            return Ok(());
                        }
                        continue;
                    }
                };
                if let Err(error) = driver.broker.check() {
                    // As after `Stop`: whoever gets the refusal can start another process at once.
                    driver.release();
                    drop(requests);
                    let _ = control::write(client.get_mut(), &reply).await;
                    return Err(PathsError::Broker(error));
                }
                requests.reply(client, &reply);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rcon_helper::handover;
    use tokio::{
        net::UnixStream,
        time::{sleep, timeout},
    };

    use super::*;
    use crate::{control, limits};

    #[tokio::test]
    async fn tables_for_another_backend_are_refused_by_a_process_that_no_longer_listens() {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("paths.sock");
        let send = async |backend| {
            let tables = control::Tables {
                node: NodeId::from_bytes([1; 16]),
                vtep: [10, 0, 0, 1].into(),
                behind_nat: false,
                private_key_file: directory.path().join("missing.key"),
                wireguard_port: 0,
                backend,
                peers: Vec::new(),
                relays: Vec::new(),
                credentials: None,
                proxies: Vec::new(),
            };
            control::set_tables(&mut UnixStream::connect(&socket).await.unwrap(), tables).await.unwrap_err().to_string()
        };
        let daemon = async {
            while UnixStream::connect(&socket).await.is_err() {
                sleep(limits::RETRY).await;
            }
            let refusal = send(control::Backend::Userspace { socket: directory.path().join("tunnel.sock") }).await;
            assert!(refusal.contains("private key"), "{refusal}");
            let refusal = send(control::Backend::Kernel { namespace: directory.path().join("namespace") }).await;
            assert!(refusal.contains("another key file or WireGuard backend"), "{refusal}");
            UnixStream::connect(&socket).await.unwrap_err();
        };
        let both = async { tokio::join!(run(Options { socket: socket.clone() }, std::future::pending()), daemon) };
        assert!(matches!(timeout(Duration::from_secs(60), both).await.unwrap().0, Err(PathsError::Broker(_))));
    }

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
