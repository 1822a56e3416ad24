//! Throughput, round-trip time and handshake age of the links between nodes, from two samples of their counters.

use std::collections::BTreeMap;

use rcon_health::{cluster::Cluster, rate};
use rcon_proto::v1;
use rcon_rules::text::id_text;
use rcon_types::id::NodeKind;
use serde::Serialize;

use crate::limits;

/// What the sampled nodes report.
#[derive(Debug, Serialize)]
pub struct Links {
    /// False if the cluster is too large to sample every node.
    pub complete: bool,
    pub nodes: BTreeMap<String, NodeTraffic>,
}

/// The nodes to sample, and whether those are all that are ready.
pub fn nodes_to_sample(cluster: &Cluster, selected: Option<&str>) -> (Vec<String>, bool) {
    let mut nodes = cluster.ready_nodes();
    let complete = cluster.nodes.len() <= limits::FULL_MESH_NODES;
    nodes.retain(|node| complete || Some(node.as_str()) == selected);
    (nodes, complete)
}

/// The links of one node. Rates are in bytes a second.
#[derive(Debug, Default, PartialEq, Serialize)]
pub struct NodeTraffic {
    /// Why the node could not be sampled.
    pub error: String,
    pub peers: Vec<Peer>,
    /// What it sends to other nodes, by the id of the network.
    pub networks: BTreeMap<String, f64>,
}

/// The link to another node that shares a network.
#[derive(Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Peer {
    node: String,
    /// By name.
    networks: Vec<String>,
    /// Of encrypted traffic; the kernel does not count plain VXLAN by peer.
    sent: Option<f64>,
    received: Option<f64>,
    rtt_us: Option<u64>,
    handshake_age_ms: Option<u64>,
    path_mtu: Option<u32>,
    dropped: u64,
    /// `direct`, `relay h1 (udp)`, `idle` or `none`; absent if the node's release does not report it.
    path: Option<String>,
    /// Whether the other node is behind NAT, so that it may have no round-trip time.
    behind_nat: bool,
    /// Whether it has no path, or was probed and did not answer.
    silent: bool,
    /// The shared networks on which the two have no path, and why.
    missing: BTreeMap<String, String>,
}

