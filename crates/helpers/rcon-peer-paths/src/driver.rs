//! Drives the state machines of all peers: feeds them probes, WireGuard's readings and the time, and executes what they decide.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    io,
    net::SocketAddr,
    os::fd::{AsFd, OwnedFd},
    sync::Arc,
    time::Instant,
};

use rcon_helper::handover::Handed;
use rcon_packet::control::Endpoint;
use rcon_path_choice::{self as choice, Local, Rejected, Route, SecretKey, limits::READ_INTERVAL};
use rcon_types::{Failure, FailureKind, NodeId};
use tokio::{sync::mpsc, time::sleep_until};

use crate::{
    backend::Readings,
    broker::Broker,
    candidates::local_addresses,
    control::{Backend, Path, Status, Tables},
    drops::DropReason,
    forward::{Outbound, RelayedProbe},
    limits::{LINK_BUFFER, MAX_PEERS, MAX_RELAYS, NEW_PEER_WAIT, PROBE_QUEUE, REFRESH, RETRY, TIMER_SLACK},
    link::{Link, Links},
    peer::{ManagedPeer, Sender},
    raw::{Datagram, RawPort},
    relays::Relays,
};

/// What the driver has waited for.
#[derive(Debug)]
pub(crate) enum Event {
    Timer,
    Direct(Datagram),
    Relayed(RelayedProbe),
    RelayChanged,
}

/// Everything but the control socket.
pub(crate) struct Driver {
    pub(crate) broker: Arc<Broker>,
    /// The raw sockets, until the first tables.
    raw: Option<io::Result<RawPort>>,
    links: Arc<Links>,
    outbound: Outbound,
    relays: Relays,
    probes: mpsc::Receiver<RelayedProbe>,
    peers: BTreeMap<NodeId, ManagedPeer>,
    /// Absent before the first tables.
    node: Option<Node>,
}

/// This node, as the tables in force describe it.
struct Node {
    tables: Tables,
    local: Local,
    wireguard: Arc<Broker>,
    /// Without it there are only relayed paths, and those that WireGuard finds by itself.
    raw: io::Result<RawPort>,
    /// The latest failure to read WireGuard's endpoints, and to set them.
    errors: [Option<String>; 2],
    applied_at: Instant,
    set_at: Instant,
    read_at: Instant,
    refresh_at: Instant,
    wake_at: Instant,
}

impl Driver {
    pub(crate) fn new(broker: Broker, raw: io::Result<RawPort>) -> io::Result<Self> {
        let (links, (sender, probes)) = (Arc::new(Links::default()), mpsc::channel(PROBE_QUEUE));
        let (outbound, relays) = (Outbound::start(Arc::clone(&links))?, Relays::new(Arc::clone(&links), sender));
        Ok(Self { broker: Arc::new(broker), raw: Some(raw), links, outbound, relays, probes, peers: BTreeMap::new(), node: None })
    }

    pub(crate) fn tables(&self) -> Option<&Tables> {
        self.node.as_ref().map(|node| &node.tables)
    }

    /// Copies of the loopback sockets, for a successor.
    pub(crate) fn sockets(&self) -> io::Result<Vec<Handed<NodeId, 1>>> {
        self.peers.iter().map(|(node, peer)| Ok((*node, [peer.link.socket.as_fd().try_clone_to_owned()?]))).collect()
    }

    pub(crate) fn apply(&mut self, tables: Tables) -> Result<(), Failure> {
        self.resume(tables, &Status::default(), Vec::new())
    }

    /// Puts tables in force, with the sockets and the relays that a predecessor was using.
    pub(crate) fn resume(&mut self, tables: Tables, before: &Status, sockets: Vec<(NodeId, OwnedFd)>) -> Result<(), Failure> {
        let (secret, identity) = load_keys(&tables, &self.broker)?;
        let links = self.open_links(&tables, sockets).map_err(|error| failed("could not open a loopback socket for a peer", &error))?;
        for peer in &before.peers {
            if let (Path::Relay { node, .. }, Some(link)) = (peer.path, links.get(&peer.node)) {
                link.relay.store(Some(Arc::new(node)));
            }
        }
        self.replace_links(&links).map_err(|error| failed("could not serve the loopback sockets", &error))?;
        let connected = self.relays.configure(&tables, identity, &self.broker);
        self.outbound.set_clients(self.relays.clients());

        let raw = self.node.take().map(|node| node.raw).or(self.raw.take()).unwrap_or_else(|| Err(io::ErrorKind::NotFound.into()));
        let node = self.node.insert(Node::new(tables, secret, Arc::clone(&self.broker), raw));
        (node.local.relays, node.local.observed) = (self.relays.connected(), self.relays.observed());
        let (readings, now) = (node.read().unwrap_or_default(), Instant::now());
        for config in &node.tables.peers {
            let link = &links[&config.node];
            let new = || ManagedPeer::new(config.clone(), Arc::clone(link), &node.local, readings.get(&config.vtep));
            let peer = self.peers.entry(config.node).or_insert_with(new);
            peer.config = config.clone();
            peer.configure(now, &node.local);
        }
        self.poll_all();
        connected.map_err(|error| failed("could not start a connection to a relay", &error))
    }

