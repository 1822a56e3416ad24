//! One other node: its WireGuard state, its sessions for the fast path, and what is counted about it.
//!
//! Handshakes and timers happen under a lock. The fast path never takes it: it loads the session that was published, seals or
//! opens with it, and leaves a note of what it did, which the next tick passes on to the timers.

mod repeat;

use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use arc_swap::{ArcSwapOption, Guard};
use boringtun::{
    noise::{
        N_SESSIONS, Packet, Tunn, TunnResult,
        errors::WireGuardError,
        rate_limiter::RateLimiter,
        session::{Exported, Session},
    },
    x25519,
};
use rcon_packet::{
    control::{self, HandedPeer, HandedSession, PeerStatus, PublicKey, SessionKey},
    wireguard,
};
use rcon_types::{MutexExt, NodeId};

use self::repeat::Repeats;
use crate::{
    counters::DropCounters,
    forwarding::SESSION_BITS,
    identity::Identity,
    lane::Lane,
    limits::{ANSWER, KEEPALIVE_S, PATH_MTU_LIFE, RECEIVE_SLOT, REKEY_INITIATOR, REKEY_RESPONDER, SESSION_LIFE, STRAGGLERS},
    path::{Search, Talk},
};

/// Bytes that sealing adds to a packet.
const SEALING: u64 = (wireguard::DATA_HEADER + wireguard::DATA_TAG) as u64;

/// Room for any message that carries no packet; the largest is a handshake initiation with 148 bytes.
const CONTROL_MESSAGE: usize = 160;

/// What the protocol wants sent: handshake messages, keepalives, and packets that waited for a session, sealed. Only the
/// protocol makes these, so nothing unsealed can be among them.
#[derive(Debug, Default)]
pub(crate) struct Messages(Vec<Box<[u8]>>);

impl Messages {
    fn push(&mut self, message: &[u8]) {
        self.0.push(message.into());
    }

    /// Each message, in order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &[u8]> {
        self.0.iter().map(AsRef::as_ref)
    }

    /// A cookie reply of the rate limiter, which belongs to no peer.
    pub(crate) fn cookie(message: &[u8]) -> Self {
        Self(vec![message.into()])
    }
}

/// One other node.
pub(crate) struct Peer {
    pub(crate) node: NodeId,
    pub(crate) public_key: PublicKey,
    pub(crate) vtep: Ipv4Addr,
    /// The upper 24 bits of every session's index.
    pub(crate) index: u32,
    /// Where the tables say that it listens; `None` where they do not.
    configured: ArcSwapOption<SocketAddr>,
    endpoint: ArcSwapOption<SocketAddr>,
    /// Created on first use from `secret` and `limiter`, as that takes two X25519 operations.
    tunn: Mutex<Option<Box<Tunn>>>,
    secret: x25519::StaticSecret,
    limiter: Arc<RateLimiter>,
    on_demand: AtomicBool,
    /// Whether it has ever been without a configured endpoint. The path that was found then may close without keepalives.
    needs_keepalives: AtomicBool,
    /// Whether it has a session, or a handshake is in progress.
    is_active: AtomicBool,
    repeats: Mutex<Repeats>,
    sending: ArcSwapOption<Session>,
    receiving: [ArcSwapOption<Session>; N_SESSIONS],
    last_handshake_unix_ms: AtomicU64,
    pub(crate) drops: DropCounters,
    rx_bytes: AtomicU64,
    tx_bytes: AtomicU64,
    rx_packets: AtomicU64,
    tx_packets: AtomicU64,
    noted: Noted,
    /// Whether another one has taken its place. It agrees upon no session any more: the peer would use it, and nobody here would know it.
    succeeded: AtomicBool,
    /// Sessions that this node had with the same one under other keys, or in another process: both change without a gap.
    inherited: Vec<Inherited>,
    /// When it first had a session of its own. Inherited ones end soon after: their keys may have been changed for a reason.
    renewed: OnceLock<Instant>,
    /// How what the path carries is found out.
    pub(crate) search: Mutex<Search>,
    /// What was sent and heard, for that search.
    talk: Mutex<(Talk, Option<Instant>)>,
    path_limit: Mutex<Option<(u32, Instant)>>,
    /// Whether `path_limit` is worth a look.
    path_limited: AtomicBool,
}

