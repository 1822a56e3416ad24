//! The tables in the form that packets need: who is where, by every key that a packet has. Immutable, and replaced as one.

use std::{
    collections::{BTreeMap, HashMap},
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use boringtun::noise::rate_limiter::RateLimiter;
use rcon_packet::control::{self, HandedPeer, NetworkStatus, Origin, PublicKey, ValidTables};
use rcon_types::{MacAddr, Mtu, NodeId, Revision, Vni};

use crate::{
    identity::Identity,
    lane::{self, Lane},
    limits::HANDSHAKES_PER_SECOND,
    peer::Peer,
    tap::Tap,
};

/// Where a session's index keeps the peer's.
pub(crate) const SESSION_BITS: u32 = 8;

/// The tables in force.
#[derive(Debug)]
pub(crate) struct Forwarding {
    pub(crate) tables: ValidTables,
    /// The latest state of the cluster that these tables follow from.
    pub(crate) revision: AtomicU64,
    pub(crate) identity: Arc<Identity>,
    pub(crate) limiter: Limiter,
    pub(crate) peers: Vec<Arc<Peer>>,
    /// For each peer, the largest packet that the networks which it is on send through the tunnel.
    pub(crate) largest_packets: Vec<u32>,
    /// Each is shared with the tables before, while it and the peers are the same.
    pub(crate) networks: Vec<Arc<Network>>,
    /// Shared with the tables before, while the peers are the same.
    numbers: Arc<PeerNumbers>,
    by_vni: HashMap<Vni, usize>,
}

/// Indexes into [`Forwarding::peers`].
#[derive(Debug)]
struct PeerNumbers {
    by_index: HashMap<u32, usize>,
    by_key: HashMap<PublicKey, usize>,
    by_node: HashMap<NodeId, usize>,
    by_endpoint: HashMap<SocketAddr, usize>,
}

/// One network; peers are indexes into [`Forwarding::peers`].
#[derive(Debug)]
pub(crate) struct Network {
    pub(crate) vni: Vni,
    pub(crate) mtu: Mtu,
    pub(crate) tap: Arc<Tap>,
    stations: HashMap<MacAddr, usize>,
    pub(crate) replicate_to: Vec<usize>,
    /// The last of the lanes that its frames may wait in.
    pub(crate) last_lane: Lane,
}

impl Network {
    /// The peer that a station lives on.
    pub(crate) fn station(&self, mac: MacAddr) -> Option<usize> {
        self.stations.get(&mac).copied()
    }

    /// Every station with its peer.
    pub(crate) fn stations(&self) -> impl Iterator<Item = (MacAddr, usize)> {
        self.stations.iter().map(|(mac, peer)| (*mac, *peer))
    }
}

/// What tables follow upon.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Before<'a> {
    /// Those that were in force.
    pub(crate) tables: Option<&'a Forwarding>,
    /// What a predecessor has said of its peers, for the first tables of a process.
    pub(crate) process: &'a [HandedPeer],
}

/// Boringtun's rate limiter for handshakes, one for all peers.
#[derive(Clone)]
pub(crate) struct Limiter(pub(crate) Arc<RateLimiter>);

impl std::fmt::Debug for Limiter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Limiter")
    }
}

impl Forwarding {
    /// The tables with what of `old` goes on: peers keep their sessions as long as they are the same nodes, also where keys change.
    /// Gives also the indexes of the peers that are new.
    pub(crate) fn build(
        tables: ValidTables,
        identity: Arc<Identity>,
        taps: &BTreeMap<Vni, Arc<Tap>>,
        before: Before<'_>,
    ) -> (Self, Vec<usize>) {
        let Before { tables: old, process } = before;
        let same = old.filter(|old| old.identity.public == identity.public);
        if let Some(old) = same.filter(|old| old.tables.get().peers == tables.get().peers) {
            let kept = Self::without_networks(tables, identity, old.limiter.clone(), old.peers.clone(), Arc::clone(&old.numbers));
            return (kept.with_networks(taps, Some(old)), Vec::new());
        }
        let limit = HANDSHAKES_PER_SECOND + 4 * tables.get().peers.len() as u64;
        let limiter = same.map_or_else(|| Limiter(Arc::new(RateLimiter::new(&identity.public, limit))), |old| old.limiter.clone());
        let mut new = Vec::new();
        let mut used: HashMap<u32, usize> = HashMap::new();
        let mut peers: Vec<Arc<Peer>> = Vec::with_capacity(tables.get().peers.len());
        let before: Vec<Option<Arc<Peer>>> = old.map_or_else(Vec::new, |old| old.of_nodes(&tables.get().peers));
        for (at, known) in before.iter().enumerate() {
            used.extend(known.iter().flat_map(|known| known.indexes()).map(|index| (index, at)));
        }
        let handed = |node: NodeId| process.iter().find(|handed| handed.node == node);
        for (at, peer) in tables.get().peers.iter().enumerate() {
            let sessions = handed(peer.node).into_iter().flat_map(|handed| &handed.sessions);
            used.extend(sessions.map(|session| (session.receiving_index >> SESSION_BITS, at)));
        }
        let lanes = if old.is_some() {
            lane::assign(before.iter().map(|known| Some(known.as_ref()?.lane())).collect())
        } else {
            let lane = |peer: &control::Peer| Some(Lane::of_index(handed(peer.node)?.sessions.first()?.receiving_index >> SESSION_BITS));
            lane::assign(lane::uncrowded(tables.get().peers.iter().map(lane).collect()))
        };
        for (at, peer) in tables.get().peers.iter().enumerate() {
            let known = before.get(at).cloned().flatten();
            if let Some(kept) = known.as_ref().filter(|known| same.is_some() && known.public_key == peer.public_key) {
                kept.configure_endpoint(peer.endpoint);
                peers.push(Arc::clone(kept));
                continue;
            }
            let index = free_index(&used, lanes[at]);
            used.insert(index, at);
            new.push(at);
            let made = Peer::new(peer, index, &identity, &limiter.0);
            // Another key of the node, or of ours: what was agreed upon before serves until hands are shaken with the new ones.
            let made = handed(peer.node).into_iter().fold(made, |made, handed| made.taking_over(handed));
            peers.push(Arc::new(known.iter().fold(made, |made, known| made.succeeding(known))));
        }
        let by_key = peers.iter().enumerate().map(|(at, peer)| (peer.public_key, at)).collect();
        let by_node: HashMap<NodeId, usize> = peers.iter().enumerate().map(|(at, peer)| (peer.node, at)).collect();
        let by_endpoint = tables.get().peers.iter().enumerate().filter_map(|(at, peer)| Some((peer.endpoint?, at))).collect();
        let numbers = Arc::new(PeerNumbers { by_index: used, by_key, by_node, by_endpoint });
        (Self::without_networks(tables, identity, limiter, peers, numbers).with_networks(taps, None), new)
    }

