//! The process: it keeps the containers that are served as the snapshot says, and nothing else.

use std::{
    collections::BTreeMap,
    future::Future,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use rcon_helper::{Starting, control as socket, handover::TakingOver};
use rcon_netplan::dns::{DnsReply, DnsSnapshot};
use rcon_types::ContainerId;
use tokio::{
    sync::mpsc,
    task::JoinSet,
    time::{MissedTickBehavior, interval, timeout},
};

use crate::{
    DnsError,
    container::{Container, Everyones},
    control::{self, Command},
    handover::{self, Handed, Taken},
    limits,
    namespace::{self, NamespaceId, Sockets},
    opener::Opener,
    snapshot::{self, Stamp},
    zone::{View, Zone},
};

/// Where the server finds what it needs.
#[derive(Debug, Clone)]
pub struct Options {
    /// The snapshot's file; need not be there yet.
    pub snapshot: PathBuf,
    /// The control socket; its directory must be there.
    pub socket: PathBuf,
}

/// Serves until `shutdown` completes or a successor has taken over. Takes over from a predecessor, where there is one, without
/// losing a query. Must run in a tokio runtime that stays in the host's network namespace.
///
/// # Errors
/// When the snapshot is damaged, the control socket cannot be made, or a predecessor does not let go; then it goes on.
pub async fn run(options: Options, shutdown: impl Future<Output = ()> + Send) -> Result<(), DnsError> {
    rcon_helper::raise_descriptor_limit();
    let listen_failed = |source| DnsError::Listen { path: options.socket.clone(), source };
    let lock = Starting::lock(&options.socket).await.map_err(listen_failed)?;
    let (predecessor, taken) = take_over(&options.socket).await?;
    let mut server = Server::new(options.snapshot.clone(), Opener::start().map_err(DnsError::Thread)?);
    server.load(taken).await?;
    let (sender, mut commands) = mpsc::channel(limits::MAX_CONTROL_CLIENTS);
    let listener = socket::listen(&options.socket).map_err(listen_failed)?;
    let mut control = JoinSet::new();
    control.spawn(control::serve(listener, sender));
    if let Some(predecessor) = predecessor {
        predecessor.confirm().map_err(|source| DnsError::TakeOver { path: options.socket.clone(), source })?;
    }
    drop(lock);
    tracing::info!(revision = server.revision, containers = server.served.len(), "the DNS server is up");

    let mut resync = interval(limits::RESYNC);
    resync.set_missed_tick_behavior(MissedTickBehavior::Delay);
    tokio::pin!(shutdown);
    loop {
        tokio::select! {
            () = &mut shutdown => return Ok(()),
            _ = resync.tick() => server.resync().await,
            command = commands.recv() => match command {
                Some(Command::Reload(reply)) => {
                    // An asker that is gone needs no reply.
                    let _ = reply.send(server.reload().await);
                }
                Some(Command::Status(reply)) => {
                    let _ = reply.send(server.reply(None));
                }
                Some(Command::Copy(reply)) => {
                    let _ = reply.send(server.copy());
                }
                Some(Command::TakenOver) | None => break,
            },
        }
    }
    drop(control);
    tracing::info!("a successor has taken over");
    server.drain().await;
    Ok(())
}

/// What is served, and from which snapshot.
struct Server {
    path: PathBuf,
    stamp: Option<Stamp>,
    snapshot: Arc<DnsSnapshot>,
    revision: u64,
    served: BTreeMap<ContainerId, Container>,
    failed: BTreeMap<ContainerId, String>,
    everyones: Arc<Everyones>,
}

impl Server {
    fn new(path: PathBuf, opener: Opener) -> Self {
        Self {
            path,
            stamp: None,
            snapshot: Arc::default(),
            revision: 0,
            served: BTreeMap::new(),
            failed: BTreeMap::new(),
            everyones: Arc::new(Everyones::new(opener)),
        }
    }

    /// Reads the snapshot and serves it, on sockets of a predecessor where it had them.
    async fn load(&mut self, taken: Taken) -> Result<(), DnsError> {
        let path = self.path.clone();
        let failed = |error| DnsError::Snapshot { path: self.path.clone(), source: io::Error::other(error) };
        let (snapshot, stamp) = tokio::task::spawn_blocking(move || snapshot::load(&path)).await.map_err(failed)??;
        self.snapshot = Arc::new(snapshot);
        self.stamp = stamp;
        self.apply(taken).await;
        Ok(())
    }

    async fn reload(&mut self) -> DnsReply {
        let error = self.load(Taken::new()).await.err();
        if let Some(error) = &error {
            // So that it is said once for each version of the file.
            self.stamp = snapshot::stamp(&self.path);
            tracing::error!(error = chain(error), "could not read the snapshot; still serving the previous one");
        }
        self.reply(error.map(|error| chain(&error)))
    }

    /// Looks again at everything that may have changed without a word.
    async fn resync(&mut self) {
        let changed = snapshot::stamp(&self.path) != self.stamp;
        if !changed || self.reload().await.error.is_some() {
            self.apply(Taken::new()).await;
        }
    }

    /// Makes what is served what the snapshot says. A container whose namespace is gone, or another, is let go, and with the
    /// sockets the namespace itself.
    async fn apply(&mut self, mut taken: Taken) {
        let snapshot = Arc::clone(&self.snapshot);
        self.served.retain(|id, _| snapshot.containers.contains_key(id));
        let zones: BTreeMap<String, Arc<Zone>> =
            snapshot.networks.iter().map(|(key, network)| (key.clone(), Arc::new(Zone::new(network)))).collect();
        let known: BTreeMap<ContainerId, NamespaceId> = self
            .served
            .iter()
            .map(|(id, container)| (*id, container.namespace))
            .chain(taken.iter().map(|(id, (namespace, _))| (*id, *namespace)))
            .collect();
        let looked = {
            let snapshot = Arc::clone(&snapshot);
            tokio::task::spawn_blocking(move || look(&snapshot, &known)).await.unwrap_or_default()
        };
        self.failed.clear();
        for (id, found) in looked {
            let Some(wanted) = snapshot.containers.get(&id) else { continue };
            let view = View::new(&snapshot, wanted, &zones);
            let sockets = match found {
                Ok(Found::Same) => match (self.served.get(&id), taken.remove(&id)) {
                    (Some(container), _) => {
                        container.show(view);
                        continue;
                    }
                    (None, Some(sockets)) => Ok(sockets),
                    (None, None) => continue,
                },
                Ok(Found::New(namespace, sockets)) => Ok((namespace, sockets)),
                Err(error) => Err(error),
            };
            self.served.remove(&id);
            match sockets.and_then(|sockets| Container::start(id, sockets, view, &self.everyones)) {
                Ok(container) => drop(self.served.insert(id, container)),
                Err(error) => self.fail(id, &wanted.namespace, &error),
            }
        }
        self.revision = snapshot.revision;
    }

    fn fail(&mut self, id: ContainerId, namespace: &Path, error: &io::Error) {
        let why = format!("could not listen in `{}`: {error}", namespace.display());
        tracing::warn!(container = %id.short(), why, "a container has no DNS service; retrying");
        self.failed.insert(id, why);
    }

    fn reply(&self, error: Option<String>) -> DnsReply {
        DnsReply { revision: self.revision, containers: self.served.len(), failed: self.failed.clone(), error }
    }

    fn copy(&self) -> io::Result<Vec<Handed>> {
        self.served.iter().map(|(id, container)| Ok(((*id, container.namespace), container.descriptors()?))).collect()
    }

    async fn drain(self) {
        let mut draining = JoinSet::new();
        for container in self.served.into_values() {
            draining.spawn(container.drain());
        }
        if timeout(limits::DRAIN, async { while draining.join_next().await.is_some() {} }).await.is_err() {
            tracing::warn!("dropped DNS queries");
        }
    }
}

/// What is at a container's path.
enum Found {
    /// The namespace that is known.
    Same,
    /// Another one, and sockets in it.
    New(NamespaceId, Sockets),
}

/// Looks at every container's namespace, and listens in those that are new. Blocks.
fn look(snapshot: &DnsSnapshot, known: &BTreeMap<ContainerId, NamespaceId>) -> Vec<(ContainerId, io::Result<Found>)> {
    snapshot
        .containers
        .iter()
        .map(|(id, container)| {
            let found = namespace::identify(&container.namespace).and_then(|namespace| {
                if known.get(id) == Some(&namespace) {
                    return Ok(Found::Same);
                }
                namespace::listen(&container.namespace).map(|(namespace, sockets)| Found::New(namespace, sockets))
            });
            (*id, found)
        })
        .collect()
}

async fn take_over(socket: &Path) -> Result<(Option<TakingOver>, Taken), DnsError> {
    let failed = |source| DnsError::TakeOver { path: socket.to_owned(), source };
    let path = socket.to_owned();
    let taken = tokio::task::spawn_blocking(move || handover::take(&path)).await.map_err(|e| failed(io::Error::other(e)))?;
    Ok(match taken.map_err(failed)? {
        Some((predecessor, sockets)) => (Some(predecessor), sockets),
        None => (None, Taken::new()),
    })
}

/// An error with its causes in one line.
fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut next = error.source();
    while let Some(cause) = next {
        text = format!("{text}: {cause}");
        next = cause.source();
    }
    text
}