/// A session of earlier keys or of another process, which ends when it would have ended there.
#[derive(Clone)]
struct Inherited {
    session: Arc<Session>,
    until: Instant,
    /// Whether the peer has proved to have it, too.
    seals: bool,
}

impl Inherited {
    fn new(handed: &HandedSession, now: Instant) -> Self {
        let session = Session::import(&Exported {
            receiving_index: handed.receiving_index,
            sending_index: handed.sending_index,
            receiving_key: handed.receiving_key.0.into(),
            sending_key: handed.sending_key.0.into(),
            next_sending: handed.next_sending,
            next_receiving: handed.next_receiving,
            recent: handed.recent,
        });
        let left = Duration::from_millis(handed.left_ms).min(SESSION_LIFE);
        Self { session: Arc::new(session), until: now + left, seals: handed.seals }
    }

    fn hand_over(&self, now: Instant) -> HandedSession {
        let exported = self.session.export();
        HandedSession {
            receiving_index: exported.receiving_index,
            sending_index: exported.sending_index,
            receiving_key: SessionKey(*exported.receiving_key),
            sending_key: SessionKey(*exported.sending_key),
            next_sending: exported.next_sending,
            next_receiving: exported.next_receiving,
            recent: exported.recent,
            seals: self.seals,
            left_ms: u64::try_from(self.until.saturating_duration_since(now).as_millis()).unwrap_or(0),
        }
    }
}

/// What the fast path did since the last tick: plaintext bytes, and received messages.
#[derive(Debug, Default)]
struct Noted {
    sent: AtomicU64,
    received: AtomicU64,
    received_messages: AtomicU64,
}

impl Peer {
    /// A peer without a session. `index` has 24 bits and no other peer's.
    pub(crate) fn new(peer: &control::Peer, index: u32, identity: &Identity, limiter: &Arc<RateLimiter>) -> Self {
        let endpoint = peer.endpoint.map(Arc::new);
        Self {
            node: peer.node,
            public_key: peer.public_key,
            vtep: peer.vtep,
            index,
            configured: ArcSwapOption::new(endpoint.clone()),
            endpoint: ArcSwapOption::new(endpoint),
            tunn: Mutex::new(None),
            secret: identity.secret.clone(),
            limiter: Arc::clone(limiter),
            on_demand: AtomicBool::new(false),
            needs_keepalives: AtomicBool::new(false),
            is_active: AtomicBool::new(false),
            repeats: Mutex::default(),
            sending: ArcSwapOption::empty(),
            receiving: std::array::from_fn(|_| ArcSwapOption::empty()),
            last_handshake_unix_ms: AtomicU64::new(0),
            drops: DropCounters::default(),
            rx_bytes: AtomicU64::new(0),
            tx_bytes: AtomicU64::new(0),
            rx_packets: AtomicU64::new(0),
            tx_packets: AtomicU64::new(0),
            noted: Noted::default(),
            succeeded: AtomicBool::new(false),
            inherited: Vec::new(),
            renewed: OnceLock::new(),
            search: Mutex::default(),
            talk: Mutex::default(),
            path_limit: Mutex::new(None),
            path_limited: AtomicBool::new(false),
        }
    }

    /// The same node under the keys it had before, or we had, goes on in this one: its sessions serve until there is one of the new keys.
    pub(crate) fn succeeding(mut self, before: &Self) -> Self {
        self.inherit(before.legacy());
        self.needs_keepalives.store(before.needs_keepalives.load(Ordering::Relaxed), Ordering::Relaxed);
        let is_unchanged = self.configured.load().is_none() || same_address(&before.configured, &self.configured);
        if let Some(endpoint) = before.endpoint.load_full().filter(|_| is_unchanged) {
            self.endpoint.store(Some(endpoint));
        }
        for (new, old) in [
            (&self.last_handshake_unix_ms, &before.last_handshake_unix_ms),
            (&self.rx_bytes, &before.rx_bytes),
            (&self.tx_bytes, &before.tx_bytes),
            (&self.rx_packets, &before.rx_packets),
            (&self.tx_packets, &before.tx_packets),
        ] {
            new.store(old.load(Ordering::Relaxed), Ordering::Relaxed);
        }
        before.drops.snapshot().into_iter().for_each(|(reason, count)| self.drops.count_many(reason, count));
        self
    }

