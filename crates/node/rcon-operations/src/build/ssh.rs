//! The SSH agents of a build's client, as sockets on this node. Messages pass through; the client decides which requests it allows.

use std::{
    collections::BTreeMap,
    fs::{self, File, Permissions},
    io,
    os::{
        fd::AsRawFd,
        unix::fs::{PermissionsExt, chown},
    },
    path::{Path, PathBuf},
    time::Duration,
};

use futures::{StreamExt, stream::FuturesUnordered};
use rcon_build::transfer::{SSH_FAILURE, SSH_MESSAGE_BYTES, SSH_REQUESTS, SSH_TIMEOUT};
use rcon_proto::{
    Bytes,
    v1::{self, build_request::Part, build_update::Update},
};
use rcon_types::{Failure, FailureKind};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{UnixListener, UnixStream},
    sync::{mpsc, oneshot},
    task::JoinHandle,
    time::{sleep, timeout},
};

use super::{context::Session, file_error};

/// The wait after a failed `accept`, as when the daemon is out of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// The agents that a client forwards, by id.
#[derive(Clone, Default)]
pub struct SshAgents(BTreeMap<String, mpsc::Sender<Request>>);

/// The owner and the permissions of a socket.
#[derive(Clone, Copy)]
pub struct Access {
    pub uid: u32,
    pub gid: u32,
    pub mode: u32,
}

/// A socket that is served until this is dropped.
pub struct SshSocket {
    path: PathBuf,
    server: JoinHandle<()>,
}

struct Request {
    message: v1::BuildSshMessage,
    response: oneshot::Sender<Bytes>,
}

impl SshAgents {
    /// Takes over a session once its contexts have arrived.
    pub fn new(ids: &[String], session: oneshot::Receiver<Session>) -> Self {
        let (sender, requests) = mpsc::channel(SSH_REQUESTS);
        rcon_spawn::task(multiplex(requests, session));
        Self(ids.iter().map(|id| (id.clone(), sender.clone())).collect())
    }

    pub fn has(&self, id: &str) -> bool {
        self.0.contains_key(id)
    }

    /// The `known_hosts` lines for a server, from the client that forwards the agent `id`.
    pub async fn known_hosts(&self, id: &str, known_host: String) -> Option<Bytes> {
        ask(self.0.get(id)?, v1::BuildSshMessage { known_host, ..Default::default() }).await
    }

    /// Serves an agent at `path`, in a directory that only root can enter.
    pub fn listen(&self, id: &str, path: &Path, access: Access) -> Result<SshSocket, Failure> {
        let missing =
            || Failure::new(FailureKind::InvalidArgument, format!("no SSH agent `{id}` is forwarded")).hint(format!("add --ssh {id}"));
        let requests = self.0.get(id).ok_or_else(missing)?.clone();
        let listener = bind(path, access).map_err(file_error("listen on", path))?;
        Ok(SshSocket { path: path.to_owned(), server: rcon_spawn::task(accept(listener, id.to_owned(), requests)) })
    }
}

impl Drop for SshSocket {
    fn drop(&mut self) {
        self.server.abort();
        // It goes with the workspace at the latest.
        let _ = fs::remove_file(&self.path);
    }
}

/// Matches the client's responses to the requests, until the client or the last user of the agents has gone.
async fn multiplex(mut requests: mpsc::Receiver<Request>, session: oneshot::Receiver<Session>) {
    let Ok(mut session) = session.await else { return };
    let mut pending = BTreeMap::<u64, oneshot::Sender<Bytes>>::new();
    for sequence in 0..u64::MAX {
        tokio::select! {
            request = requests.recv() => {
                let Some(Request { message, response }) = request else { return };
                pending.retain(|_, response| !response.is_closed());
                pending.insert(sequence, response);
                if session.requests.send(Update::SshRequest(v1::BuildSshMessage { sequence, ..message })).await.is_err() {
                    return;
                }
            }
            message = session.incoming.next() => {
                let Some(Ok(v1::BuildRequest { part: Some(Part::SshResponse(answer)) })) = message else { return };
                if let Some(response) = pending.remove(&answer.sequence) {
                    // The request may have timed out.
                    let _ = response.send(answer.message);
                }
            }
        }
    }
}

fn bind(path: &Path, access: Access) -> io::Result<UnixListener> {
    let (directory, name) = path.parent().zip(path.file_name()).ok_or(io::ErrorKind::InvalidInput)?;
    // The whole path may be longer than a socket's address.
    let directory = File::open(directory)?;
    let listener = UnixListener::bind(Path::new(&format!("/proc/self/fd/{}", directory.as_raw_fd())).join(name))?;
    chown(path, Some(access.uid), Some(access.gid))?;
    fs::set_permissions(path, Permissions::from_mode(access.mode)).map(|()| listener)
}

/// Connections beyond the limit wait in the listen queue.
async fn accept(listener: UnixListener, id: String, requests: mpsc::Sender<Request>) {
    let mut connections = FuturesUnordered::new();
    loop {
        tokio::select! {
            accepted = listener.accept(), if connections.len() < SSH_REQUESTS => match accepted {
                Ok((connection, _)) => connections.push(serve(connection, &id, &requests)),
                Err(_) => sleep(ACCEPT_BACKOFF).await,
            },
            Some(_) = connections.next() => {}
        }
    }
}

/// Ends with an error when the peer closes the connection.
async fn serve(mut connection: UnixStream, id: &str, requests: &mpsc::Sender<Request>) -> io::Result<()> {
    loop {
        let length = connection.read_u32().await? as usize;
        if length > SSH_MESSAGE_BYTES {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let mut message = vec![0; length];
        connection.read_exact(&mut message).await?;
        let request = v1::BuildSshMessage { id: id.to_owned(), message: message.into(), ..Default::default() };
        let answer = ask(requests, request).await.unwrap_or(Bytes::from_static(SSH_FAILURE));
        connection.write_all(&[&(answer.len() as u32).to_be_bytes(), &answer[..]].concat()).await?;
    }
}

/// `None` if the client has gone or does not respond.
async fn ask(requests: &mpsc::Sender<Request>, message: v1::BuildSshMessage) -> Option<Bytes> {
    let (response, answer) = oneshot::channel();
    let asking = async {
        requests.send(Request { message, response }).await.ok()?;
        answer.await.ok()
    };
    timeout(SSH_TIMEOUT, asking).await.ok().flatten()
}
