//! The other managers: where they are, the connections to them, and when they were last heard.

use std::{
    collections::BTreeMap,
    net::IpAddr,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use rcon_identity::Identity;
use rcon_proto::v1;
use rcon_rpc::{Address, AddressSet, Channel, Keepalive, tonic::Status, v1::raft_client::RaftClient};
use rcon_state::State;
use rcon_types::{Failure, FailureKind, MutexExt, NodeId};

use crate::{applied::Applied, types::ManagerNode};

/// Connections to the other managers, kept for as long as the process lives.
pub(crate) struct Peers {
    identity: Arc<Identity>,
    applied: Arc<Applied>,
    peers: Mutex<BTreeMap<u64, Arc<Peer>>>,
    /// When each manager last answered or called.
    heard: Mutex<BTreeMap<u64, Heard>>,
    /// Up to which index each manager is known to have had committed entries on its disk.
    durable: Mutex<BTreeMap<u64, u64>>,
    /// The source address of each manager's latest call.
    sources: Mutex<BTreeMap<NodeId, IpAddr>>,
}

/// The last sign of life of a manager.
struct Heard {
    at: Instant,
    /// Whether it said that its disk is full.
    full: bool,
}

/// One other manager.
pub(crate) struct Peer {
    pub(crate) raft_id: u64,
    node: ManagerNode,
    lines: Mutex<Option<Lines>>,
}

/// Separate connections, so that a bulk of entries or a snapshot never delays a heartbeat.
#[derive(Clone)]
struct Lines {
    preferred: String,
    addresses: AddressSet,
    prompt: Channel,
    bulk: Channel,
    requests: Channel,
}

/// A manager's address set; before the state has it, the address with which it joined.
fn addresses_of(state: &State, node: &ManagerNode) -> Vec<String> {
    let known = state.node(node.node_id).map(v1::Node::addresses).filter(|known| !known.is_empty());
    known.map_or_else(|| vec![node.address.clone()], |known| known.into_iter().map(str::to_owned).collect())
}

/// A manager's preferred address.
pub(crate) fn address_of(state: &State, node: &ManagerNode) -> String {
    addresses_of(state, node).swap_remove(0)
}

/// The host name of a manager, or its address where it has none yet.
pub(crate) fn name_of(state: &State, node: &ManagerNode) -> String {
    let hostname = state.node(node.node_id).and_then(|n| n.description.as_ref()).map(|d| d.hostname.clone());
    hostname.filter(|name| !name.is_empty()).unwrap_or_else(|| address_of(state, node))
}

impl Peers {
    pub(crate) fn new(identity: Arc<Identity>, applied: Arc<Applied>) -> Arc<Self> {
        Arc::new(Self {
            identity,
            applied,
            peers: Mutex::default(),
            heard: Mutex::default(),
            durable: Mutex::default(),
            sources: Mutex::default(),
        })
    }

    /// The manager of a Raft id.
    pub(crate) fn peer(&self, raft_id: u64, node: &ManagerNode) -> Arc<Peer> {
        let mut peers = self.peers.locked();
        let fresh = || Arc::new(Peer { raft_id, node: node.clone(), lines: Mutex::new(None) });
        let peer = peers.entry(raft_id).or_insert_with(fresh);
        if peer.node != *node {
            *peer = fresh();
        }
        Arc::clone(peer)
    }

    /// For votes and heartbeats: what must not wait behind entries.
    pub(crate) fn prompt(&self, peer: &Peer) -> Result<RaftClient<Channel>, Failure> {
        self.lines(peer).map(|lines| RaftClient::new(lines.prompt))
    }

    /// For proposals, reads and other requests. Their senders repeat them if the connection turns out to be broken.
    pub(crate) fn requests(&self, peer: &Peer) -> Result<RaftClient<Channel>, Failure> {
        self.lines(peer).map(|lines| RaftClient::new(lines.requests))
    }

    /// For entries and snapshots.
    pub(crate) fn bulk(&self, peer: &Peer) -> Result<RaftClient<Channel>, Failure> {
        self.lines(peer).map(|lines| RaftClient::new(lines.bulk))
    }

    /// A connection of its own to a node that is no participant yet.
    pub(crate) fn dial(&self, addresses: &[String], expected: Option<NodeId>) -> Result<RaftClient<Channel>, Failure> {
        Ok(RaftClient::new(rcon_rpc::connect_any(&parse(addresses)?, &self.identity, expected, Keepalive::default())?))
    }

    fn lines(&self, peer: &Peer) -> Result<Lines, Failure> {
        let mut listed = self.applied.with(|state| addresses_of(state, &peer.node));
        let source = self.sources.locked().get(&peer.node.node_id).copied();
        let seen = source.zip(listed[0].parse::<Address>().ok()).map(|(ip, preferred)| Address::from_ip(ip, preferred.port()));
        listed.extend(seen.as_ref().map(Address::to_string));
        let mut addresses = parse(&listed)?;
        let mut lines = peer.lines.locked();
        if let Some(lines) = lines.as_mut() {
            lines.addresses.update_from(&addresses);
            if lines.preferred == listed[0] {
                return Ok(lines.clone());
            }
            addresses = lines.addresses.clone();
        }
        let connect = |keepalive| rcon_rpc::connect_any(&addresses, &self.identity, Some(peer.node.node_id), keepalive);
        let prompt = connect(Keepalive::default())?;
        // With fewer pings, a follower would get no entries after a short partition until TCP's retransmission at 3 s.
        let bulk = connect(Keepalive::default())?;
        // Every follower has one to the leader, which would answer three pings a second on each.
        let requests = connect(Keepalive { while_unused: false, ..Keepalive::default() })?;
        Ok(lines.insert(Lines { preferred: listed.swap_remove(0), addresses, prompt, bulk, requests }).clone())
    }

    /// Notes where a manager has called from. One whose address has changed cannot store the new one until the others reach it.
    pub(crate) fn note_source(&self, node: NodeId, source: IpAddr) {
        self.sources.locked().insert(node, source.to_canonical());
    }

    /// The managers that were last reached where they call from, each with that address.
    pub(crate) fn found_addresses(&self) -> Vec<(NodeId, String)> {
        let sources = self.sources.locked().clone();
        let found = |peer: &Arc<Peer>| {
            let worked = peer.lines.locked().as_ref()?.addresses.worked()?;
            (worked.ip()? == *sources.get(&peer.node.node_id)?).then(|| (peer.node.node_id, worked.to_string()))
        };
        self.peers.locked().values().filter_map(found).collect()
    }

    /// Notes that a manager lives.
    pub(crate) fn hear(&self, raft_id: u64) {
        let now = Instant::now();
        self.heard.locked().entry(raft_id).or_insert(Heard { at: now, full: false }).at = now;
    }

    /// Notes what a manager says of itself with each message.
    pub(crate) fn hear_message(&self, raft_id: u64, message: &v1::RaftMessage) {
        self.heard.locked().insert(raft_id, Heard { at: Instant::now(), full: message.full });
    }

    /// Whether a manager was heard within this time.
    pub(crate) fn heard_within(&self, raft_id: u64, time: Duration) -> bool {
        self.heard.locked().get(&raft_id).is_some_and(|heard| heard.at.elapsed() <= time)
    }

    /// Whether a manager said that its disk has no room for proposals.
    pub(crate) fn is_full(&self, raft_id: u64) -> bool {
        self.heard.locked().get(&raft_id).is_some_and(|heard| heard.full)
    }

    /// Notes that a manager has the committed entries up to this index on its disk.
    pub(crate) fn note_durable(&self, raft_id: u64, index: u64) {
        let mut durable = self.durable.locked();
        let known = durable.entry(raft_id).or_default();
        *known = index.max(*known);
    }

    /// The highest index that was noted for a manager; 0 if none was.
    pub(crate) fn durable_index(&self, raft_id: u64) -> u64 {
        self.durable.locked().get(&raft_id).copied().unwrap_or(0)
    }

    /// Forgets the managers that do not take part any more.
    pub(crate) fn keep(&self, takes_part: impl Fn(u64) -> bool) {
        for (_, gone) in self.peers.locked().extract_if(.., |raft_id, _| !takes_part(*raft_id)) {
            self.sources.locked().remove(&gone.node.node_id);
        }
        self.heard.locked().retain(|raft_id, _| takes_part(*raft_id));
        self.durable.locked().retain(|raft_id, _| takes_part(*raft_id));
    }
}

fn parse(addresses: &[String]) -> Result<AddressSet, Failure> {
    AddressSet::parse(addresses)
        .ok_or_else(|| Failure::new(FailureKind::InvalidArgument, format!("`{}` is not an address", addresses.join(", "))))
}

/// What a status means.
pub(crate) fn failure(status: Status) -> Failure {
    rcon_rpc::status_to_failure(status)
}