    /// The peer as another process knew it: what was agreed upon there serves until hands are shaken here.
    pub(crate) fn taking_over(mut self, handed: &HandedPeer) -> Self {
        let now = Instant::now();
        self.inherit(handed.sessions.iter().map(|session| Inherited::new(session, now)).collect());
        self.needs_keepalives.store(handed.needs_keepalives, Ordering::Relaxed);
        // A loopback endpoint is that of `rcond peer-paths`, which serves only peers without a configured one.
        if handed.endpoint.is_some_and(|endpoint| !endpoint.ip().is_loopback() || self.configured.load().is_none()) {
            self.endpoint.store(handed.endpoint.map(Arc::new));
        }
        self
    }

    /// What another process needs to go on, once this one has stopped.
    pub(crate) fn hand_over(&self) -> HandedPeer {
        let now = Instant::now();
        HandedPeer {
            node: self.node,
            endpoint: self.endpoint(),
            sessions: self.legacy().iter().map(|one| one.hand_over(now)).collect(),
            needs_keepalives: self.needs_keepalives.load(Ordering::Relaxed),
        }
    }

    /// The sessions that still serve, the one to seal with first. There are no others from now on.
    fn legacy(&self) -> Vec<Inherited> {
        let now = Instant::now();
        let tunn = self.tunn.locked();
        self.succeeded.store(true, Ordering::Relaxed);
        let (age, current) = tunn.as_ref().map(|tunn| (tunn.time_since_last_handshake(), tunn.current_session())).unwrap_or_default();
        drop(tunn);
        // Without an age a handshake may just have been answered, and the peer seals with that already.
        let left = age.map_or(STRAGGLERS, |age| SESSION_LIFE.saturating_sub(age));
        let others = self.receiving.iter().filter_map(ArcSwapOption::load_full).filter(|session| !same(&current, &Some(session.clone())));
        let stragglers = others.map(|session| Inherited { session, until: now + left.min(STRAGGLERS), seals: false });
        let current = current.clone().map(|session| Inherited { session, until: now + left, seals: true });
        let all = current.into_iter().chain(self.heritage()).chain(stragglers);
        all.filter(|inherited| inherited.until > now).collect()
    }

    fn inherit(&mut self, sessions: Vec<Inherited>) {
        self.is_active.store(!sessions.is_empty(), Ordering::Relaxed);
        self.inherited = sessions;
        self.sending.store(self.heirloom());
    }

    /// The inherited sessions that still serve.
    fn heritage(&self) -> impl Iterator<Item = Inherited> {
        self.inherited.iter().filter_map(|inherited| {
            let until = self.renewed.get().map_or(inherited.until, |renewed| inherited.until.min(*renewed + STRAGGLERS));
            (until > Instant::now()).then(|| Inherited { until, ..inherited.clone() })
        })
    }

    /// The session of earlier keys to seal with while there is none of these.
    fn heirloom(&self) -> Option<Arc<Session>> {
        self.heritage().find(|inherited| inherited.seals).map(|inherited| inherited.session)
    }

    /// Chooses whether a session is kept only while there is traffic. A peer that needs keepalives always keeps one.
    pub(crate) fn set_on_demand(&self, on_demand: bool) {
        self.needs_keepalives.fetch_or(self.configured.load().is_none(), Ordering::Relaxed);
        self.on_demand.store(on_demand && !self.needs_keepalives.load(Ordering::Relaxed), Ordering::Relaxed);
    }

    /// Whether it needs no handshake and no timer until there is traffic.
    pub(crate) fn is_idle(&self) -> bool {
        self.on_demand.load(Ordering::Relaxed) && !self.is_active.load(Ordering::Relaxed)
    }

    /// Where its packets wait.
    pub(crate) const fn lane(&self) -> Lane {
        Lane::of_index(self.index)
    }

    /// The upper 24 bits of the indexes of all its sessions.
    pub(crate) fn indexes(&self) -> impl Iterator<Item = u32> {
        [self.index].into_iter().chain(self.heritage().map(|inherited| inherited.session.receiving_index() >> SESSION_BITS))
    }

