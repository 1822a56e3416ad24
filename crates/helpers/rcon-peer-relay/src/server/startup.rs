//! The start of the process: the control socket, and the tables and sockets of a predecessor.

use std::{io, os::unix::net::UnixListener, path::Path};

use rcon_helper::{
    Starting,
    handover::{self, TakingOver},
};
use rcon_types::Failure;

use super::{internal, port::Port};
use crate::control::{self, Request, Tables};

/// How often a predecessor may turn out to end just when it is asked.
const ATTEMPTS: usize = 3;

/// A predecessor's tables, and its port if it had bound one.
pub(super) type Inherited = Option<(Tables, Option<Port>)>;

/// Builds the server, and then tells a predecessor to stop. No other thread is left when this returns.
pub(super) fn start<T>(socket: &Path, build: impl FnOnce(UnixListener, Inherited) -> io::Result<T>) -> Result<T, Failure> {
    let cannot_listen = |error| internal(&error, format!("could not listen on `{}`", socket.display()));
    let cannot_take_over = |error| internal(&error, format!("could not take over from the relay at `{}`", socket.display()));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(cannot_listen)?;
    runtime.block_on(async {
        let _lock = Starting::lock(socket).await.map_err(cannot_listen)?;
        let mut taken = take_over(socket).await;
        for _ in 1..ATTEMPTS {
            if taken.is_err() {
                taken = take_over(socket).await;
            }
        }
        let (predecessor, inherited) = taken.map_err(cannot_take_over)?;
        let listener = rcon_helper::control::listen(socket).and_then(tokio::net::UnixListener::into_std).map_err(cannot_listen)?;
        let server = build(listener, inherited).map_err(|error| internal(&error, "could not start the relay"))?;
        predecessor.map_or(Ok(()), TakingOver::confirm).map_err(cannot_take_over)?;
        Ok(server)
    })
}

async fn take_over(socket: &Path) -> io::Result<(Option<TakingOver>, Inherited)> {
    let mut stream = match tokio::net::UnixStream::connect(socket).await {
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused) => return Ok((None, None)),
        connected => connected?,
    };
    let tables = control::export(&mut stream).await.map_err(io::Error::other)?;
    let Some((predecessor, sockets)) = handover::take(socket, &Request::HandOver)? else { return Ok((None, None)) };
    let port = Port::adopt(sockets)?;
    Ok((Some(predecessor), tables.map(|tables| (tables, port))))
}
