//! The tables in the form that packets need: who is where, by every key that a packet has. Immutable, and replaced as one.

use std::{
    collections::{BTreeMap, HashMap},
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
    pub(crate) networks: Vec<Network>,
    by_index: HashMap<u32, usize>,
    by_key: HashMap<PublicKey, usize>,
    by_vni: HashMap<Vni, usize>,
}

/// One network; peers are indexes into [`Forwarding::peers`].
#[derive(Debug)]
pub(crate) struct Network {
    pub(crate) vni: Vni,
    pub(crate) mtu: Mtu,
    pub(crate) tap: Arc<Tap>,
    stations: HashMap<MacAddr, usize>,
    pub(crate) replicate_to: Vec<usize>,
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
        let networks: Vec<Network> = tables.get().networks.iter().filter_map(|n| network(n, &by_node, taps)).collect();
        let mut largest_packets = vec![0; peers.len()];
        for (network, peer) in networks.iter().flat_map(|network| network.replicate_to.iter().map(move |peer| (network, *peer))) {
            largest_packets[peer] = network.mtu.0.max(largest_packets[peer]);
        }
        largest_packets.iter_mut().filter(|largest| **largest > 0).for_each(|largest| *largest += crate::path::ROUND_PACKETS);
        let by_vni = networks.iter().enumerate().map(|(at, network)| (network.vni, at)).collect();
        let revision = AtomicU64::new(tables.get().revision.0);
        (Self { tables, revision, identity, limiter, peers, largest_packets, networks, by_index: used, by_key, by_vni }, new)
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
        self.by_index.get(&(receiver >> SESSION_BITS)).copied()
    }

    /// The peer with this key.
    pub(crate) fn peer_with_key(&self, key: PublicKey) -> Option<usize> {
        self.by_key.get(&key).copied()
    }

    /// The network with this number.
    pub(crate) fn network(&self, vni: Vni) -> Option<usize> {
        self.by_vni.get(&vni).copied()
    }

    /// The last of the lanes that frames of a network may wait in.
    pub(crate) fn last_lane(&self, network: &Network) -> Lane {
        network.stations().map(|(_, peer)| self.peers[peer].lane()).max().unwrap_or(Lane::COMMON)
    }

    /// What is told about the networks.
    pub(crate) fn network_status(&self) -> Vec<NetworkStatus> {
        let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let status = |network: &Network| NetworkStatus {
            vni: network.vni,
            tap: network.tap.name.clone(),
            mtu: network.mtu,
            frames_out: load(&network.tap.frames_out),
            frames_in: load(&network.tap.frames_in),
        };
        self.networks.iter().map(status).collect()
    }
}

fn network(network: &control::Network, by_node: &HashMap<NodeId, usize>, taps: &BTreeMap<Vni, Arc<Tap>>) -> Option<Network> {
    let tap = Arc::clone(taps.get(&network.vni)?);
    let stations = network.stations.iter().filter_map(|s| Some((s.mac, *by_node.get(&s.node)?))).collect();
    let replicate_to = network.replicate_to.iter().filter_map(|node| by_node.get(node).copied()).collect();
    Some(Network { vni: network.vni, mtu: network.mtu, tap, stations, replicate_to })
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