    /// Takes over what the tables say about where the peer is; a peer that has moved since keeps its newer place.
    pub(crate) fn configure_endpoint(&self, endpoint: Option<SocketAddr>) {
        let known = self.configured.load();
        if known.as_deref() != endpoint.as_ref() {
            self.configured.store(endpoint.map(Arc::new));
            // `rcond peer-paths` no longer manages this peer: the direct path that it has found stays.
            let is_direct = known.is_none() && self.session().is_some() && self.endpoint().is_some_and(|at| !at.ip().is_loopback());
            if let Some(endpoint) = endpoint.filter(|_| !is_direct) {
                self.set_endpoint(endpoint);
            }
        }
    }

    /// Sends to `endpoint` from now on. A handshake that is outstanding starts again, as its initiation took the previous path.
    pub(crate) fn switch_to(&self, endpoint: SocketAddr) -> Messages {
        self.endpoint.store(Some(Arc::new(endpoint)));
        self.forget_path_mtu();
        self.with_tunn(CONTROL_MESSAGE, |tunn, scratch, messages| {
            if tunn.is_handshake_in_progress() || tunn.current_session().is_none() {
                collect(tunn.format_handshake_initiation(scratch, true), messages);
            }
        })
        .0
    }

    fn set_endpoint(&self, endpoint: SocketAddr) {
        let before = self.endpoint.swap(Some(Arc::new(endpoint)));
        if before.is_some_and(|before| before.ip().is_loopback() != endpoint.ip().is_loopback()) {
            self.forget_path_mtu();
        }
    }

    fn forget_path_mtu(&self) {
        *self.search.locked() = Search::default();
        self.free_path();
    }

    /// Where to send to.
    pub(crate) fn endpoint(&self) -> Option<SocketAddr> {
        self.endpoint.load().as_deref().copied()
    }

    /// The peer has proved that it is at `from` now.
    pub(crate) fn heard_from(&self, from: SocketAddr) {
        if self.endpoint() != Some(from) {
            tracing::info!(node = %self.node, endpoint = %from, "peer has a new address");
            self.set_endpoint(from);
        }
    }

    /// The session to seal with.
    pub(crate) fn session(&self) -> Guard<Option<Arc<Session>>> {
        self.sending.load()
    }

    /// The session that a data message with this index was sealed for.
    pub(crate) fn receiving_session(&self, receiver: u32) -> Option<Arc<Session>> {
        let own = self.receiving[receiver as usize % N_SESSIONS].load_full();
        own.into_iter().chain(self.heritage().map(|inherited| inherited.session)).find(|session| session.receiving_index() == receiver)
    }

    /// Leaves a note that so many messages were sealed and sent, with so many bytes of plaintext in all.
    pub(crate) fn note_sent(&self, plaintext: u64, messages: u64) {
        self.noted.sent.fetch_add(plaintext, Ordering::Relaxed);
        self.tx_bytes.fetch_add(plaintext + messages * SEALING, Ordering::Relaxed);
        self.tx_packets.fetch_add(messages, Ordering::Relaxed);
    }

    /// Leaves a note of authentic messages that came, likewise.
    pub(crate) fn note_received(&self, plaintext: u64, messages: u64) {
        self.noted.received.fetch_add(plaintext, Ordering::Relaxed);
        self.noted.received_messages.fetch_add(1, Ordering::Relaxed);
        self.rx_bytes.fetch_add(plaintext + messages * SEALING, Ordering::Relaxed);
        self.rx_packets.fetch_add(messages, Ordering::Relaxed);
    }

    /// Starts a handshake unless one is going on.
    pub(crate) fn initiate(&self) -> Messages {
        self.with_tunn(CONTROL_MESSAGE, |tunn, scratch, messages| collect(tunn.format_handshake_initiation(scratch, false), messages)).0
    }

    /// Hands a packet to the protocol because there was no session: it is sealed if there is one by now, else it waits for the
    /// handshake that this starts. `false` when it was dropped because too many wait already.
    pub(crate) fn queue(&self, packet: &[u8]) -> (Messages, bool) {
        self.with_tunn(packet.len() + CONTROL_MESSAGE, |tunn, scratch, messages| {
            let room = tunn.current_session().is_some() || tunn.has_queue_room();
            collect(tunn.encapsulate(packet, scratch), messages);
            room
        })
    }