impl NodeTraffic {
    pub fn new(before: Option<&v1::HostTraffic>, now: &v1::HostTraffic) -> Self {
        let per_second = |earlier: Option<u64>, later: u64| Some((rate([earlier?, later], [before?.time_ns, now.time_ns])? * 1e9).round());
        let peer = |peer: &v1::PeerTraffic| {
            let earlier = before.and_then(|before| before.peers.iter().find(|earlier| earlier.node_id == peer.node_id));
            let earlier = earlier.filter(|_| peer.handshake_age_ms.is_some());
            let path = now.paths.iter().flat_map(|paths| &paths.peers).find(|path| path.node_id == peer.node_id);
            let missing = now.paths.iter().flat_map(|paths| &paths.missing).filter(|missing| missing.to == peer.hostname);
            let is_unanswered = peer.rtt_us.is_none() && !peer.behind_nat && !peer.probe_skipped;
            Peer {
                silent: is_unanswered || path.is_some_and(|path| path.kind() == v1::peer_path::Kind::None),
                behind_nat: peer.behind_nat,
                path: path.map(v1::PeerPath::label),
                missing: missing.flat_map(|missing| missing.networks.iter().map(|name| (name.clone(), missing.reason.clone()))).collect(),
                node: id_text::<NodeKind>(&peer.node_id),
                networks: peer.networks.clone(),
                sent: per_second(earlier.map(|earlier| earlier.tx_bytes), peer.tx_bytes),
                received: per_second(earlier.map(|earlier| earlier.rx_bytes), peer.rx_bytes),
                rtt_us: peer.rtt_us,
                handshake_age_ms: peer.handshake_age_ms,
                path_mtu: peer.path_mtu,
                dropped: peer.dropped.values().sum(),
            }
        };
        let network = |network: &v1::NetworkTraffic| {
            let earlier = before?.networks.iter().find(|earlier| earlier.id == network.id)?;
            Some((network.id.clone(), per_second(Some(earlier.remote?.tx_bytes), network.remote?.tx_bytes)?))
        };
        Self {
            error: String::new(),
            peers: now.peers.iter().map(peer).collect(),
            networks: now.networks.iter().filter_map(network).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcon_health::cluster::Node;

    fn sample(seconds: u64, bytes: u64, handshake_age_ms: Option<u64>) -> v1::HostTraffic {
        let peer = v1::PeerTraffic { tx_bytes: bytes, rx_bytes: 2 * bytes, handshake_age_ms, ..Default::default() };
        let remote = Some(v1::Counters { tx_bytes: bytes, ..Default::default() });
        let network = v1::NetworkTraffic { id: "n".to_owned(), remote, ..Default::default() };
        v1::HostTraffic { time_ns: seconds * 1_000_000_000, peers: vec![peer], networks: vec![network], ..Default::default() }
    }

    #[test]
    fn a_rate_needs_two_samples_of_a_counter_that_was_not_reset() {
        let rates = |before: Option<v1::HostTraffic>, now| {
            let traffic = NodeTraffic::new(before.as_ref(), &now);
            (traffic.peers[0].sent, traffic.peers[0].received, traffic.networks.get("n").copied())
        };
        assert_eq!(rates(Some(sample(1, 100, Some(1))), sample(3, 500, Some(1))), (Some(200.0), Some(400.0), Some(200.0)));
        assert_eq!(rates(Some(sample(1, 100, None)), sample(3, 500, None)), (None, None, Some(200.0)), "plain VXLAN");
        assert_eq!(rates(None, sample(3, 500, Some(1))), (None, None, None));
        assert_eq!(rates(Some(sample(1, 900, Some(1))), sample(3, 500, Some(1))), (None, None, None));
    }

    #[test]
    fn a_link_has_its_path_and_the_networks_that_it_does_not_carry() {
        let kind = v1::peer_path::Kind::Relay.into();
        let peers = vec![v1::PeerPath { kind, relay: "h1".into(), transport: "udp".into(), ..Default::default() }];
        let paths = Some(v1::HostPaths { peers, missing: vec![v1::MissingPath::on_plain_overlay("plain")], ..Default::default() });
        let traffic = NodeTraffic::new(None, &v1::HostTraffic { paths, ..sample(1, 1, None) });
        assert_eq!(traffic.peers[0].path.as_deref(), Some("relay h1 (udp)"));
        assert!(traffic.peers[0].missing["plain"].contains("never relayed"));
    }

    #[test]
    fn a_peer_is_silent_only_if_it_was_probed_or_has_no_path() {
        use v1::peer_path::Kind;
        let is_silent = |kind: Kind, rtt_us, probe_skipped| {
            let paths = Some(v1::HostPaths { peers: vec![v1::PeerPath { kind: kind.into(), ..Default::default() }], ..Default::default() });
            let peers = vec![v1::PeerTraffic { rtt_us, probe_skipped, ..Default::default() }];
            NodeTraffic::new(None, &v1::HostTraffic { paths, peers, ..Default::default() }).peers[0].silent
        };
        assert!(is_silent(Kind::Idle, None, false));
        assert!(is_silent(Kind::None, None, true));
        assert!(is_silent(Kind::None, Some(300), false));
        assert!(!is_silent(Kind::Idle, None, true));
        assert!(!is_silent(Kind::Direct, Some(300), false));
    }

    #[test]
    fn a_large_cluster_is_sampled_only_at_the_selected_node() {
        let cluster = |count: usize| Cluster {
            nodes: (0..count).map(|number| Node { id: number.to_string(), down: number == 0, ..Default::default() }).collect(),
            ..Default::default()
        };
        assert_eq!(nodes_to_sample(&cluster(3), Some("1")), (vec!["1".to_owned(), "2".to_owned()], true));
        assert_eq!(nodes_to_sample(&cluster(200), Some("1")), (vec!["1".to_owned()], false));
        assert_eq!(nodes_to_sample(&cluster(200), None), (Vec::new(), false));
    }
}
