//! The datapath as a whole: puts tables in force, keeps the threads, and takes everything down again.

use std::{
    collections::BTreeMap,
    os::fd::{AsFd, BorrowedFd},
    path::PathBuf,
    sync::{Arc, Mutex, atomic::Ordering},
};

use rcon_packet::control::{Descriptor, Endpoint, Reply, Status, Tables, TablesError, TablesUpdate, ValidTables};
use rcon_types::{MutexExt, Revision, Vni};

use crate::{
    TunnelError,
    forwarding::{Before, Forwarding, Network},
    handover::Inherited,
    identity::Identity,
    lane::Lane,
    limits::{MAX_RECEIVERS, MAX_SENDERS},
    namespace,
    peer::Peer,
    port::Port,
    receive::Receiver,
    sealed::send_messages,
    shared::Shared,
    steering::Steering,
    tap::Tap,
    threads::{Outcome, Share, Threads},
    timers,
    transmit::Transmitter,
};

/// What it means for the operator that steering fails.
const SHARED_QUEUES: &str = "frames for all peers may wait in the same queues, so that a flood to one delays the others";

/// Everything that moves packets.
#[derive(Debug)]
pub(crate) struct Datapath {
    shared: Arc<Shared>,
    outcome: Arc<Outcome>,
    tap_namespace: PathBuf,
    /// Threads that send.
    senders: usize,
    state: Mutex<State>,
}

/// What only one request at a time may change.
#[derive(Debug)]
struct State {
    taps: BTreeMap<Vni, Arc<Tap>>,
    /// `None` where the kernel does not do it.
    steering: Option<Steering>,
    threads: Threads,
    inherited: Inherited,
    on_demand: bool,
    ended: bool,
}

impl Datapath {
    /// One without tables and threads.
    pub(crate) fn new(tap_namespace: PathBuf, processors: usize, inherited: Inherited, outcome: Arc<Outcome>) -> Self {
        let senders = (processors / 2).clamp(1, MAX_SENDERS);
        let steering = Steering::new(senders).inspect_err(|error| tracing::warn!(%error, "no eBPF here; {SHARED_QUEUES}")).ok();
        Self {
            shared: Shared::new(),
            outcome,
            tap_namespace,
            senders,
            state: Mutex::new(State {
                taps: BTreeMap::new(),
                steering,
                threads: Threads::default(),
                inherited,
                on_demand: false,
                ended: false,
            }),
        }
    }

    /// Puts tables in force. When this returns, packets follow them; on failure nothing has changed. Tells whether they lead elsewhere than
    /// those before.
    pub(crate) fn apply(&self, tables: ValidTables) -> Result<bool, TunnelError> {
        self.replace(&mut self.state.locked(), tables)
    }

    /// The same with the result of an update.
    pub(crate) fn update(&self, update: &TablesUpdate) -> Result<bool, TunnelError> {
        let mut state = self.state.locked();
        let old = self.shared.forwarding.load_full().filter(|old| old.origin() == update.base);
        let tables = old.ok_or(TablesError::OtherBase).and_then(|old| old.tables.updated(update)).map_err(TunnelError::Tables)?;
        self.replace(&mut state, tables)
    }

    /// Chooses for all present and future peers whether a session is kept only while there is traffic.
    pub(crate) fn set_on_demand(&self, on_demand: bool) {
        let mut state = self.state.locked();
        state.on_demand = on_demand;
        self.shared.forwarding.load_full().iter().flat_map(|forwarding| &forwarding.peers).for_each(|peer| peer.set_on_demand(on_demand));
    }