    /// Passes a verified handshake message or cookie on. `Err` when the protocol refuses it.
    pub(crate) fn receive_handshake(&self, packet: Packet<'_>) -> Result<Messages, WireGuardError> {
        let (messages, refused) = self.with_tunn(RECEIVE_SLOT, |tunn, scratch, messages| {
            // Told under the lock, as it is read here.
            if self.succeeded.load(Ordering::Relaxed) {
                return Some(WireGuardError::UnexpectedPacket);
            }
            match tunn.handle_verified_packet(packet, scratch) {
                TunnResult::Err(error) => Some(error),
                result => {
                    collect(result, messages);
                    drain(tunn, scratch, messages);
                    None
                }
            }
        });
        refused.map_or(Ok(messages), Err)
    }

    /// The peer has used the session with this index, so from now on it is sealed with.
    pub(crate) fn confirm(&self, receiver: u32) -> Messages {
        self.with_tunn(RECEIVE_SLOT, |tunn, scratch, messages| {
            tunn.confirm_session(receiver);
            drain(tunn, scratch, messages);
        })
        .0
    }

    /// Lets time pass: tells the timers what happened, and does what they ask for.
    pub(crate) fn tick(&self, now: Instant) -> Messages {
        let sent = self.noted.sent.swap(0, Ordering::Relaxed);
        let received_messages = self.noted.received_messages.swap(0, Ordering::Relaxed);
        let received = self.noted.received.swap(0, Ordering::Relaxed);
        self.note_talk(sent > 0, received > 0);
        let unanswered = self.talk().unanswered;
        let needs_session = sent > 0 || received > 0 || !self.on_demand.load(Ordering::Relaxed);
        let (mut messages, is_awaited) = self.with_tunn(CONTROL_MESSAGE, |tunn, scratch, messages| {
            if sent > 0 {
                tunn.note_sent(usize::try_from(sent).unwrap_or(usize::MAX));
            }
            if received_messages > 0 {
                tunn.note_received(usize::try_from(received).unwrap_or(usize::MAX));
            }
            collect(tunn.update_timers(scratch), messages);
            let limit = if tunn.is_initiator() { REKEY_INITIATOR } else { REKEY_RESPONDER };
            // A session that is needed is renewed in time, and a handshake that timed out starts again.
            if needs_session && !tunn.is_handshake_in_progress() && tunn.time_since_last_handshake().is_none_or(|age| age >= limit) {
                collect(tunn.format_handshake_initiation(scratch, true), messages);
            }
            tunn.is_handshake_in_progress() && (unanswered || tunn.has_queued_packets())
        });
        let mut repeats = self.repeats.locked();
        if received_messages > 0 {
            repeats.heard();
        }
        repeats.add_due(is_awaited, now, &mut messages);
        messages
    }

    fn note_talk(&self, sent: bool, received: bool) {
        let mut talk = self.talk.locked();
        if received {
            talk.1 = Some(Instant::now());
        }
        let is_silent = talk.1.is_none_or(|heard| heard.elapsed() >= ANSWER);
        talk.0 = Talk { sent, unanswered: sent && is_silent };
    }

    /// What went on at the last tick.
    pub(crate) fn talk(&self) -> Talk {
        self.talk.locked().0
    }

    /// Largest inner IP packet that the path to this peer carries, where it is known to be less than the network's.
    pub(crate) fn path_limit(&self) -> Option<u32> {
        if !self.path_limited.load(Ordering::Relaxed) {
            return None;
        }
        let mut limit = self.path_limit.locked();
        if limit.is_some_and(|(_, since)| since.elapsed() > PATH_MTU_LIFE) {
            *limit = None;
            self.path_limited.store(false, Ordering::Relaxed);
        }
        limit.map(|(bytes, _)| bytes)
    }

    /// The path to this peer carries inner IP packets of `bytes` only.
    pub(crate) fn limit_path(&self, bytes: u32) {
        let before = self.path_limit.locked().replace((bytes, Instant::now()));
        if before.is_none_or(|(known, _)| known != bytes) {
            tracing::warn!(node = %self.node, mtu = bytes, "the path MTU to a peer is below the MTU of its networks");
        }
        self.path_limited.store(true, Ordering::Relaxed);
    }

    /// The path to this peer carries whatever its networks send.
    pub(crate) fn free_path(&self) {
        if self.path_limited.swap(false, Ordering::Relaxed) {
            tracing::info!(node = %self.node, "the path MTU to a peer has recovered");
            *self.path_limit.locked() = None;
        }
    }