    /// Stops managing all peers.
    pub(crate) fn release(&mut self) {
        if let Err(error) = self.replace_links(&BTreeMap::new()) {
            tracing::warn!(%error, "could not close the loopback sockets");
        }
    }

    /// Waits for something to [`handle`](Self::handle). Cancel safe.
    pub(crate) async fn next_event(&mut self) -> Event {
        let Some(node) = &self.node else { return std::future::pending().await };
        let direct = async {
            match &node.raw {
                Ok(raw) => raw.receive().await,
                Err(_) => std::future::pending().await,
            }
        };
        tokio::select! {
            () = sleep_until(node.wake_at.into()) => Event::Timer,
            Ok(datagram) = direct => Event::Direct(datagram),
            Some(probe) = self.probes.recv() => Event::Relayed(probe),
            () = self.relays.changed.notified() => Event::RelayChanged,
        }
    }

    /// Fails if packets are no longer forwarded.
    ///
    /// All probes that wait are taken before any decision. Otherwise an overloaded host would fall further behind with each one, and give
    /// up paths whose answers it has not read yet.
    pub(crate) fn handle(&mut self, event: Event) -> io::Result<()> {
        let (mut direct, mut relayed, mut is_general) = (Vec::new(), Vec::new(), false);
        match event {
            Event::Direct(datagram) => direct.push(datagram),
            Event::Relayed(probe) => relayed.push(probe),
            Event::RelayChanged => {
                self.relays.refresh();
                is_general = true;
            }
            Event::Timer => {
                self.outbound.check()?;
                is_general = true;
            }
        }
        direct.extend(self.node.iter().flat_map(|node| &node.raw).flat_map(RawPort::waiting));
        relayed.extend(std::iter::from_fn(|| self.probes.try_recv().ok()).take(PROBE_QUEUE));
        let mut senders = BTreeSet::new();
        for datagram in direct {
            if self.relays.take_answer(&datagram) {
                is_general = true;
            } else {
                senders.extend(self.receive(Route::Direct(datagram.from), &datagram.payload));
            }
        }
        senders.extend(relayed.iter().filter_map(|probe| self.receive(Route::Relay(probe.relay), &probe.bytes)));
        if is_general {
            let has_changed = self.node.as_mut().is_some_and(Node::refresh);
            if has_changed {
                self.relays.check_now();
            }
            self.update_local(has_changed);
            self.poll_all();
        } else {
            self.poll(&Vec::from_iter(senders));
        }
        Ok(())
    }

    pub(crate) fn status(&self) -> Status {
        let mut drops = self.links.drops.by_name();
        let relays = self.relays.status(&mut drops);
        let peers = self.peers.values().map(|peer| peer.status(&self.relays)).collect();
        let locals = self.node.iter().map(|node| &node.local);
        let candidates = locals.flat_map(|local| local.addresses.iter().copied().chain(local.observed.iter().map(|seen| seen.address)));
        let candidates = candidates.collect::<BTreeSet<_>>().into_iter().collect();
        Status { pid: std::process::id(), peers, relays, candidates, error: self.node.as_ref().and_then(Node::error), drops }
    }

    /// A link for each peer of `tables`: the one that it has, one with an inherited socket, or a new one.
    fn open_links(&self, tables: &Tables, sockets: Vec<(NodeId, OwnedFd)>) -> io::Result<BTreeMap<NodeId, Arc<Link>>> {
        let mut sockets = HashMap::<_, _>::from_iter(sockets);
        let is_same_node = self.tables().is_some_and(|old| (old.node, old.wireguard_port) == (tables.node, tables.wireguard_port));
        let mut links = BTreeMap::new();
        for peer in &tables.peers {
            let link = match self.peers.get(&peer.node).filter(|known| is_same_node && known.link.vtep == peer.vtep) {
                Some(known) => Arc::clone(&known.link),
                None => {
                    let link = Link::open(peer.vtep, tables.wireguard_port, sockets.remove(&peer.node))?;
                    self.broker.set_buffers(link.socket.as_fd(), LINK_BUFFER);
                    Arc::new(link)
                }
            };
            links.insert(peer.node, link);
        }
        Ok(links)
    }

