//! The figures as Prometheus reads them: its text format, version 0.0.4. Pure.

use rcon_logdriver::DriverCounts;
use rcon_proto::v1::{Counters, HostTraffic, NetworkTraffic, PeerTraffic};
use rcon_types::prometheus::{self, labels};

/// What is said of the host as a whole.
#[derive(Debug, Clone, Copy)]
pub struct Host {
    /// The version of `rcond`, with its commit.
    pub version: &'static str,
    /// That of its assignments.
    pub revision: u64,
    /// That its kernel follows.
    pub applied: u64,
    /// All of them.
    pub containers: usize,
    /// Those that run.
    pub running: usize,
}

/// A page that grows metric by metric.
#[derive(Default)]
pub(super) struct Page(pub(super) String);

impl Page {
    /// One metric with a value for each set of labels; without any it is left out.
    pub(super) fn metric(&mut self, kind: &str, name: &str, help: &str, samples: impl IntoIterator<Item = (String, f64)>) {
        let mut samples = samples.into_iter().peekable();
        if samples.peek().is_some() {
            prometheus::metric(&mut self.0, kind, name, help, samples);
        }
    }
}

/// Counters are whole numbers; beyond 2^53 the last digits do not matter.
#[allow(clippy::cast_precision_loss)]
pub(super) fn number(value: u64) -> f64 {
    value as f64
}

/// The page.
#[must_use]
pub fn text(host: &Host, traffic: &HostTraffic) -> String {
    let mut page = Page::default();
    let alone = |value: u64| [(String::new(), number(value))];
    page.metric(
        "gauge",
        "build_info",
        "Version of rcond, as a label; the value is always 1.",
        [(labels(&[("version", host.version)]), 1.0)],
    );
    page.metric("gauge", "revision", "Latest revision of the cluster state that this node has received.", alone(host.revision));
    page.metric(
        "gauge",
        "applied_revision",
        "Latest revision of the cluster state that this node has applied to its kernel.",
        alone(host.applied),
    );
    page.metric("gauge", "containers", "Containers on this host.", alone(host.containers as u64));
    page.metric("gauge", "containers_running", "Running containers on this host.", alone(host.running as u64));
    networks(&mut page, traffic);
    peers(&mut page, traffic);
    traffic.paths.iter().for_each(|paths| super::path_metrics::add(&mut page, paths));
    let help = "VXLAN packets dropped because their sender shares no unencrypted overlay network with this host.";
    page.metric("counter", "overlay_strangers_total", help, alone(traffic.strangers));
    let help = "Overlay packets dropped because of a spoofed source address.";
    page.metric("counter", "overlay_impostors_total", help, alone(traffic.impostors));
    let strays = traffic.tunnel_dropped.iter().map(|(reason, count)| (labels(&[("reason", reason)]), number(*count)));
    let help = "Packets dropped by the tunnel that belong to no peer: unknown sender, failed authentication or no destination.";
    page.metric("counter", "tunnel_dropped_packets_total", help, strays);
    page.0
}

/// The metrics of the log drivers that forward to a collector.
#[must_use]
pub fn log_drivers(drivers: &[DriverCounts]) -> String {
    let mut page = Page::default();
    let mut counter = |name: &str, help: &str, count: fn(&DriverCounts) -> u64| {
        page.metric("counter", name, help, drivers.iter().map(|counts| (labels(&[("driver", counts.driver)]), number(count(counts)))));
    };
    counter("log_sent_lines_total", "Log lines sent to collectors.", |counts| counts.sent);
    counter("log_dropped_lines_total", "Log lines dropped before their collector got them.", |counts| counts.dropped);
    counter("log_collector_errors_total", "Failed attempts to connect or send to a log collector.", |counts| counts.errors);
    page.0
}

/// A page on which every metric appears, with zero values. The reference of metrics is generated from it.
#[must_use]
pub fn sample_metrics() -> String {
    let network = NetworkTraffic { traffic: Some(Counters::default()), remote: Some(Counters::default()), ..Default::default() };
    let peer = PeerTraffic {
        dropped: [(String::new(), 0)].into(),
        handshake_age_ms: Some(0),
        rtt_us: Some(0),
        path_mtu: Some(0),
        rx_packets: Some(0),
        tx_packets: Some(0),
        ..Default::default()
    };
    let tunnel_dropped = [(String::new(), 0)].into();
    let paths = Some(super::path_metrics::sample());
    let traffic = HostTraffic { networks: vec![network], peers: vec![peer], tunnel_dropped, paths, ..Default::default() };
    text(&Host { version: "", revision: 0, applied: 0, containers: 0, running: 0 }, &traffic)
        + &super::policy_metrics::sample()
        + &log_drivers(&[DriverCounts::default()])
        + &super::ingress_metrics::text(&super::ingress_metrics::sample())
}

