//! The process: it holds the ports that it was told, and nothing else.

use std::{fs, future::Future, io, path::PathBuf, time::Duration};

use rcon_helper::{
    Starting, control as socket,
    handover::{self, Handed, TakingOver},
};
use rcon_netplan::relay::{HeldPort, RelayReply, RelayRequest};
use thiserror::Error;
use tokio::{
    io::BufReader,
    net::UnixStream,
    time::{Instant, sleep, sleep_until, timeout},
};

use crate::{control, holder::Holder, limits};

/// Where the relay is spoken to.
#[derive(Debug, Clone)]
pub struct Options {
    /// The control socket; its directory must be there.
    pub socket: PathBuf,
}

/// Why the relay could not start.
#[derive(Debug, Error)]
pub enum RelayError {
    /// The control socket could not be made.
    #[error("could not listen on `{}`", path.display())]
    Listen {
        /// Its file.
        path: PathBuf,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// The relay that runs did not hand over its ports.
    #[error("could not take over from the relay at `{}`", path.display())]
    TakeOver {
        /// Its socket's file.
        path: PathBuf,
        /// Why.
        #[source]
        source: io::Error,
    },
}

/// Serves until `shutdown` completes, no port was to be held for a while, or a successor has taken over and the last client is gone. Takes
/// over from a predecessor, where there is one: no port is free for a moment, and no client is sent away. Must run in a tokio runtime in the
/// host's network namespace.
///
/// # Errors
/// When the control socket cannot be made, or a predecessor does not let go; then it goes on.
pub async fn run(options: Options, shutdown: impl Future<Output = ()> + Send) -> Result<(), RelayError> {
    rcon_helper::raise_descriptor_limit();
    let failed = |source| RelayError::Listen { path: options.socket.clone(), source };
    let lock = Starting::lock(&options.socket).await.map_err(failed)?;
    let (predecessor, left) = take_over(&options).await?;
    let mut holder = Holder::new(left);
    let listener = socket::listen(&options.socket).map_err(failed)?;
    if let Some(predecessor) = predecessor {
        predecessor.confirm().map_err(|source| RelayError::TakeOver { path: options.socket.clone(), source })?;
    }
    drop(lock);
    let mut end = Instant::now() + limits::IDLE;
    tokio::pin!(shutdown);
    loop {
        tokio::select! {
            () = &mut shutdown => return Ok(()),
            () = sleep_until(end), if holder.is_empty() => {
                // A successor that is starting must find one of us.
                if let Some(_alone) = Starting::try_lock(&options.socket) {
                    // Whoever comes now starts another one; who has come already finds the connection closed, and asks again.
                    let _ = fs::remove_file(&options.socket);
                    return Ok(());
                }
            }
            accepted = listener.accept() => match accepted {
                Ok((stream, _)) => match obey(&mut holder, stream).await {
                    Ok(Next::GoOn) => {}
                    Ok(Next::Retire) => break,
                    Err(error) => tracing::warn!(%error, "dropped a client of the control socket"),
                },
                Err(error) => {
                    tracing::warn!(%error, "could not accept on the control socket; retrying");
                    sleep(limits::REST).await;
                }
            },
        }
        end = Instant::now() + limits::IDLE;
    }
    drop(listener);
    tracing::info!("a successor has taken over");
    tokio::select! {
        () = &mut shutdown => {}
        () = holder.retire() => {}
    }
    Ok(())
}

/// What follows a question.
enum Next {
    GoOn,
    Retire,
}

async fn obey(holder: &mut Holder, stream: UnixStream) -> io::Result<Next> {
    let mut stream = BufReader::new(stream);
    match timeout(limits::CONTROL, control::question(&mut stream)).await {
        Ok(Ok(Some(RelayRequest::Hold(ports)))) => {
            let refused = holder.hold(ports).await;
            timeout(limits::CONTROL, control::answer(&mut stream, &RelayReply { refused })).await??;
        }
        Ok(Ok(Some(RelayRequest::HandOver))) => {
            let (all, stream) = (holder.copy()?, stream.into_inner().into_std()?);
            tokio::task::spawn_blocking(move || handover::give(stream, &all)).await.map_err(io::Error::other)??;
            return Ok(Next::Retire);
        }
        Ok(Ok(None)) => {}
        Ok(Err(error)) => return Err(error),
        Err(_) => tracing::debug!("a client of the control socket timed out"),
    }
    Ok(Next::GoOn)
}

/// How often a predecessor may turn out to end just when it is asked.
const ATTEMPTS: usize = 3;
/// Between these.
const PAUSE: Duration = Duration::from_millis(20);

async fn take_over(options: &Options) -> Result<(Option<TakingOver>, Vec<Handed<HeldPort, 1>>), RelayError> {
    let mut last = None;
    for _ in 0..ATTEMPTS {
        let path = options.socket.clone();
        let taking = tokio::task::spawn_blocking(move || handover::take(&path, &RelayRequest::HandOver));
        match taking.await.map_err(io::Error::other).flatten() {
            Ok(Some((predecessor, left))) => return Ok((Some(predecessor), left)),
            Ok(None) => return Ok((None, Vec::new())),
            Err(error) => last = Some(error),
        }
        sleep(PAUSE).await;
    }
    let source = last.unwrap_or_else(|| io::ErrorKind::TimedOut.into());
    Err(RelayError::TakeOver { path: options.socket.clone(), source })
}
