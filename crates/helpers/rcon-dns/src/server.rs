//! The process: it keeps the containers that are served as the snapshot says, and nothing else.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::Future,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use rcon_helper::{Allowed, Capability, Files, Requests, Starting, control};
use rcon_netplan::dns::{DnsReply, DnsRequest, DnsSnapshot, DnsUpdate};
use rcon_types::ContainerId;
use tokio::{
    task::JoinSet,
    time::{MissedTickBehavior, interval, timeout},
};

use crate::{
    DnsError,
    container::{Container, Everyones},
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
    let socket = options.socket.clone();
    let taken = tokio::task::spawn_blocking(move || handover::take(&socket)).await.map_err(|error| DnsError::Process(error.into()))?;
    serve(options, taken?, shutdown).await
}

/// [`run`], with only the rights that it needs. Call it in a process that has no other thread. The snapshot's directory must exist, and the
/// containers' namespaces must be in `netns/` beside the socket.
pub fn run_confined(options: Options, shutdown: impl Future<Output = ()>) -> Result<(), DnsError> {
    let taken = handover::take(&options.socket)?;
    let (run_dir, namespaces) = (options.socket.with_file_name("."), options.socket.with_file_name("netns"));
    std::fs::create_dir_all(&namespaces).map_err(DnsError::Process)?;
    let files = &[(&*options.snapshot.with_file_name("."), Files::Read), (&*namespaces, Files::Read), (&*run_dir, Files::Sockets)];
    // To enter a container's namespace, to bind port 53 there, and to enlarge that socket's queue.
    let capabilities = &[Capability::SYS_ADMIN, Capability::NET_BIND_SERVICE, Capability::NET_ADMIN];
    rcon_helper::confine(Allowed { root: true, capabilities, files, bind: true, connect: true, directory: None })
        .map_err(DnsError::Process)?;
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().map_err(DnsError::Process)?;
    runtime.block_on(serve(options, taken, shutdown))
}

async fn serve(options: Options, (mut starting, taken): (Starting, Taken), shutdown: impl Future<Output = ()>) -> Result<(), DnsError> {
    let mut server = Server::new(options.snapshot, Opener::start().map_err(DnsError::Thread)?);
    server.load(taken).await?;
    let mut requests = Requests::new(starting.listen()?, &options.socket).map_err(DnsError::Process)?;
    starting.confirm();
    tracing::info!(revision = server.snapshot.revision, containers = server.served.len(), "the DNS server is up");

    let mut resync = interval(limits::RESYNC);
    resync.set_missed_tick_behavior(MissedTickBehavior::Delay);
    tokio::pin!(shutdown);
    loop {
        tokio::select! {
            () = &mut shutdown => return Ok(()),
            _ = resync.tick() => server.resync().await,
            request = requests.next() => match request {
                Some((DnsRequest::Reload, client)) => requests.reply(client, &server.reload().await),
                Some((DnsRequest::Status, client)) => requests.reply(client, &server.reply(None)),
                Some((DnsRequest::Update, mut client)) => match timeout(control::DEADLINE, control::read(&mut client)).await {
                    Ok(Ok(Some(update))) => requests.reply(client, &server.update(update).await),
                    outcome => tracing::warn!(?outcome, "could not read an update"),
                },
                Some((DnsRequest::HandOver, client)) => if requests.hand_over(client, server.copy()).await { break },
                None => break,
            },
        }
    }
    drop(requests);
    server.drain().await;
    Ok(())
}

/// What is served, and from which snapshot.
struct Server {
    path: PathBuf,
    stamp: Option<Stamp>,
    snapshot: DnsSnapshot,
    /// The snapshot's networks, compiled.
    zones: BTreeMap<String, Arc<Zone>>,
    served: BTreeMap<ContainerId, Container>,
    failed: BTreeMap<ContainerId, String>,
    everyones: Arc<Everyones>,
}

