//! Who of a network's hosts has an encrypted session with this one: asked of whoever encrypts, for warnings, `network inspect`, the doctor
//! and the figures.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use rcon_clock::now_ms;
use rcon_net::{HostNet, TunnelEndpoint, TunnelStatus, tunnel_client};
use rcon_netplan::EncryptedBackend;
use rcon_proto::v1::{self, Assignments};
use rcon_types::{Backoff, NetworkId, NodeId};
use tokio::time::{Instant, sleep};

use crate::{helpers::Helper, relays::RelayHelpers, silent_peers::SilentPeers};

/// The first pause between two questions to the tunnel while somebody waits for handshakes, and the longest: most take some milliseconds.
const ASK: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(50));
/// The life of a session without a new handshake (WireGuard's `REJECT_AFTER_TIME`).
const SESSION_MS: u64 = 180_000;

/// Up to this many peers, the userspace tunnel keeps a session with each. A blocked path then shows before there is traffic.
const ALWAYS_CONNECTED_PEERS: usize = 128;
/// How long a check waits for the handshakes that it has started.
const CHECK_HANDSHAKE: Duration = Duration::from_secs(1);

/// Whether the userspace tunnel keeps sessions only while there is traffic. Not behind NAT, where peers cannot start a handshake.
pub(super) fn connects_on_demand(set: &Assignments) -> bool {
    set.peers.len().max(set.mesh_peers.len()) > ALWAYS_CONNECTED_PEERS
        && set.node.as_ref().is_some_and(|own| !own.is_behind_nat() && !own.needs_relay())
}

/// A view of the encrypted datapath.
#[derive(Clone)]
pub struct TunnelWatch {
    helper: Arc<Helper>,
    net: HostNet,
    backend: EncryptedBackend,
    silent: Arc<SilentPeers>,
    /// The processes that choose and relay the paths to nodes behind NAT.
    pub relays: Arc<RelayHelpers>,
}

/// Another host as the datapath sees it.
#[derive(Debug, Clone)]
pub struct Peer {
    /// Which.
    pub node: NodeId,
    /// Whether there is a session now.
    pub connected: bool,
    /// Whether it has none only because there is no traffic for it.
    pub idle: bool,
    /// When hands were shaken last, in milliseconds since 1970; 0: never.
    pub last_handshake_ms: u64,
    /// Where it is.
    pub endpoint: Option<SocketAddr>,
    /// The largest packet of a container that the path carries, where our own datapath found that to be less than the networks' MTU.
    pub path_mtu: Option<u32>,
    /// Bytes that came from it.
    pub rx_bytes: u64,
    /// Bytes sent to it.
    pub tx_bytes: u64,
    /// Packets that came from it, and that were sent to it; the kernel does not tell.
    pub packets: Option<(u64, u64)>,
    /// What was dropped of its packets, by reason; the kernel does not tell.
    pub drops: BTreeMap<String, u64>,
}

/// Hosts without a session, by name.
#[derive(Debug, Default)]
pub(crate) struct Missing {
    /// That should have one.
    pub mute: Vec<String>,
    /// That the cluster counts as down.
    pub down: Vec<String>,
}

impl TunnelWatch {
    /// A view of the tunnel that a helper runs, or of the kernel's.
    #[must_use]
    pub fn new(helper: Arc<Helper>, net: HostNet, backend: EncryptedBackend, relays: Arc<RelayHelpers>) -> Self {
        Self { helper, net, backend, silent: Arc::default(), relays }
    }

