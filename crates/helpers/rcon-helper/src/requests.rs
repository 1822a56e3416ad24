//! The server's side of the control socket. Reads and writes run in tasks, so that a slow client holds up no other.

use std::{
    fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::Duration,
};

use rcon_types::{Failure, FailureKind};
use serde::{Serialize, de::DeserializeOwned};
use tokio::{
    io::{AsyncWriteExt, BufReader},
    net::{UnixListener, UnixStream},
    task::JoinSet,
    time::{Instant, sleep, sleep_until, timeout},
};

use crate::{
    control::{self, DEADLINE, MAX_CLIENTS, Refusal},
    handover::{self, Handed},
};

/// The pause after a failed `accept`, as when no descriptor is left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// How often the socket's file is checked after a failed handover.
const SUCCESSOR_CHECK: Duration = Duration::from_secs(1);

/// The connection of a client that waits for its reply.
pub type Client = BufReader<UnixStream>;

/// The requests of all clients, one after the other. Dropping it closes the socket and its connections.
#[derive(Debug)]
pub struct Requests<T> {
    listener: UnixListener,
    clients: JoinSet<Option<(T, Client)>>,
    path: PathBuf,
    inode: Option<u64>,
    /// When to check for a successor that was too slow to confirm, and has taken the socket all the same.
    check_at: Option<Instant>,
}

impl<T: DeserializeOwned + Send + 'static> Requests<T> {
    /// Serves a socket of [`control::bind`] in the current runtime.
    pub fn new(listener: std::os::unix::net::UnixListener, path: &Path) -> io::Result<Self> {
        Ok(Self {
            listener: UnixListener::from_std(listener)?,
            clients: JoinSet::new(),
            path: path.to_owned(),
            inode: inode(path),
            check_at: None,
        })
    }

    /// Waits for a well-formed request; `None` if a successor has taken over late. Cancel safe.
    pub async fn next(&mut self) -> Option<(T, Client)> {
        loop {
            tokio::select! {
                () = sleep_until(self.check_at.unwrap_or_else(Instant::now)), if self.check_at.is_some() => {
                    if inode(&self.path).is_some_and(|found| Some(found) != self.inode) {
                        tracing::info!("a successor has taken over late");
                        return None;
                    }
                    self.check_at = Some(Instant::now() + SUCCESSOR_CHECK);
                }
                accepted = self.listener.accept(), if self.clients.len() < MAX_CLIENTS => match accepted {
                    Ok((stream, _)) if is_trusted(&stream) => drop(self.clients.spawn(converse(BufReader::new(stream), Vec::new()))),
                    Ok(_) => tracing::warn!("refused a client of the control socket that is not root"),
                    Err(error) => {
                        tracing::warn!(%error, "could not accept on the control socket; retrying");
                        sleep(ACCEPT_PAUSE).await;
                    }
                },
                Some(finished) = self.clients.join_next() => if let Ok(Some(request)) = finished {
                    return Some(request);
                },
            }
        }
    }

    /// Gives a successor the sockets. Returns whether it has taken over.
    pub async fn hand_over<K: Serialize + Send + 'static, const N: usize>(
        &mut self,
        to: Client,
        all: io::Result<Vec<Handed<K, N>>>,
    ) -> bool {
        let is_taken = handover::answer(to, all).await;
        // Not at once: if the successor has died, the supervisor gives the path back.
        self.check_at = Some(Instant::now() + SUCCESSOR_CHECK);
        is_taken
    }

    /// Sends a reply in the background. The client may then send another request.
    pub fn reply(&mut self, client: Client, reply: &impl Serialize) {
        match control::to_line(reply) {
            Ok(line) => drop(self.clients.spawn(converse(client, line))),
            Err(error) => tracing::error!(%error, "could not encode a reply"),
        }
    }
}

pub(crate) fn inode(path: &Path) -> Option<u64> {
    Some(fs::metadata(path).ok()?.ino())
}

fn is_trusted(stream: &UnixStream) -> bool {
    stream.peer_cred().is_ok_and(|peer| peer.uid() == 0 || peer.uid() == rustix::process::geteuid().as_raw())
}

/// Writes the reply to the previous request, and reads the next one. A malformed request is refused, and ends the connection.
async fn converse<T: DeserializeOwned>(mut client: Client, reply: Vec<u8>) -> Option<(T, Client)> {
    let exchange = async {
        client.write_all(&reply).await.ok()?;
        let failure = match control::read(&mut client).await {
            Ok(request) => return Some((request?, client)),
            Err(error) => Failure::from_error(FailureKind::InvalidArgument, &error),
        };
        tracing::warn!(%failure, "dropped a client of the control socket");
        control::write(client.get_mut(), &Refusal::Failed(failure)).await.ok().and(None)
    };
    timeout(DEADLINE, exchange).await.ok()?
}