    fn without_networks(
        tables: ValidTables,
        identity: Arc<Identity>,
        limiter: Limiter,
        peers: Vec<Arc<Peer>>,
        numbers: Arc<PeerNumbers>,
    ) -> Self {
        let (revision, largest_packets) = (AtomicU64::new(tables.get().revision.0), vec![0; peers.len()]);
        Self { tables, revision, identity, limiter, peers, largest_packets, networks: Vec::new(), numbers, by_vni: HashMap::new() }
    }

    /// Adds the networks of the tables. `old` has the same peers.
    fn with_networks(mut self, taps: &BTreeMap<Vni, Arc<Tap>>, old: Option<&Self>) -> Self {
        for (wanted, tap) in self.tables.get().networks.iter().filter_map(|wanted| Some((wanted, taps.get(&wanted.vni)?))) {
            let kept = old.and_then(|old| {
                let at = old.network(wanted.vni).filter(|at| old.tables.get().networks[*at] == *wanted)?;
                Some(Arc::clone(&old.networks[at])).filter(|kept| Arc::ptr_eq(&kept.tap, tap))
            });
            let network = kept.unwrap_or_else(|| Arc::new(self.compile(wanted, tap)));
            for peer in &network.replicate_to {
                self.largest_packets[*peer] = self.largest_packets[*peer].max(network.mtu.0 + crate::path::ROUND_PACKETS);
            }
            self.by_vni.insert(network.vni, self.networks.len());
            self.networks.push(network);
        }
        self
    }

    fn compile(&self, network: &control::Network, tap: &Arc<Tap>) -> Network {
        let number = |node: &NodeId| self.numbers.by_node.get(node).copied();
        let mut stations = HashMap::with_capacity(network.stations.len());
        stations.extend(network.stations.iter().filter_map(|station| Some((station.mac, number(&station.node)?))));
        let last_lane = stations.values().map(|peer: &usize| self.peers[*peer].lane()).max().unwrap_or(Lane::COMMON);
        let replicate_to = network.replicate_to.iter().filter_map(number).collect();
        Network { vni: network.vni, mtu: network.mtu, tap: Arc::clone(tap), stations, replicate_to, last_lane }
    }

    /// What the tables follow from.
    pub(crate) fn origin(&self) -> Origin {
        Origin { revision: Revision(self.revision.load(Ordering::Relaxed)), ..self.tables.get().origin() }
    }

    /// What is known of these nodes, in their order.
    fn of_nodes(&self, peers: &[control::Peer]) -> Vec<Option<Arc<Peer>>> {
        let known: HashMap<NodeId, &Arc<Peer>> = self.peers.iter().map(|peer| (peer.node, peer)).collect();
        peers.iter().map(|peer| known.get(&peer.node).filter(|known| known.vtep == peer.vtep).map(|known| Arc::clone(known))).collect()
    }

    /// The peer that a session's index belongs to.
    pub(crate) fn peer_of_session(&self, receiver: u32) -> Option<usize> {
        self.numbers.by_index.get(&(receiver >> SESSION_BITS)).copied()
    }

    /// The peer with this key.
    pub(crate) fn peer_with_key(&self, key: PublicKey) -> Option<usize> {
        self.numbers.by_key.get(&key).copied()
    }

    /// The network with this number.
    pub(crate) fn network(&self, vni: Vni) -> Option<usize> {
        self.by_vni.get(&vni).copied()
    }

    /// The peer that the tables have at this address.
    pub(crate) fn peer_at(&self, endpoint: SocketAddr) -> Option<&Peer> {
        self.numbers.by_endpoint.get(&endpoint).map(|number| &*self.peers[*number])
    }

    /// What is told about the networks.
    pub(crate) fn network_status(&self) -> Vec<NetworkStatus> {
        let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let status = |network: &Arc<Network>| NetworkStatus {
            vni: network.vni,
            tap: network.tap.name.clone(),
            mtu: network.mtu,
            frames_out: load(&network.tap.frames_out),
            frames_in: load(&network.tap.frames_in),
        };
        self.networks.iter().map(status).collect()
    }
}

/// An index of 24 bits in a lane that no peer has. Random, so that messages for an earlier process do not meet a session of this one.
fn free_index(used: &HashMap<u32, usize>, lane: Lane) -> u32 {
    loop {
        let random = std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), used.len());
        let index = lane.index(u32::try_from(random >> 40).unwrap_or(0));
        if !used.contains_key(&index) {
            return index;
        }
    }
}
