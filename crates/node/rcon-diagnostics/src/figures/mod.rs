//! The figures of this host's networks, for `network top` and for Prometheus: counters since the interfaces were made, never rates.

mod ingress_metrics;
mod page;
mod path_metrics;
mod policy_metrics;
mod server;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use futures::future::join_all;
use rcon_clock::now_ms;
use rcon_engine::{Engine, ListFilter};
use rcon_logdriver::LogCounters;
use rcon_membership::cluster_side::ClusterSide;
use rcon_net::{Counters, HostNet, Refused};
use rcon_networking::networking::Networking;
use rcon_proto::{
    relays::is_managed,
    v1::{self, Assignments},
};
use rcon_rpc::{Address, Race};
use rcon_session::manager_addresses;
use rcon_types::{Failure, NetworkId, NodeId};
use tokio::{net::TcpStream, time::timeout};

pub use page::sample_metrics;
pub use server::{listen, serve};

use super::{denials::Collector, paths::PathReporter};

/// A host that takes longer has no round trip time.
const ROUND_TRIP: Duration = Duration::from_millis(500);
/// How long one address of a host is tried before the next.
const HEAD_START: Duration = Duration::from_millis(50);
/// Hosts that are asked for it; more would make the figures late.
const MOST_ASKED: usize = 256;

/// Where the figures come from.
#[derive(Clone)]
pub struct Figures {
    /// The version of `rcond`, with its commit.
    pub version: &'static str,
    /// The hands.
    pub net: HostNet,
    /// The containers' networks.
    pub networking: Arc<Networking>,
    /// The containers.
    pub engine: Engine,
    /// What the log drivers have sent and dropped.
    pub logs: LogCounters,
    /// Has the metrics of services, on a manager.
    pub side: Arc<dyn ClusterSide>,
    /// The path to each peer.
    pub paths: PathReporter,
    /// What network policy has denied.
    pub denials: Arc<Collector>,
}

impl Figures {
    /// What went through this host's networks so far, and how far the other hosts are.
    ///
    /// # Errors
    /// When the kernel cannot be asked.
    pub(crate) async fn traffic(&self) -> Result<v1::HostTraffic, Failure> {
        let set = self.networking.ledger.current();
        let counted = self.net.traffic().await.map_err(|error| error.failure())?;
        let (mut peers, Refused { strangers, impostors }, tunnel_dropped, paths) =
            tokio::join!(self.peers(&set), self.net.refused(), self.networking.tunnel.strays(), self.paths.report());
        // Where probes measure the path, they are better than a connection to an address that may be private.
        let probed: BTreeMap<_, _> = paths.peers.iter().filter_map(|path| Some((&path.node_id, path.rtt_us?))).collect();
        peers.iter_mut().for_each(|peer| peer.rtt_us = probed.get(&peer.node_id).copied().or(peer.rtt_us));
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let locals = self.networking.locals.current();
        let networks = counted.into_iter().filter_map(|(id, counted)| {
            let mut network = match locals.get(&id) {
                Some(local) => {
                    v1::NetworkTraffic { name: local.name.to_string(), driver: local.driver.as_str().to_owned(), ..Default::default() }
                }
                // One that lingers is in nobody's books any more.
                None => overlay(&set, id)?,
            };
            network.id = id.to_string();
            network.containers = u32::try_from(counted.count).unwrap_or(u32::MAX);
            (network.traffic, network.remote) = (Some(wire(counted.containers)), Some(wire(counted.remote)));
            Some(network)
        });
        let time_ns = u64::try_from(since.as_nanos()).unwrap_or(u64::MAX);
        Ok(v1::HostTraffic { time_ns, networks: networks.collect(), peers, strangers, impostors, tunnel_dropped, paths: Some(paths) })
    }