impl Server {
    fn new(path: PathBuf, opener: Opener) -> Self {
        Self {
            path,
            stamp: None,
            snapshot: DnsSnapshot::default(),
            zones: BTreeMap::new(),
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
        self.zones = snapshot.networks.iter().map(|(key, network)| (key.clone(), Arc::new(Zone::new(network)))).collect();
        self.snapshot = snapshot;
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

    /// Compiles the networks that an update names, and looks at the namespaces of its containers. The others keep theirs.
    async fn update(&mut self, update: DnsUpdate) -> DnsReply {
        if !self.snapshot.accepts(&update) {
            return self.reply(Some(format!("the update is for other records, of revision {}", update.base_revision)));
        }
        for (key, network) in &update.networks {
            match network {
                Some(network) => self.zones.insert(key.clone(), Arc::new(Zone::new(network))),
                None => self.zones.remove(key),
            };
        }
        let networks: BTreeSet<String> = update.networks.keys().chain(update.hosts.keys()).cloned().collect();
        let containers = update.containers.keys().chain(self.failed.keys()).copied().collect();
        let changed = update.hosts.clone();
        self.snapshot.apply(update);
        for (key, hosts) in &changed {
            if let Some((zone, network)) = self.zones.get_mut(key).zip(self.snapshot.networks.get(key)) {
                *zone = Arc::new(zone.updated(hosts).unwrap_or_else(|| Zone::new(network)));
            }
        }
        for (id, wanted) in &self.snapshot.containers {
            if wanted.networks.iter().any(|key| networks.contains(key))
                && let Some(container) = self.served.get(id)
            {
                container.show(View::new(&self.snapshot, wanted, &self.zones));
            }
        }
        self.serve(containers, Taken::new()).await;
        self.reply(None)
    }

    /// Makes what is served what the snapshot says.
    async fn apply(&mut self, taken: Taken) {
        let all = self.snapshot.containers.keys().chain(self.served.keys()).chain(self.failed.keys()).copied().collect();
        self.serve(all, taken).await;
    }

    /// The same for some containers. One whose namespace is gone, or another, is let go, and with the sockets the namespace itself.
    async fn serve(&mut self, containers: BTreeSet<ContainerId>, mut taken: Taken) {
        let mut targets = Vec::new();
        for id in containers {
            self.failed.remove(&id);
            let Some(wanted) = self.snapshot.containers.get(&id) else {
                self.served.remove(&id);
                continue;
            };
            let known = taken.get(&id).map(|(namespace, _)| *namespace).or_else(|| Some(self.served.get(&id)?.namespace));
            targets.push(Target { id, path: wanted.namespace.clone(), known });
        }
        if targets.is_empty() {
            return;
        }
        for (Target { id, path, .. }, found) in tokio::task::spawn_blocking(move || look(targets)).await.unwrap_or_default() {
            let Some(wanted) = self.snapshot.containers.get(&id) else { continue };
            let view = View::new(&self.snapshot, wanted, &self.zones);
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
                Err(error) => self.fail(id, &path, &error),
            }
        }
    }

    fn fail(&mut self, id: ContainerId, namespace: &Path, error: &io::Error) {
        let why = format!("could not listen in `{}`: {error}", namespace.display());
        tracing::warn!(container = %id.short(), why, "a container has no DNS service; retrying");
        self.failed.insert(id, why);
    }

    fn reply(&self, error: Option<String>) -> DnsReply {
        DnsReply { revision: self.snapshot.revision, containers: self.served.len(), failed: self.failed.clone(), error }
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

/// A container whose namespace is looked at.
struct Target {
    id: ContainerId,
    path: PathBuf,
    /// The namespace that its sockets are in, if it has any.
    known: Option<NamespaceId>,
}

/// Looks at the namespaces of containers, and listens in those that are new. Blocks.
fn look(targets: Vec<Target>) -> Vec<(Target, io::Result<Found>)> {
    let find = |target: Target| {
        let found = namespace::identify(&target.path).and_then(|namespace| {
            if target.known == Some(namespace) {
                return Ok(Found::Same);
            }
            namespace::listen(&target.path).map(|(namespace, sockets)| Found::New(namespace, sockets))
        });
        (target, found)
    };
    targets.into_iter().map(find).collect()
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