    /// What is told about this peer.
    pub(crate) fn status(&self) -> PeerStatus {
        PeerStatus {
            node: self.node,
            public_key: self.public_key,
            vtep: self.vtep,
            endpoint: self.endpoint(),
            last_handshake_unix_ms: self.last_handshake_unix_ms.load(Ordering::Relaxed),
            connected: self.session().is_some(),
            idle: self.is_idle(),
            path_mtu: self.path_limit(),
            rx_bytes: self.rx_bytes.load(Ordering::Relaxed),
            tx_bytes: self.tx_bytes.load(Ordering::Relaxed),
            rx_packets: self.rx_packets.load(Ordering::Relaxed),
            tx_packets: self.tx_packets.load(Ordering::Relaxed),
            drops: self.drops.snapshot(),
        }
    }

    /// Runs the protocol under its lock and publishes the sessions it then has.
    fn with_tunn<T>(&self, largest: usize, act: impl FnOnce(&mut Tunn, &mut [u8], &mut Messages) -> T) -> (Messages, T) {
        let mut messages = Messages::default();
        let (mut small, mut large) = ([0; CONTROL_MESSAGE], Vec::new());
        let scratch = if largest <= CONTROL_MESSAGE {
            &mut small[..]
        } else {
            large.resize(largest, 0);
            &mut large[..]
        };
        let mut locked = self.tunn.locked();
        let tunn: &mut Tunn = locked.get_or_insert_with(|| {
            let key = x25519::PublicKey::from(self.public_key.0);
            Box::new(Tunn::new(self.secret.clone(), key, None, None, self.index, Some(Arc::clone(&self.limiter))))
        });
        if !self.is_active.load(Ordering::Relaxed) {
            // The clock of an idle peer has stood still, so its next session would seem to have expired.
            tunn.set_persistent_keepalive(None);
            collect(tunn.update_timers(scratch), &mut messages);
        }
        tunn.set_persistent_keepalive((!self.on_demand.load(Ordering::Relaxed)).then_some(KEEPALIVE_S));
        let result = act(tunn, scratch, &mut messages);
        self.publish(tunn);
        self.repeats.locked().note(&messages, Instant::now());
        drop(locked);
        let bytes: usize = messages.iter().map(<[u8]>::len).sum();
        self.tx_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        (messages, result)
    }

    fn publish(&self, tunn: &Tunn) {
        for (slot, session) in self.receiving.iter().zip(tunn.sessions()) {
            if !same(&slot.load(), session) {
                slot.store(session.clone());
            }
        }
        let own = tunn.current_session().inspect(|_| _ = self.renewed.get_or_init(Instant::now));
        let current = own.or_else(|| self.heirloom());
        let is_active = current.is_some() || tunn.is_handshake_in_progress() || tunn.sessions().iter().any(Option::is_some);
        self.is_active.store(is_active, Ordering::Relaxed);
        if !same(&self.sending.load(), &current) {
            if current.is_some() {
                let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
                self.last_handshake_unix_ms.store(u64::try_from(now.as_millis()).unwrap_or(0), Ordering::Relaxed);
            }
            self.sending.store(current);
        }
    }
}

impl std::fmt::Debug for Peer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Peer").field("node", &self.node).field("public_key", &self.public_key).finish_non_exhaustive()
    }
}

fn same_address(a: &ArcSwapOption<SocketAddr>, b: &ArcSwapOption<SocketAddr>) -> bool {
    a.load().as_deref() == b.load().as_deref()
}

fn same(a: &Option<Arc<Session>>, b: &Option<Arc<Session>>) -> bool {
    match (a, b) {
        (Some(a), Some(b)) => Arc::ptr_eq(a, b),
        (None, None) => true,
        _ => false,
    }
}

/// Keeps what is to be sent. Data never comes out here: the fast path opens it.
fn collect(result: TunnResult<'_>, messages: &mut Messages) {
    match result {
        TunnResult::WriteToNetwork(message) => messages.push(message),
        TunnResult::Done | TunnResult::Err(_) | TunnResult::WriteToTunnelV4(..) | TunnResult::WriteToTunnelV6(..) => {}
    }
}

/// Seals what waited for the session, if there is one now.
fn drain(tunn: &mut Tunn, scratch: &mut [u8], messages: &mut Messages) {
    while tunn.has_queued_packets() && tunn.current_session().is_some() {
        collect(tunn.decapsulate(None, &[], scratch), messages);
    }
}

#[cfg(test)]
mod tests;
