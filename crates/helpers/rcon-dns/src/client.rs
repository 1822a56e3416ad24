//! Talking to a running DNS server over its control socket.

use std::{io, path::Path};

use rcon_helper::control::{self, DEADLINE};
use rcon_netplan::dns::{DnsReply, DnsRequest, DnsUpdate};
use tokio::net::UnixStream;

use crate::DnsError;

/// Tells the server at `socket` that the snapshot was replaced. What it says is true for the queries from then on.
///
/// # Errors
/// When it does not answer in time, or could not read the snapshot.
pub async fn reload(socket: &Path) -> Result<DnsReply, DnsError> {
    accepted(ask(socket, DnsRequest::Reload, None).await?)
}

/// Sends a change to the server at `socket`. What it says is true for the queries from then on.
///
/// # Errors
/// When it does not answer in time, or serves another revision than the update's base.
pub async fn update(socket: &Path, update: &DnsUpdate) -> Result<DnsReply, DnsError> {
    accepted(ask(socket, DnsRequest::Update, Some(update)).await?)
}

fn accepted(reply: DnsReply) -> Result<DnsReply, DnsError> {
    match reply.error {
        Some(why) => Err(DnsError::Refused { serving: reply.revision, why }),
        None => Ok(reply),
    }
}

/// Asks the server at `socket` what it serves.
///
/// # Errors
/// When it does not answer in time.
pub async fn status(socket: &Path) -> Result<DnsReply, DnsError> {
    ask(socket, DnsRequest::Status, None).await
}

async fn ask(socket: &Path, request: DnsRequest, update: Option<&DnsUpdate>) -> Result<DnsReply, DnsError> {
    let failed = |source| DnsError::Ask { path: socket.to_owned(), source };
    let stream = &mut UnixStream::connect(socket).await.map_err(failed)?;
    let reply = match update {
        Some(update) => {
            control::write(stream, &request).await.map_err(failed)?;
            control::ask("dns", stream, update, DEADLINE).await
        }
        None => control::ask("dns", stream, &request, DEADLINE).await,
    };
    reply.map_err(|failure| failed(io::Error::other(failure)))
}
