//! The metrics of paths and relays. Pure.

use std::collections::BTreeMap;

use rcon_proto::v1::{self, peer_path::Kind};
use rcon_types::prometheus::labels;

use super::page::{Page, number};

/// Adds the metrics to a page. Those of relays appear only where relays are in use.
pub(super) fn add(page: &mut Page, paths: &v1::HostPaths) {
    let current = paths.peers.iter().map(|path| {
        let (kind, relay, transport) = match path.kind() {
            Kind::Direct => ("direct", "", ""),
            Kind::Relay => ("relay", path.relay.as_str(), path.transport.as_str()),
            Kind::Idle => ("idle", "", ""),
            Kind::None | Kind::Unspecified => ("none", "", ""),
        };
        (labels(&[("node", &path.hostname), ("path", kind), ("relay", relay), ("transport", transport)]), 1.0)
    });
    page.metric(
        "gauge",
        "peer_path_info",
        "Path to another node (direct, relay, idle or none), as labels; the value is always 1.",
        current,
    );
    let mut by_peer = |name: &str, help: &str, count: fn(&v1::PeerPath) -> Option<u64>| {
        let samples = paths.peers.iter().filter_map(|path| Some((labels(&[("node", &path.hostname)]), number(count(path)?))));
        page.metric("counter", name, help, samples);
    };
    by_peer("peer_path_switches_total", "Changes of the path to another node.", |path| path.switches);
    by_peer("peer_relayed_receive_bytes_total", "Encrypted bytes received from another node through relays.", |path| path.relayed_rx_bytes);
    by_peer("peer_relayed_transmit_bytes_total", "Encrypted bytes sent to another node through relays.", |path| path.relayed_tx_bytes);
    let help = "Datagrams that this node dropped on their way to or from a relay, and invalid path probes.";
    page.metric("counter", "path_dropped_packets_total", help, by_label("reason", &paths.dropped));
    let connected =
        paths.relays.iter().map(|relay| (labels(&[("relay", &relay.hostname)]), f64::from(u8::from(!relay.transport.is_empty()))));
    page.metric("gauge", "relay_connected", "1 if this node has a session with a relay, otherwise 0.", connected);

    let Some(relay) = &paths.relay else { return };
    page.metric("gauge", "relay_sessions", "Sessions that this node's relay serves.", by_label("transport", &relay.sessions));
    let alone = |value: u64| [(String::new(), number(value))];
    page.metric("counter", "relay_forwarded_packets_total", "Packets that this node's relay forwarded.", alone(relay.forwarded_packets));
    page.metric("counter", "relay_forwarded_bytes_total", "Bytes that this node's relay forwarded.", alone(relay.forwarded_bytes));
    page.metric("counter", "relay_dropped_packets_total", "Packets that this node's relay dropped.", by_label("reason", &relay.dropped));
}

/// A report in which every metric appears.
pub(super) fn sample() -> v1::HostPaths {
    let one = || BTreeMap::from([(String::new(), 0)]);
    v1::HostPaths {
        peers: vec![v1::PeerPath { switches: Some(0), relayed_rx_bytes: Some(0), relayed_tx_bytes: Some(0), ..Default::default() }],
        relays: vec![v1::RelayConnection::default()],
        dropped: one(),
        relay: Some(v1::RelayCounters { sessions: one(), dropped: one(), ..Default::default() }),
        ..Default::default()
    }
}

fn by_label(label: &str, counts: &BTreeMap<String, u64>) -> Vec<(String, f64)> {
    counts.iter().map(|(value, count)| (labels(&[(label, value)]), number(*count))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(paths: &v1::HostPaths) -> String {
        let mut page = Page::default();
        add(&mut page, paths);
        page.0
    }

    #[test]
    fn each_peer_has_its_path_and_a_relay_its_counters() {
        let path = v1::PeerPath { hostname: "h3".into(), relay: "h1".into(), transport: "udp".into(), ..Default::default() };
        let relay = v1::RelayCounters { forwarded_bytes: 9, dropped: [("replayed".to_owned(), 2)].into(), ..Default::default() };
        let mut paths = v1::HostPaths { peers: vec![v1::PeerPath { kind: Kind::Relay.into(), ..path }], ..Default::default() };
        assert!(text(&paths).ends_with("rcon_peer_path_info{node=\"h3\",path=\"relay\",relay=\"h1\",transport=\"udp\"} 1\n"));
        paths.relay = Some(relay);
        let page = text(&paths);
        assert!(page.contains("\nrcon_relay_forwarded_bytes_total 9\n"), "{page}");
        assert!(page.contains("\nrcon_relay_dropped_packets_total{reason=\"replayed\"} 2\n"), "{page}");
    }
}
