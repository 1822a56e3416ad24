//! The networks of a build's `RUN` steps.
//!
//! Each running step has a namespace like that of a container to itself, so parallel steps may listen on the same port. Joining a network
//! takes longer than a small step does, so later steps of the build reuse the namespaces.

use std::{
    collections::BTreeMap,
    net::Ipv4Addr,
    path::PathBuf,
    sync::{Arc, Mutex},
};

use futures::future::join_all;
use rcon_build::graph::Network;
use rcon_engine::{Engine, NetworkFiles};
use rcon_networking::{
    attachments::{NetworkMode, Notes},
    networking::{Guest, Networking, SetUp},
    turns::Turn,
};
use rcon_proto::v1;
use rcon_types::{ContainerId, ContainerName, Failure, FailureKind, MutexExt};

use super::internal;
use crate::places;

/// The network and the host names that a request asks for.
pub fn requested(engine: &Engine, head: &v1::BuildHead) -> Result<Notes, Failure> {
    let named = Some(&head.network).filter(|network| !["", "default"].contains(&network.as_str()));
    let networks = named.map(|network| v1::NetworkAttachment { network: network.clone(), ..Default::default() });
    let names = v1::NameSettings { extra_hosts: head.extra_hosts.clone(), ..Default::default() };
    let notes = places::notes(engine, networks.into_iter().collect(), Some(names))?;
    if matches!(notes.mode, NetworkMode::Container(_)) {
        let refusal = Failure::new(FailureKind::InvalidArgument, "a build cannot use the network of a container");
        return Err(refusal.hint("name a network that the container is on"));
    }
    Ok(notes)
}

/// The namespaces of one build: of each kind, as many as its steps have used at the same time.
pub struct NetworkPool {
    networking: Arc<Networking>,
    notes: Notes,
    idle: Mutex<Vec<StepNetwork>>,
}

/// The network of one step. If it is dropped, or the daemon is killed, the periodic cleanup of networks removes it.
pub struct StepNetwork {
    id: ContainerId,
    kind: Network,
    set_up: SetUp,
    /// Keeps that cleanup away.
    _lock: Turn,
}

impl NetworkPool {
    pub fn new(networking: Arc<Networking>, notes: Notes) -> Self {
        Self { networking, notes, idle: Mutex::default() }
    }

    /// Takes an idle namespace, or creates one.
    pub async fn acquire(&self, wanted: Network) -> Result<StepNetwork, Failure> {
        let kind = if wanted == Network::Default && self.notes.mode == NetworkMode::Host { Network::Host } else { wanted };
        match self.take_idle(kind) {
            Some(network) => Ok(network),
            None => self.create(kind).await,
        }
    }

    /// Takes back a namespace in which no process is left.
    pub fn release(&self, network: StepNetwork) {
        self.idle.locked().push(network);
    }

    /// Removes the idle namespaces.
    pub async fn close(&self) {
        let mut idle = std::mem::take(&mut *self.idle.locked());
        idle.retain(|network| network.kind != Network::Host);
        let removals: Vec<_> = idle.iter().map(|network| self.networking.tear_down(network.id)).collect();
        join_all(removals).await;
    }

    fn take_idle(&self, kind: Network) -> Option<StepNetwork> {
        let mut idle = self.idle.locked();
        let index = idle.iter().position(|network| network.kind == kind)?;
        Some(idle.remove(index))
    }

    async fn create(&self, kind: Network) -> Result<StepNetwork, Failure> {
        let Self { networking, notes, .. } = self;
        let mut bytes = [0; 32];
        getrandom::fill(&mut bytes).map_err(|error| Failure::new(FailureKind::Internal, format!("no random numbers: {error}")))?;
        let id = ContainerId::from_bytes(bytes);
        let name: ContainerName = format!("build-{}", id.short()).parse().map_err(internal("could not name the build"))?;
        let guest = Guest {
            id,
            name: &name,
            hostname: name.as_str(),
            names: &notes.names,
            sysctls: &BTreeMap::new(),
            policy: notes.policy.as_ref(),
            firewalled: true,
        };
        let lock = networking.turns.take(id).await;
        let set_up = match kind {
            Network::Default => Box::pin(networking.set_up(guest, &notes.networks, &[], None)).await?,
            Network::None => Box::pin(networking.set_up(guest, &[], &[], None)).await?,
            Network::Host => networking.in_host(guest).await,
        };
        Ok(StepNetwork { id, kind, set_up, _lock: lock })
    }
}

impl StepNetwork {
    /// The file that holds the namespace; none for the host's.
    pub fn namespace(&self) -> Option<PathBuf> {
        (self.kind != Network::Host).then(|| self.set_up.namespace.path.clone())
    }

    /// As in BuildKit, the host name resolves to loopback, so `/etc/hosts` is the same in every namespace.
    pub fn files(&self, hostname: &str) -> NetworkFiles {
        let mut files = self.set_up.files.clone();
        files.hosts.retain(|(_, names)| *names != files.own_names);
        files.hosts.push((Ipv4Addr::LOCALHOST.into(), vec![hostname.to_owned()]));
        files
    }

    pub fn warnings(&self) -> &[String] {
        &self.set_up.warnings
    }
}
