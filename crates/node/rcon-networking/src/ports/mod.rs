//! The ports of this host that lead to its containers: chosen when a container starts, held against everybody else, written down, and given
//! back with its run.
//!
//! Where they lead is the reconcile loop's business, which finds them in the table of attachments. They are held by `rcond relay`, which
//! outlives the agent; it is told all of them each time, so that either may be started anew.

mod choose;
mod cluster;
mod holder;
mod mesh;
mod routed;

use std::{
    collections::BTreeSet,
    net::IpAddr,
    sync::{Arc, MutexGuard},
    time::Duration,
};

use choose::{Host, Unavailable, choose};
pub(crate) use cluster::kept_from_mesh;
pub(crate) use mesh::{MeshPorts, MeshRequest};
use rcon_netplan::{
    PublishedPort,
    published::overlap,
    relay::{HeldPort, Refused, RelayReply, RelayRequest},
};
use rcon_proto::cluster_ports::ClusterPort;
use rcon_types::{Failure, FailureKind, MutexExt, PortRange, Protocol, Publication, failure::Reason};
pub(crate) use routed::RoutedFamilies;
use tokio::sync::Mutex;

use crate::{
    attachments::{Attachments, Table},
    helpers::Helper,
};

/// How long the relay may take to answer.
const ANSWER: Duration = Duration::from_secs(5);
/// How often the relay may turn out to have ended just when it was asked.
const ATTEMPTS: usize = 3;
/// How often a port that was free a moment ago may turn out to be somebody's.
const CHOICES: usize = 64;
/// Where the kernel takes ports that nobody chose.
const FREE_PORTS: &str = "/proc/sys/net/ipv4/ip_local_port_range";

/// The process that has a port of this host at any of its addresses, in words; `None` where none is seen to have it.
#[must_use]
pub fn holder_of_port(protocol: Protocol, port: u16) -> Option<String> {
    holder::find(&HeldPort { protocol, address: None, port, door: None })
}

/// The host's published ports.
pub struct Ports {
    relay: Arc<Helper>,
    attachments: Arc<Attachments>,
    address: Option<IpAddr>,
    /// Whoever adds ports to the table, or tells the relay, has this lock.
    held: Mutex<Held>,
    /// The routing mesh's ports. Adding one needs the lock above as well.
    mesh: std::sync::Mutex<MeshPorts>,
    /// The ports that the cluster needs now. They are not reserved for any container.
    yielded: std::sync::Mutex<Vec<ClusterPort>>,
}

/// What the relay holds; `None` while that is not known.
type Held = Option<BTreeSet<HeldPort>>;

impl Ports {
    /// The ports of a host; `address` is where a port is published for which no address is asked. Nothing is started yet.
    #[must_use]
    pub fn new(relay: Arc<Helper>, attachments: Arc<Attachments>, address: Option<IpAddr>) -> Self {
        Self {
            relay,
            attachments,
            address,
            held: Mutex::new(None),
            mesh: std::sync::Mutex::default(),
            yielded: std::sync::Mutex::default(),
        }
    }