    fn replace(&self, state: &mut State, tables: ValidTables) -> Result<bool, TunnelError> {
        if state.ended {
            return Err(TunnelError::Ending);
        }
        let old = self.shared.forwarding.load_full();
        let origin = tables.get().origin();
        if let Some(newer) = old.as_ref().map(|old| old.origin()).filter(|there| origin.is_older_than(there)) {
            return Err(TunnelError::Stale { offered: origin.revision, current: newer.revision });
        }
        let identity = Identity::read(&tables.get().private_key_file)?;
        if let Some(old) = &old
            && old.identity.public == identity.public
            && old.tables.get().lead_as(tables.get())
            && state.taps.values().all(|tap| tap.is_attached())
        {
            old.revision.store(origin.revision.0, Ordering::Relaxed);
            return Ok(false);
        }
        let taps = self.taps(state, tables.get())?;
        let port = self.port(state, tables.get().listen_port)?;
        let identity = match &old {
            Some(old) if old.identity.public == identity.public => Arc::clone(&old.identity),
            _ => Arc::new(identity),
        };
        let process = state.inherited.peers();
        let (forwarding, new_peers) = Forwarding::build(tables, identity, &taps, Before { tables: old.as_deref(), process: &process });
        let forwarding = Arc::new(forwarding);
        forwarding.peers.iter().for_each(|peer| peer.set_on_demand(state.on_demand));
        state.taps = taps;
        self.lay_lanes(state, &forwarding);
        if let Some(port) = port {
            self.shared.port.store(Some(Arc::new(port)));
        }
        self.shared.forwarding.store(Some(Arc::clone(&forwarding)));
        if state.threads.is_empty() {
            self.start(state)?;
        } else {
            state.threads.wake();
        }
        for peer in new_peers.iter().filter_map(|number| forwarding.peers.get(*number)).filter(|peer| !peer.is_idle()) {
            if let Some(to) = peer.endpoint() {
                send_messages(&self.shared, to, &peer.initiate());
            }
        }
        let (revision, peers, networks) = (origin.revision, forwarding.peers.len(), forwarding.networks.len());
        // Stations come and go all the time.
        if new_peers.is_empty() && old.is_some_and(|old| (old.peers.len(), old.networks.len()) == (peers, networks)) {
            tracing::debug!(%revision, peers, networks, "configuration applied");
        } else {
            tracing::info!(%revision, peers, networks, "configuration applied");
        }
        Ok(true)
    }

    /// Gives peers new endpoints. The lock keeps new tables and a handover from copying a peer's endpoint in the meantime.
    pub(crate) fn set_endpoints(&self, endpoints: &[Endpoint]) -> Result<(), TunnelError> {
        let state = self.state.locked();
        if state.ended {
            return Err(TunnelError::Ending);
        }
        let Some(forwarding) = self.shared.forwarding.load_full() else { return Ok(()) };
        for endpoint in endpoints {
            if let Some(peer) = forwarding.peer_with_key(endpoint.public_key).map(|number| &forwarding.peers[number]) {
                send_messages(&self.shared, endpoint.address, &peer.switch_to(endpoint.address));
            }
        }
        Ok(())
    }

    /// The tables in force.
    pub(crate) fn tables(&self) -> Option<Tables> {
        let forwarding = self.shared.forwarding.load_full()?;
        Some(Tables { revision: forwarding.origin().revision, ..forwarding.tables.get().clone() })
    }

    /// The TAPs of the tables: those that are there, those that were inherited, and new ones.
    fn taps(&self, state: &mut State, tables: &Tables) -> Result<BTreeMap<Vni, Arc<Tap>>, TunnelError> {
        let mut taps = BTreeMap::new();
        let mut missing = Vec::new();
        for network in &tables.networks {
            let there = state.taps.get(&network.vni).filter(|tap| tap.name == network.tap && tap.is_attached());
            if let Some(tap) = there {
                taps.insert(network.vni, Arc::clone(tap));
            } else if let Some(tap) = state.inherited.tap(network.vni, &network.tap) {
                taps.insert(network.vni, Arc::new(tap?));
            } else {
                missing.push((network.vni, network.tap.clone()));
            }
        }
        if !missing.is_empty() {
            let open = move || missing.into_iter().map(|(vni, name)| Tap::open(vni, &name)).collect::<Result<Vec<_>, _>>();
            for tap in namespace::inside(&self.tap_namespace, open)? {
                taps.insert(tap.vni, Arc::new(tap));
            }
        }
        Ok(taps)
    }

    /// Gives the TAPs the queues of their peers' lanes, and has frames sorted into them. Where that fails, packets go all the same.
    fn lay_lanes(&self, state: &mut State, forwarding: &Forwarding) {
        let last = |network: &Network| if state.steering.is_some() { network.last_lane } else { Lane::COMMON };
        let wanted = forwarding.networks.iter().map(|network| (&network.tap, last(network).queues(self.senders).end));
        let narrow: Vec<_> = wanted.filter(|(tap, queues)| tap.queues() < *queues).collect();
        if !narrow.is_empty()
            && let Err(error) = namespace::inside(&self.tap_namespace, || narrow.iter().try_for_each(|(tap, queues)| tap.widen(*queues)))
        {
            tracing::warn!(failure = %error.failure(), "{SHARED_QUEUES}");
        }
        if let Some(Err(error)) = state.steering.as_mut().map(|steering| steering.follow(forwarding)) {
            tracing::warn!(%error, "could not steer frames; {SHARED_QUEUES}");
        }
    }