    /// Serves `links` from now on, and leaves WireGuard no endpoint that leads to any other link.
    fn replace_links(&mut self, links: &BTreeMap<NodeId, Arc<Link>>) -> io::Result<()> {
        let is_gone = |node: &NodeId, peer: &mut ManagedPeer| !links.get(node).is_some_and(|link| Arc::ptr_eq(link, &peer.link));
        let gone: Vec<ManagedPeer> = self.peers.extract_if(.., is_gone).map(|(_, peer)| peer).collect();
        // First while their sockets still forward; then again, as a relayed packet may have moved an endpoint back in between.
        self.restore_endpoints(&gone);
        self.outbound.set_links(links.values().map(|link| (link.vtep, Arc::clone(link))).collect())?;
        self.restore_endpoints(&gone);
        Ok(())
    }

    fn restore_endpoints(&mut self, peers: &[ManagedPeer]) {
        let Some(node) = self.node.as_mut().filter(|_| !peers.is_empty()) else { return };
        // Where WireGuard is gone, so are its endpoints.
        let readings = node.wireguard.read().unwrap_or_default();
        let restored = |peer: &ManagedPeer| {
            let reading = readings.get(&peer.config.vtep).filter(|reading| reading.endpoint.is_none_or(|at| at.ip().is_loopback()))?;
            Some(Endpoint { public_key: reading.public_key, address: peer.direct_endpoint()? })
        };
        node.set(peers.iter().filter_map(restored).collect());
    }

    /// Gives a probe to its sender's state machine, and returns that peer if it is accepted.
    fn receive(&mut self, from: Route, probe: &[u8]) -> Option<NodeId> {
        // Probes of nodes that are not managed here yet, and those for another site's host with this private address, are no fault.
        if let Some(sender) = choice::sender(probe) {
            match self.peers.get_mut(&sender)?.path.receive(Instant::now(), from, probe) {
                Ok(()) => return Some(sender),
                Err(Rejected::OtherNode) => return None,
                Err(_) => {}
            }
        }
        self.links.drops.add(DropReason::InvalidProbe, 1);
        None
    }

    /// Tells the state machines of the connected relays and the public addresses, if these or anything else has changed.
    fn update_local(&mut self, has_changed: bool) {
        let Some(Node { local, .. }) = &mut self.node else { return };
        let (relays, observed) = (self.relays.connected(), self.relays.observed());
        if has_changed || relays != local.relays || observed != local.observed {
            (local.relays, local.observed) = (relays, observed);
            let now = Instant::now();
            self.peers.values_mut().for_each(|peer| peer.configure(now, local));
        }
    }

    /// Does all that is due, and sets the timer anew.
    fn poll_all(&mut self) {
        let Some(node) = &mut self.node else { return };
        if Instant::now() >= node.read_at {
            let readings = if self.peers.is_empty() { None } else { node.read() };
            let now = Instant::now();
            if let Some(readings) = &readings {
                self.peers.values_mut().for_each(|peer| peer.take_reading(now, readings.get(&peer.config.vtep)));
            }
            let awaits_peer = now < node.applied_at + NEW_PEER_WAIT && self.peers.values().any(|peer| peer.wireguard_key.is_none());
            node.read_at = now + if awaits_peer { RETRY } else { READ_INTERVAL };
        }
        let now = Instant::now();
        let observe_at = node.raw.as_mut().ok().and_then(|raw| self.relays.observe(now, raw));
        let later = self.peers.values().map(|peer| peer.path.deadline()).filter(|at| *at > now).chain(observe_at);
        node.wake_at = later.fold(node.read_at.min(node.refresh_at), Instant::min).max(now + TIMER_SLACK);
        let due: Vec<NodeId> = self.peers.iter().filter(|(_, peer)| peer.path.deadline() <= now).map(|(node, _)| *node).collect();
        self.poll(&due);
    }

    fn poll(&mut self, due: &[NodeId]) {
        let Some(node) = &mut self.node else { return };
        let (now, mut endpoints) = (Instant::now(), Vec::new());
        let mut sender = Sender { raw: node.raw.as_mut().ok(), relays: &mut self.relays };
        for id in due {
            let Some(peer) = self.peers.get_mut(id) else { continue };
            if let Some((address, public_key)) = peer.poll(now, &mut sender).zip(peer.wireguard_key) {
                endpoints.push(Endpoint { public_key, address });
                // The tunnel starts its handshake again by itself, but the kernel would wait for 5 s.
                if matches!(node.tables.backend, Backend::Kernel { .. }) {
                    peer.repeat_initiation(&mut sender, address);
                }
            }
            node.wake_at = node.wake_at.min(peer.path.deadline().max(now + TIMER_SLACK));
        }
        node.set(endpoints);
    }
}