    /// Who encrypts, for people.
    #[must_use]
    pub fn backend(&self) -> &'static str {
        match self.backend {
            EncryptedBackend::Kernel => "wireguard-kernel",
            EncryptedBackend::Userspace => "wireguard-userspace",
        }
    }

    /// Whether who encrypts finds out by itself what the path to each host carries.
    #[must_use]
    pub fn finds_narrow_paths(&self) -> bool {
        matches!(self.backend, EncryptedBackend::Userspace)
    }

    /// What the tunnel says; nothing where none runs.
    pub async fn status(&self) -> Option<TunnelStatus> {
        let mut stream = self.helper.running().await?;
        tunnel_client::status(&mut stream).await.ok()
    }

    /// What the tunnel dropped that belongs to no other host, by reason.
    pub async fn strays(&self) -> BTreeMap<String, u64> {
        if self.backend == EncryptedBackend::Kernel {
            return self.net.wireguard_errors().await.map(|count| ("kernel".to_owned(), count)).into_iter().collect();
        }
        let drops = self.status().await.map(|status| status.drops).unwrap_or_default();
        drops.into_iter().map(|(reason, count)| (reason.name(), count)).collect()
    }

    /// Whether nothing encrypts with another key than this one. The kernel is told here.
    pub(crate) async fn uses(&self, public: [u8; 32]) -> bool {
        match self.backend {
            EncryptedBackend::Kernel => self.net.resync().await.is_ok(),
            EncryptedBackend::Userspace => match self.status().await {
                Some(status) => status.public_key.is_none_or(|key| key.0 == public),
                None => true,
            },
        }
    }

    /// All other hosts that the datapath knows.
    pub async fn all(&self, set: &Assignments) -> Vec<Peer> {
        match self.backend {
            EncryptedBackend::Userspace => self.status().await.map(from_tunnel).unwrap_or_default(),
            EncryptedBackend::Kernel => {
                let now = now_ms();
                let known = self.net.wireguard_peers().await.unwrap_or_default();
                // Reversed, so that the first peer with a key is the one that stays in the map.
                let by_key: HashMap<&[u8], &v1::Peer> =
                    set.peers.iter().chain(&set.mesh_peers).rev().map(|peer| (&peer.wireguard_public_key[..], peer)).collect();
                let named = known.into_iter().filter_map(|peer| {
                    let described = by_key.get(&peer.public_key[..])?;
                    Some(Peer {
                        node: NodeId::from_slice(&described.node_id).ok()?,
                        connected: now.saturating_sub(peer.last_handshake_unix_ms) < SESSION_MS,
                        idle: false,
                        last_handshake_ms: peer.last_handshake_unix_ms,
                        endpoint: peer.endpoint,
                        path_mtu: None,
                        rx_bytes: peer.rx_bytes,
                        tx_bytes: peer.tx_bytes,
                        packets: None,
                        drops: BTreeMap::new(),
                    })
                });
                named.collect()
            }
        }
    }

    /// The same without the idle ones.
    pub async fn active(&self, set: &Assignments) -> Vec<Peer> {
        match self.active_on_demand(set).await {
            Some(peers) => peers,
            None => self.all(set).await.into_iter().filter(|peer| !peer.idle).collect(),
        }
    }

    /// `None` unless the tunnel makes sessions on demand.
    async fn active_on_demand(&self, set: &Assignments) -> Option<Vec<Peer>> {
        if self.backend != EncryptedBackend::Userspace || !connects_on_demand(set) {
            return None;
        }
        let mut stream = self.helper.running().await?;
        tunnel_client::active_status(&mut stream).await.ok().map(from_tunnel)
    }

    /// Starts a handshake with those of `nodes` that are idle, and waits a moment for it. A peer that does not answer is no longer idle.
    pub async fn connect_idle(&self, set: &Assignments, nodes: impl FnOnce() -> BTreeSet<NodeId>) {
        if self.backend != EncryptedBackend::Userspace || !connects_on_demand(set) {
            return;
        }
        let nodes = nodes();
        let Some(mut stream) = self.helper.running().await else { return };
        let Ok(status) = tunnel_client::status(&mut stream).await else { return };
        let idle = status.peers.iter().filter(|peer| peer.idle && nodes.contains(&peer.node));
        // Setting the endpoint that a peer already has starts a handshake, and resets its path MTU.
        let endpoints = idle.filter_map(|peer| Some(TunnelEndpoint { public_key: peer.public_key, address: peer.endpoint? })).collect();
        if tunnel_client::set_endpoints(&mut stream, endpoints).await.is_err() {
            return;
        }
        let (deadline, mut pause) = (Instant::now() + CHECK_HANDSHAKE, ASK);
        while Instant::now() < deadline && self.active(set).await.iter().any(|peer| !peer.connected && nodes.contains(&peer.node)) {
            sleep(pause.advance()).await;
        }
    }

    /// The names of hosts on an encrypted network that have no session with this one after waiting for them. Those that are down or idle are not
    /// waited for.
    pub(crate) async fn without_handshake(&self, set: &Assignments, network: NetworkId, patience: Duration) -> Missing {
        let mut wanted = hosts(set, network);
        let mut missing = Missing::default();
        let down_nodes = set.peers.iter().filter(|peer| peer.state() == v1::NodeState::Down);
        let down_nodes: BTreeSet<NodeId> = down_nodes.filter_map(|peer| NodeId::from_slice(&peer.node_id).ok()).collect();
        wanted.retain(|node, name| {
            let down = down_nodes.contains(node);
            missing.down.extend(down.then(|| name.clone()));
            !down
        });
        if let Some(active) = self.active_on_demand(set).await {
            wanted = active.iter().filter(|peer| !peer.connected).filter_map(|peer| wanted.remove_entry(&peer.node)).collect();
        }
        if wanted.is_empty() {
            return missing;
        }
        let deadline = Instant::now() + patience;
        let mut pause = ASK;
        loop {
            let connected: BTreeSet<NodeId> =
                self.active(set).await.into_iter().filter(|peer| peer.connected).map(|peer| peer.node).collect();
            let mute = wanted.iter().filter(|(node, _)| !connected.contains(node));
            if !self.silent.should_wait(mute.clone().map(|(node, _)| *node), Instant::now(), deadline) {
                return Missing { mute: mute.map(|(_, name)| name.clone()).collect(), ..missing };
            }
            sleep(pause.advance()).await;
        }
    }

    /// The tunnel's peers on a network, for people.
    pub async fn peers(&self, set: &Assignments, network: NetworkId) -> Vec<v1::TunnelPeer> {
        let wanted = hosts(set, network);
        let shown = self.all(set).await.into_iter().filter_map(|peer| {
            let hostname = wanted.get(&peer.node)?.clone();
            Some(v1::TunnelPeer {
                node_id: peer.node.to_bytes().to_vec().into(),
                hostname,
                last_handshake_ms: peer.last_handshake_ms,
                rx_bytes: peer.rx_bytes,
                tx_bytes: peer.tx_bytes,
                endpoint: peer.endpoint.map(|endpoint| endpoint.to_string()).unwrap_or_default(),
                dropped: peer.drops.values().sum(),
                path_mtu: peer.path_mtu.unwrap_or_default(),
            })
        });
        shown.collect()
    }
}