    fn mesh(&self) -> MutexGuard<'_, MeshPorts> {
        self.mesh.locked()
    }

    /// What is to be held for the containers in `table`, and for the routing mesh.
    fn held_by(&self, table: &Table, mesh: &[PublishedPort]) -> BTreeSet<HeldPort> {
        let yielded = self.yielded.locked();
        let ports = table.values().flat_map(|networks| &networks.ports).chain(mesh);
        ports.filter(|port| port.has_host_port() && cluster::taken_by(&yielded, port).is_none()).map(HeldPort::from).collect()
    }

    /// Chooses a container's ports, holds them, and has them written down in its entry of the table: they are its own until that is gone.
    /// `binding` is where its network has those published for which no address is asked. It gets none of `cluster`.
    ///
    /// # Errors
    /// When one cannot be had; whose it is, is in the error.
    pub async fn publish(
        &self,
        wishes: &[Publication],
        binding: Option<IpAddr>,
        cluster: &[ClusterPort],
        write_down: impl FnOnce(Vec<PublishedPort>) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        if wishes.is_empty() {
            return Ok(());
        }
        let mut held = self.held.lock().await;
        let table = self.attachments.table();
        let outcome = match self.choose(&mut held, wishes, self.default_address(binding), &table, cluster).await {
            Ok(chosen) => write_down(chosen),
            Err(failure) => Err(failure),
        };
        if outcome.is_err() {
            // What was held for it is given back. Where that fails, the next pass does it.
            let wanted = self.held_by(&table, &self.mesh().granted);
            let _ = self.tell(&mut held, wanted).await;
        }
        outcome
    }

    /// Where a port is published that names no address, on a network with this `binding`; `None`: on all addresses.
    #[must_use]
    pub fn default_address(&self, binding: Option<IpAddr>) -> Option<IpAddr> {
        // As with Docker: IPv4's word for everywhere is no word against IPv6.
        binding.filter(|address| self.address.is_some() || address.is_ipv6() || !address.is_unspecified()).or(self.address)
    }

    /// Chooses until everything that was chosen could be held, too.
    async fn choose(
        &self,
        held: &mut Held,
        wishes: &[Publication],
        address: Option<IpAddr>,
        table: &Table,
        cluster: &[ClusterPort],
    ) -> Result<Vec<PublishedPort>, Failure> {
        let free = free_ports();
        let mesh = self.mesh().granted.clone();
        let host = Host { address, free, mesh: &mesh, cluster, begin: free.first() + random() % (free.last() - free.first()).max(1) };
        let mut busy: Vec<Refused> = Vec::new();
        for _ in 0..CHOICES {
            let chosen = choose(&host, wishes, table, &busy).map_err(|unavailable| explain(&unavailable, table, &host, &busy))?;
            let mut wanted = self.held_by(table, &mesh);
            wanted.extend(chosen.iter().map(HeldPort::from));
            let refused = self.tell(held, wanted).await?;
            // Another container's port may be refused as well, long after it was given: that is the next pass's business.
            let ours: Vec<Refused> = refused.into_iter().filter(|refused| is_among(&refused.port, &chosen)).collect();
            if let Some(refused) = ours.iter().find(|refused| !refused.busy) {
                return Err(impossible(refused));
            }
            if ours.is_empty() {
                return Ok(chosen);
            }
            busy.extend(ours);
        }
        Err(Failure::new(FailureKind::ResourceExhausted, "found no free port on this host"))
    }

    /// Has the relay hold what the table says, and no more. Quick where nothing changed.
    ///
    /// # Errors
    /// When it cannot be told, or does not get a port back that it lost.
    pub async fn hold(&self) -> Result<(), Failure> {
        let mut held = self.held.lock().await;
        let mesh = self.mesh().granted.clone();
        let wanted = self.attachments.read(|table| self.held_by(table, &mesh));
        let known = held.as_ref() == Some(&wanted);
        if wanted.is_empty() && (known || !self.relay.answers().await) {
            *held = Some(wanted);
            return Ok(());
        }
        if known && !self.relay.is_retry_due() && self.relay.answers().await {
            return Ok(());
        }
        match self.tell(&mut held, wanted).await?.first() {
            Some(refused) => Err(lost(refused)),
            None => Ok(()),
        }
    }

    /// Waits until the relay ends though it should run, or is to be replaced.
    pub(crate) async fn ended(&self) {
        if self.held.lock().await.as_ref().is_none_or(BTreeSet::is_empty) {
            return std::future::pending().await;
        }
        self.relay.outdated().await;
    }

    /// Tells the relay what to hold; returns what it could not get.
    async fn tell(&self, held: &mut Held, mut wanted: BTreeSet<HeldPort>) -> Result<Vec<Refused>, Failure> {
        *held = None;
        let (request, mut attempt) = (RelayRequest::Hold(wanted.clone()), 1);
        loop {
            match rcon_helper::control::ask("relay", &mut self.relay.connect().await?, &request, ANSWER).await {
                Ok(RelayReply { refused }) => {
                    wanted.retain(|port| refused.iter().all(|refused| refused.port != *port));
                    *held = Some(wanted);
                    return Ok(refused);
                }
                Err(_) if attempt < ATTEMPTS => attempt += 1,
                Err(failure) => return Err(failure.during("could not send the published ports to the relay")),
            }
        }
    }
}