    /// The port with this number, unless it is the one in use.
    fn port(&self, state: &mut State, number: u16) -> Result<Option<Port>, TunnelError> {
        if self.shared.port.load().as_ref().is_some_and(|port| port.number == number) {
            return Ok(None);
        }
        Port::open(number, state.inherited.sockets(number)).map(Some)
    }

    fn start(&self, state: &mut State) -> Result<(), TunnelError> {
        let threads = &mut state.threads;
        for share in Share::all(self.senders) {
            let shared = Arc::clone(&self.shared);
            threads.start(&format!("transmit-{}", share.thread), &self.outcome, move |wake| Transmitter::new(shared, wake, share).run())?;
        }
        for share in Share::all(self.senders.min(MAX_RECEIVERS)) {
            let shared = Arc::clone(&self.shared);
            threads.start(&format!("receive-{}", share.thread), &self.outcome, move |wake| Receiver::new(shared).run(&wake, share))?;
        }
        let shared = Arc::clone(&self.shared);
        threads.start("timers", &self.outcome, move |wake| {
            timers::run(&shared, &wake);
            Ok(())
        })
    }

    /// What is told about the tunnel.
    pub(crate) fn status(&self) -> Status {
        self.status_of(|_| true)
    }

    /// The same with some of the peers.
    pub(crate) fn status_of(&self, select: fn(&Peer) -> bool) -> Status {
        let forwarding = self.shared.forwarding.load_full();
        let forwarding = forwarding.as_deref();
        Status {
            revision: forwarding.map_or(Revision(0), |f| f.origin().revision),
            pid: std::process::id(),
            public_key: forwarding.map(|f| f.identity.public_key()),
            listen_port: self.shared.port.load().as_ref().map_or(0, |port| port.number),
            peers: forwarding.map_or_else(Vec::new, |f| f.peers.iter().filter(|peer| select(peer)).map(|peer| peer.status()).collect()),
            networks: forwarding.map_or_else(Vec::new, Forwarding::network_status),
            drops: self.shared.drops.snapshot(),
        }
    }

    /// The private key, for `wg show`, which derives the public one from it.
    pub(crate) fn private_key_hex(&self) -> Option<String> {
        self.shared.forwarding.load().as_ref().map(|f| hex::encode(f.identity.secret.to_bytes()))
    }

    /// Whether it was stopped or handed over.
    pub(crate) fn has_ended(&self) -> bool {
        self.state.locked().ended
    }

    /// Stops forwarding; there is no way back.
    pub(crate) fn stop(&self) {
        let mut state = self.state.locked();
        state.ended = true;
        self.shared.stop();
        state.threads.join();
    }

    /// Stops forwarding and gives `pass_on` every descriptor with what it is, and the peers; the descriptors are closed afterwards.
    pub(crate) fn hand_over<T>(&self, pass_on: impl FnOnce(Reply, &[BorrowedFd<'_>]) -> T) -> T {
        self.stop();
        let mut state = self.state.locked();
        let forwarding = self.shared.forwarding.swap(None);
        let peers = forwarding.iter().flat_map(|forwarding| &forwarding.peers).map(|peer| peer.hand_over()).collect();
        let port = self.shared.port.swap(None);
        let (mut descriptors, mut fds) = (Vec::new(), Vec::new());
        if let Some(port) = &port {
            descriptors.extend(Lane::all().map(|_| Descriptor::Udp { port: port.number }));
            fds.extend(Lane::all().map(|lane| port.socket(lane).as_fd()));
        }
        let taps = std::mem::take(&mut state.taps);
        for tap in taps.values() {
            for fd in (0..tap.queues()).filter_map(|queue| tap.queue(queue)) {
                descriptors.push(Descriptor::Tap { vni: tap.vni, name: tap.name.clone() });
                fds.push(fd);
            }
        }
        pass_on(Reply::HandedOver { descriptors, peers }, &fds)
    }
}
