//! The control socket, its framing, and the client's side: one line of JSON for a request, and one for its reply.

use std::{fs, io, os::unix::fs::PermissionsExt, path::Path, time::Duration};

use rcon_types::{Failure, FailureKind};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::{
    io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::{UnixListener, UnixStream},
    time::timeout,
};

/// How long either side waits for a line, unless the caller has a deadline of its own.
pub const DEADLINE: Duration = Duration::from_secs(10);
/// The longest line in bytes. The largest DNS update fits.
pub const MAX_LINE: u64 = 256 << 20;
/// Most connections that [`crate::Requests`] serves at once.
pub const MAX_CLIENTS: usize = 16;

/// The reply of any helper to a request that it has not carried out.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Refusal {
    Failed(Failure),
}

/// Makes the socket, its owner's alone before it has its name, and in one step in the place of a predecessor's. It does not block.
///
/// # Errors
/// When the directory is not there, or not ours.
pub fn bind(path: &Path) -> io::Result<std::os::unix::net::UnixListener> {
    let temporary = path.with_extension(format!("{}.new", std::process::id()));
    match fs::remove_file(&temporary) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let listener = std::os::unix::net::UnixListener::bind(&temporary)?;
    listener.set_nonblocking(true)?;
    fs::set_permissions(&temporary, fs::Permissions::from_mode(0o600))?;
    fs::rename(&temporary, path)?;
    Ok(listener)
}

/// [`bind`], in a tokio runtime.
pub fn listen(path: &Path) -> io::Result<UnixListener> {
    UnixListener::from_std(bind(path)?)
}

/// Encodes a message.
pub fn to_line(message: &impl Serialize) -> io::Result<Vec<u8>> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    Ok(line)
}

/// Writes a message.
pub async fn write(stream: &mut UnixStream, message: &impl Serialize) -> io::Result<()> {
    stream.write_all(&to_line(message)?).await
}

/// Reads a message; `None` at the end of the stream.
pub async fn read<T: DeserializeOwned>(stream: &mut BufReader<UnixStream>) -> io::Result<Option<T>> {
    Ok(read_line(stream).await?.map(|line| serde_json::from_slice(&line)).transpose()?)
}

/// Sends a request to `rcond ROLE`, and returns its reply.
///
/// # Errors
/// When it refuses the request, or does not answer within `deadline`.
pub async fn ask<R: DeserializeOwned>(
    role: &str,
    stream: &mut UnixStream,
    request: &impl Serialize,
    deadline: Duration,
) -> Result<R, Failure> {
    let failed = |error: io::Error| unavailable(role, &error);
    let reply = exchange(stream, &to_line(request).map_err(failed)?, deadline).await.map_err(failed)?;
    match serde_json::from_slice(&reply) {
        Ok(Refusal::Failed(failure)) => Err(failure.during(format!("`rcond {role}` refused the request"))),
        Err(_) => serde_json::from_slice(&reply).map_err(|error| failed(error.into())),
    }
}

/// The failure of a connection to `rcond ROLE`.
#[must_use]
pub fn unavailable(role: &str, error: &io::Error) -> Failure {
    Failure::from_error(FailureKind::Unavailable, error).during(format!("could not talk to `rcond {role}`"))
}

/// The failure for a reply that belongs to another request.
#[must_use]
pub fn unexpected(role: &str) -> Failure {
    Failure::new(FailureKind::Internal, format!("`rcond {role}` sent an unexpected response"))
}

async fn exchange(stream: &mut UnixStream, request: &[u8], deadline: Duration) -> io::Result<Vec<u8>> {
    let exchange = async {
        stream.write_all(request).await?;
        // Nothing follows a reply, so the buffer ends empty.
        read_line(&mut BufReader::new(stream)).await?.ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
    };
    timeout(deadline, exchange).await?
}

async fn read_line(stream: &mut (dyn AsyncBufRead + Send + Unpin)) -> io::Result<Option<Vec<u8>>> {
    let mut line = Vec::new();
    stream.take(MAX_LINE).read_until(b'\n', &mut line).await?;
    Ok(Some(line).filter(|line| !line.is_empty()))
}
