//! The process: it holds the ports that it was told, and nothing else.

use std::{future::Future, os::unix::net::UnixListener, path::PathBuf};

use rcon_helper::{Allowed, Capability, Requests, Starting, handover::Handed};
use rcon_netplan::relay::{HeldPort, RelayReply, RelayRequest};
use tokio::time::sleep;

use crate::{RelayError, holder::Holder, limits};

/// Where the relay is spoken to.
#[derive(Debug, Clone)]
pub struct Options {
    /// The control socket; its directory must be there.
    pub socket: PathBuf,
}

type Started = (Vec<Handed<HeldPort, 1>>, UnixListener, Starting);

/// Serves until `shutdown` completes, no port was to be held for a while, or a successor has taken over and the last client is gone. Takes
/// over from a predecessor, where there is one: no port is free for a moment, and no client is sent away. Must run in a tokio runtime in the
/// host's network namespace.
///
/// # Errors
/// When the control socket cannot be made, or a predecessor does not let go; then it goes on.
pub async fn run(options: Options, shutdown: impl Future<Output = ()> + Send) -> Result<(), RelayError> {
    let started = tokio::task::spawn_blocking(move || start(&options)).await.map_err(|error| RelayError::Process(error.into()))??;
    serve(started, shutdown).await
}

/// [`run`], as `nobody` who may bind low ports. Call it in a process that has no other thread.
pub fn run_confined(options: &Options, shutdown: impl Future<Output = ()>) -> Result<(), RelayError> {
    let started = start(options)?;
    let allowed = Allowed { capabilities: &[Capability::NET_BIND_SERVICE], bind: true, connect: true, ..Allowed::default() };
    rcon_helper::confine(allowed).and_then(|()| rcon_helper::runtime()).map_err(RelayError::Process)?.block_on(serve(started, shutdown))
}

fn start(options: &Options) -> Result<Started, RelayError> {
    let mut starting = Starting::begin(&options.socket)?;
    Ok((starting.take_over()?, starting.listen()?, starting))
}

async fn serve((left, listener, mut starting): Started, shutdown: impl Future<Output = ()>) -> Result<(), RelayError> {
    let mut requests = Requests::new(listener, starting.socket()).map_err(RelayError::Process)?;
    let mut holder = Holder::new(left);
    starting.confirm();
    tokio::pin!(shutdown);
    loop {
        tokio::select! {
            () = &mut shutdown => return Ok(()),
            // A successor that is starting must find one of us.
            () = sleep(limits::IDLE), if holder.is_empty() => if starting.lock_again() {
                // Whoever comes now starts another one; who has come already finds the connection closed, and asks again.
                return Ok(());
            },
            request = requests.next() => match request {
                Some((RelayRequest::Hold(ports), client)) => requests.reply(client, &RelayReply { refused: holder.hold(ports).await }),
                Some((RelayRequest::HandOver, client)) => if requests.hand_over(client, holder.copy()).await { break },
                None => break,
            },
        }
    }
    drop(requests);
    tokio::select! {
        () = &mut shutdown => {}
        () = holder.retire() => {}
    }
    Ok(())
}