fn from_tunnel(status: TunnelStatus) -> Vec<Peer> {
    let peers = status.peers.into_iter().map(|peer| Peer {
        node: peer.node,
        connected: peer.connected,
        idle: peer.idle,
        last_handshake_ms: peer.last_handshake_unix_ms,
        endpoint: peer.endpoint,
        path_mtu: peer.path_mtu,
        rx_bytes: peer.rx_bytes,
        tx_bytes: peer.tx_bytes,
        packets: Some((peer.rx_packets, peer.tx_packets)),
        drops: peer.drops.iter().map(|(reason, count)| (reason.name(), *count)).collect(),
    });
    peers.collect()
}

/// The other hosts of an encrypted network, by name; none for a plain one.
fn hosts(set: &Assignments, network: NetworkId) -> BTreeMap<NodeId, String> {
    let id = network.to_bytes();
    let assignment = set.networks.iter().find(|a| a.network.as_ref().is_some_and(|n| n.id[..] == id[..]));
    let Some(assignment) = assignment else { return BTreeMap::new() };
    if !assignment.network.as_ref().and_then(|n| n.spec.as_ref()).is_some_and(|spec| spec.encrypted) {
        return BTreeMap::new();
    }
    let own = set.node.as_ref().map(|node| node.id.clone()).unwrap_or_default();
    let nodes: BTreeSet<_> = assignment.endpoints.iter().map(|endpoint| &endpoint.node_id).filter(|node| **node != own).collect();
    let others = set.peers.iter().filter(|peer| nodes.contains(&peer.node_id));
    others.filter_map(|peer| Some((NodeId::from_slice(&peer.node_id).ok()?, peer.hostname.clone()))).collect()
}