    /// The hosts that share a network with this one.
    async fn peers(&self, set: &Assignments) -> Vec<v1::PeerTraffic> {
        let sealed = self.networking.tunnel.all(set).await;
        let now = now_ms();
        let shared = shared(set);
        let others = set.peers.iter().filter_map(|peer| Some((peer, shared.get(&peer.node_id[..])?)));
        let (none, is_relayable) = (BTreeSet::new(), |peer: &v1::Peer| set.node.as_ref().is_some_and(|own| is_managed(own, peer)));
        let mesh_only = set.mesh_peers.iter().filter(|peer| is_relayable(peer) && !shared.contains_key(&peer.node_id[..]));
        let others: Vec<_> = others.chain(mesh_only.map(|peer| (peer, &none))).collect();
        let told = others.into_iter().enumerate().map(|(number, (peer, networks))| {
            let tunnel = sealed.iter().find(|tunnel| tunnel.node.to_bytes()[..] == peer.node_id[..]);
            async move {
                let asked = number < MOST_ASKED && !(peer.behind_nat && tunnel.is_some());
                let shaken = tunnel.map(|tunnel| tunnel.last_handshake_ms).filter(|at| *at > 0);
                v1::PeerTraffic {
                    hostname: peer.hostname.clone(),
                    node_id: peer.node_id.clone(),
                    networks: networks.iter().map(|name| (*name).to_owned()).collect(),
                    rx_bytes: tunnel.map_or(0, |tunnel| tunnel.rx_bytes),
                    tx_bytes: tunnel.map_or(0, |tunnel| tunnel.tx_bytes),
                    rx_packets: tunnel.and_then(|tunnel| Some(tunnel.packets?.0)),
                    tx_packets: tunnel.and_then(|tunnel| Some(tunnel.packets?.1)),
                    dropped: tunnel.map(|tunnel| tunnel.drops.clone()).unwrap_or_default(),
                    handshake_age_ms: shaken.map(|at| now.saturating_sub(at)),
                    path_mtu: tunnel.and_then(|tunnel| tunnel.path_mtu),
                    behind_nat: peer.behind_nat,
                    probe_skipped: !asked,
                    rtt_us: if asked { round_trip(set, peer).await } else { None },
                }
            }
        });
        join_all(told).await
    }

    /// What Prometheus reads.
    async fn page(&self) -> Result<String, Failure> {
        let traffic = self.traffic().await?;
        let set = self.networking.ledger.current();
        let applied = self.networking.passes.borrow().revision.0;
        let containers = self.engine.list(ListFilter::All);
        let running = containers.iter().filter(|record| record.is_alive()).count();
        let host = page::Host { version: self.version, revision: set.revision, applied, containers: containers.len(), running };
        let ingress = match set.ingress {
            Some(_) => ingress_metrics::text(&self.networking.ingress.status().await.unwrap_or_default()),
            None => String::new(),
        };
        let (totals, overflowed) = self.denials.with_tally(|tally| tally.totals());
        let denials = policy_metrics::text(&totals, overflowed);
        Ok(page::text(&host, &traffic) + &denials + &page::log_drivers(&self.logs.read()) + &ingress + &self.side.manager_metrics())
    }
}

/// How long a packet takes to a host and back: its kernel answers the first one of a connection by itself.
async fn round_trip(set: &Assignments, peer: &v1::Peer) -> Option<u64> {
    let mut addresses = manager_addresses::of(set, NodeId::from_slice(&peer.node_id).ok()?, &[]);
    if addresses.is_empty() {
        addresses.extend(peer.addresses().filter_map(|address| address.parse::<Address>().ok()));
    }
    let connect = |address: Address| async move {
        let begin = Instant::now();
        TcpStream::connect(address.to_string()).await.map(|_| begin.elapsed())
    };
    let mut race = Race::new(addresses.into_iter().map(|address| (HEAD_START, connect(address))));
    u64::try_from(timeout(ROUND_TRIP, race.next_success()).await.ok()??.1.as_micros()).ok()
}

fn wire(counted: Counters) -> v1::Counters {
    let Counters { rx_bytes, tx_bytes, rx_packets, tx_packets, dropped } = counted;
    v1::Counters { rx_bytes, tx_bytes, rx_packets, tx_packets, dropped }
}

fn overlay(set: &Assignments, id: NetworkId) -> Option<v1::NetworkTraffic> {
    let id = id.to_bytes();
    let network = set.networks.iter().filter_map(|assignment| assignment.network.as_ref()).find(|network| network.id[..] == id[..])?;
    let spec = network.spec.clone().unwrap_or_default();
    Some(v1::NetworkTraffic { name: spec.name, driver: spec.driver, encrypted: spec.encrypted, ..Default::default() })
}

/// The networks that each other host shares with this one, by name.
fn shared(set: &Assignments) -> BTreeMap<&[u8], BTreeSet<&str>> {
    let own = set.node.as_ref().map_or(&[][..], |node| &node.id);
    let mut shared: BTreeMap<&[u8], BTreeSet<&str>> = BTreeMap::new();
    for assignment in &set.networks {
        let name = assignment.network.as_ref().and_then(|network| network.spec.as_ref()).map_or("", |spec| &spec.name);
        for endpoint in assignment.endpoints.iter().filter(|endpoint| endpoint.node_id[..] != *own) {
            shared.entry(&endpoint.node_id).or_default().insert(name);
        }
    }
    shared
}