fn is_among(held: &HeldPort, ports: &[PublishedPort]) -> bool {
    ports.iter().any(|port| HeldPort::from(port) == *held)
}

/// Whose the port is that somebody wants.
fn explain(unavailable: &Unavailable, table: &Table, host: &Host<'_>, busy: &[Refused]) -> Failure {
    let Unavailable { wish, by } = unavailable;
    let protocol = wish.container.protocol;
    let is_only_choice = |(own, port): (Protocol, u16)| own == protocol && wish.host.is_some_and(|range| range.ports().eq([port]));
    if let Some(port) = host.cluster.iter().find(|port| is_only_choice(port.key())) {
        return port.refusal();
    }
    let asked = match (wish.host, wish.address) {
        (Some(range), Some(address)) if address.is_ipv6() => format!("port [{address}]:{range}/{protocol}"),
        (Some(range), Some(address)) => format!("port {address}:{range}/{protocol}"),
        (Some(range), None) => format!("port {range}/{protocol}"),
        (None, _) => format!("every port for {protocol}"),
    };
    let is_asked = |port: &PublishedPort| {
        port.protocol == protocol
            && overlap(port.address, wish.address)
            && wish.host.is_some_and(|range| range.ports().contains(&port.port))
    };
    let (reason, by) = match by.and_then(|container| table.get(&container)) {
        Some(networks) => (Reason::PortAllocated, format!("is published by container `{}`", networks.name)),
        None if host.mesh.iter().any(is_asked) => {
            (Reason::PortAllocated, "is published by a service (see `rconctl service ls`)".to_owned())
        }
        None => {
            let refused = busy.iter().find(|refused| wish.host.is_some_and(|range| range.ports().contains(&refused.port.port)));
            match refused.map(|refused| holder::find(&refused.port)) {
                Some(Some(process)) => (Reason::PortInUse, format!("is in use by {process}")),
                Some(None) => (Reason::PortInUse, "is in use by another process".to_owned()),
                None => (Reason::PortAllocated, "is requested twice, or in use".to_owned()),
            }
        }
    };
    Failure::new(FailureKind::FailedPrecondition, format!("{asked} {by}"))
        .reason(reason)
        .hint(format!("publish another host port, or any free one: `-p {}`", wish.container))
}

/// A port that nobody can have, such as one of an address that the host does not have.
fn impossible(refused: &Refused) -> Failure {
    Failure::new(FailureKind::FailedPrecondition, refused.why.clone())
        .reason(Reason::PortUnusable)
        .during(format!("could not publish {}", words(&refused.port)))
        .hint("`ip address` shows the host's addresses; without one the port is published on all of them")
}

/// A port that the relay had, and somebody else took while it did not run.
fn lost(refused: &Refused) -> Failure {
    let by = holder::find(&refused.port).map_or_else(|| refused.why.clone(), |process| format!("{process} is using it"));
    Failure::new(FailureKind::FailedPrecondition, by).during(format!("{} is published, but no longer reserved", words(&refused.port)))
}

fn words(port: &HeldPort) -> String {
    let HeldPort { protocol, address, port, .. } = port;
    match address {
        Some(address) => format!("port {}/{protocol}", std::net::SocketAddr::new(*address, *port)),
        None => format!("port {port}/{protocol}"),
    }
}

/// The ports that the kernel gives to whoever has no preference.
fn free_ports() -> PortRange {
    let text = std::fs::read_to_string(FREE_PORTS).unwrap_or_default();
    let mut numbers = text.split_whitespace().filter_map(|number| number.parse().ok());
    let range = numbers.next().zip(numbers.next()).and_then(|(first, last)| PortRange::new(first, last));
    // The kernel's default, for where it does not say (`net/ipv4/af_inet.c`).
    range.or_else(|| PortRange::new(32768, 60999)).unwrap_or_else(|| unreachable!("it is a range"))
}

fn random() -> u16 {
    let mut bytes = [0; 2];
    // Any number will do.
    let _ = getrandom::fill(&mut bytes);
    u16::from_ne_bytes(bytes)
}