fn networks(page: &mut Page, traffic: &HostTraffic) {
    type Part = fn(&NetworkTraffic) -> Option<&Counters>;
    type Count = fn(&Counters) -> u64;
    let parts: [(&str, &str, Part); 2] = [
        ("network", "by this host's containers on a network", |network| network.traffic.as_ref()),
        ("network_remote", "between this host and other hosts on a network", |network| network.remote.as_ref()),
    ];
    let counts: [(&str, &str, Count); 5] = [
        ("receive_bytes", "Bytes received", |counters| counters.rx_bytes),
        ("transmit_bytes", "Bytes sent", |counters| counters.tx_bytes),
        ("receive_packets", "Packets received", |counters| counters.rx_packets),
        ("transmit_packets", "Packets sent", |counters| counters.tx_packets),
        ("dropped_packets", "Packets dropped", |counters| counters.dropped),
    ];
    let named = |network: &NetworkTraffic| labels(&[("network", &network.name), ("driver", &network.driver)]);
    for (prefix, who, part) in parts {
        for (suffix, what, count) in counts {
            let samples = traffic.networks.iter().filter_map(|network| Some((named(network), number(count(part(network)?)))));
            page.metric("counter", &format!("{prefix}_{suffix}_total"), &format!("{what} {who}."), samples);
        }
    }
    let samples = traffic.networks.iter().map(|network| (named(network), f64::from(network.containers)));
    page.metric("gauge", "network_containers", "Containers of this host on a network.", samples);
}

fn peers(page: &mut Page, traffic: &HostTraffic) {
    let named = |name: &str| labels(&[("node", name)]);
    let sealed = || traffic.peers.iter().filter(|peer| peer.handshake_age_ms.is_some());
    let bytes = sealed().map(|peer| (named(&peer.hostname), number(peer.rx_bytes)));
    page.metric("counter", "peer_receive_bytes_total", "Encrypted bytes received from another node.", bytes);
    let bytes = sealed().map(|peer| (named(&peer.hostname), number(peer.tx_bytes)));
    page.metric("counter", "peer_transmit_bytes_total", "Encrypted bytes sent to another node.", bytes);
    let packets = sealed().filter_map(|peer| Some((named(&peer.hostname), number(peer.rx_packets?))));
    page.metric("counter", "peer_receive_packets_total", "Encrypted packets received from another node.", packets);
    let packets = sealed().filter_map(|peer| Some((named(&peer.hostname), number(peer.tx_packets?))));
    page.metric("counter", "peer_transmit_packets_total", "Encrypted packets sent to another node.", packets);
    let dropped = traffic.peers.iter().flat_map(|peer| {
        peer.dropped.iter().map(|(reason, count)| (labels(&[("node", &peer.hostname), ("reason", reason)]), number(*count)))
    });
    page.metric("counter", "peer_dropped_packets_total", "Packets from or to another node that the tunnel dropped.", dropped);
    let ages = sealed().filter_map(|peer| Some((named(&peer.hostname), number(peer.handshake_age_ms?) / 1e3)));
    page.metric("gauge", "peer_handshake_age_seconds", "Time since the last WireGuard handshake with another node.", ages);
    let trips = traffic.peers.iter().filter_map(|peer| Some((named(&peer.hostname), number(peer.rtt_us?) / 1e6)));
    page.metric("gauge", "peer_round_trip_seconds", "Round-trip time to another node.", trips);
    let narrow = traffic.peers.iter().filter_map(|peer| Some((named(&peer.hostname), f64::from(peer.path_mtu?))));
    let help = "Path MTU for container packets to another node, if it is below the MTU of the shared networks.";
    page.metric("gauge", "peer_path_mtu_bytes", help, narrow);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_is_what_prometheus_reads() {
        let counters = Counters { rx_bytes: 5, tx_bytes: 7, ..Default::default() };
        let network =
            NetworkTraffic { name: "a\"b".into(), driver: "overlay".into(), traffic: Some(counters), containers: 2, ..Default::default() };
        let peer = PeerTraffic {
            hostname: "h2".into(),
            dropped: [("replayed".to_owned(), 3)].into(),
            handshake_age_ms: Some(1500),
            rtt_us: Some(250),
            path_mtu: Some(1190),
            ..Default::default()
        };
        let tunnel_dropped = [("handshake_refused".to_owned(), 4)].into();
        let traffic = HostTraffic { networks: vec![network], peers: vec![peer], strangers: 1, tunnel_dropped, ..Default::default() };
        let text = text(&Host { version: "0.2.0", revision: 9, applied: 8, containers: 3, running: 2 }, &traffic);
        for line in [
            "# TYPE rcon_network_receive_bytes_total counter",
            "rcon_network_receive_bytes_total{network=\"a\\\"b\",driver=\"overlay\"} 5",
            "rcon_applied_revision 8",
            "rcon_peer_dropped_packets_total{node=\"h2\",reason=\"replayed\"} 3",
            "rcon_peer_handshake_age_seconds{node=\"h2\"} 1.5",
            "rcon_peer_round_trip_seconds{node=\"h2\"} 0.00025",
            "rcon_overlay_strangers_total 1",
            "rcon_peer_path_mtu_bytes{node=\"h2\"} 1190",
            "rcon_tunnel_dropped_packets_total{reason=\"handshake_refused\"} 4",
        ] {
            assert!(text.lines().any(|there| there == line), "{line} is missing in\n{text}");
        }
        assert!(!text.contains("network_remote"), "what is not there is not 0");
        let mut seen = std::collections::BTreeSet::new();
        assert!(text.lines().filter(|line| line.starts_with("# TYPE")).all(|line| seen.insert(line)), "each metric once");
    }
}