impl Node {
    fn new(tables: Tables, secret: SecretKey, wireguard: Arc<Broker>, raw: io::Result<RawPort>) -> Self {
        let raw = raw.and_then(|raw| raw.with_port(tables.wireguard_port));
        if let Err(error) = &raw {
            tracing::warn!(%error, "could not open a raw socket, so no direct path is probed");
        }
        let addresses = read_addresses(&tables).unwrap_or_default();
        let local = Local { node: tables.node, secret, addresses, observed: Vec::new(), relays: Vec::new() };
        let now = Instant::now();
        Self {
            tables,
            local,
            wireguard,
            raw,
            errors: [None, None],
            applied_at: now,
            set_at: now,
            read_at: now,
            refresh_at: now + REFRESH,
            wake_at: now,
        }
    }

    /// Reads the key and the addresses again if it is time; whether they have changed.
    fn refresh(&mut self) -> bool {
        let now = Instant::now();
        if now < self.refresh_at {
            return false;
        }
        self.refresh_at = now + REFRESH;
        // An endpoint that is still wrong would have been set again by now.
        self.errors[1].take_if(|_| now >= self.set_at + REFRESH);
        let secret = self.wireguard.key().ok().map(SecretKey::new).filter(|secret| secret.public_key() != self.local.secret.public_key());
        let addresses = read_addresses(&self.tables).filter(|addresses| *addresses != self.local.addresses);
        let has_changed = secret.is_some() || addresses.is_some();
        if let Some(secret) = secret {
            self.local.secret = secret;
        }
        if let Some(addresses) = addresses {
            self.local.addresses = addresses;
        }
        has_changed
    }

    fn read(&mut self) -> Option<Readings> {
        note(&mut self.errors[0], "could not read WireGuard's endpoints", self.wireguard.read())
    }

    fn set(&mut self, endpoints: Vec<Endpoint>) {
        if !endpoints.is_empty() {
            self.set_at = Instant::now();
            note(&mut self.errors[1], "could not set WireGuard's endpoints", self.wireguard.set(endpoints));
        }
    }

    fn error(&self) -> Option<String> {
        let raw = self.raw.as_ref().err().map(|error| format!("could not open a raw socket for probes, which needs CAP_NET_RAW: {error}"));
        self.errors.iter().flatten().next().cloned().or(raw)
    }
}

/// Keeps the latest error of an operation that is retried, and logs it when it begins.
fn note<T>(latest: &mut Option<String>, what: &str, result: Result<T, Failure>) -> Option<T> {
    if let (None, Err(failure)) = (&*latest, &result) {
        tracing::warn!(%failure, "{what}; retrying");
    }
    *latest = result.as_ref().err().map(|failure| format!("{what}: {}", failure.causes.last().unwrap_or(&failure.message)));
    result.ok()
}

/// Validates tables, and loads the keys that they name.
pub(crate) fn load_keys(tables: &Tables, broker: &Broker) -> Result<(SecretKey, Option<Arc<rcon_identity::Identity>>), Failure> {
    check(tables)?;
    broker.configure(tables)?;
    let secret = SecretKey::new(broker.key().map_err(|failure| failure.during("could not read the WireGuard private key"))?);
    let identity = tables.credentials.as_ref().map(|credentials| credentials.identity().map(Arc::new)).transpose();
    let identity = identity.map_err(|error| Failure::from_error(FailureKind::InvalidArgument, &error))?;
    Ok((secret, identity))
}

fn read_addresses(tables: &Tables) -> Option<Vec<SocketAddr>> {
    let addresses = local_addresses().inspect_err(|error| tracing::debug!(%error, "could not list the host's addresses")).ok()?;
    Some(addresses.into_iter().map(|address| SocketAddr::new(address, tables.wireguard_port)).collect())
}

fn check(tables: &Tables) -> Result<(), Failure> {
    let invalid = |message: String| Err(Failure::new(FailureKind::InvalidArgument, message));
    for (what, count, limit) in [("peers", tables.peers.len(), MAX_PEERS), ("relays", tables.relays.len(), MAX_RELAYS)] {
        if count > limit {
            return invalid(format!("the tables have {count} {what}; the limit is {limit}"));
        }
    }
    let (mut nodes, mut vteps) = (BTreeSet::from([tables.node]), BTreeSet::from([tables.vtep]));
    match tables.peers.iter().find(|peer| !nodes.insert(peer.node) || !vteps.insert(peer.vtep)) {
        Some(peer) => invalid(format!("the id or the VTEP address of node {} appears twice in the tables", peer.node)),
        None => Ok(()),
    }
}

fn failed(what: &str, error: &io::Error) -> Failure {
    Failure::from_error(FailureKind::FailedPrecondition, error).during(what)
}
