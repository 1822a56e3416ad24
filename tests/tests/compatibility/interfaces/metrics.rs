//! The names, types and labels of the Prometheus metrics.

use anyhow::ensure;
use rcon_tests::{Cluster, eventually};
use regex::Regex;

use super::{
    facts::Facts,
    sample_cluster::{METRICS_ADDRESS, has_userspace_tunnel},
};

/// Metrics that a host with WireGuard in the kernel does not have.
pub const OF_USERSPACE_TUNNEL: [&str; 5] = [
    "rcon_peer_dropped_packets_total",
    "rcon_peer_path_mtu_bytes",
    "rcon_peer_receive_packets_total",
    "rcon_peer_transmit_packets_total",
    "rcon_tunnel_dropped_packets_total",
];

/// Scrapes h1 of the sample cluster, after causing what some metrics need in order to appear.
pub fn observe(cluster: &Cluster) -> Facts {
    let provoked: &[&str] = if has_userspace_tunnel(cluster) { &OF_USERSPACE_TUNNEL } else { &[] };
    let url = format!("http://{METRICS_ADDRESS}/metrics");
    eventually("the metrics about the other node appear", || {
        // A datagram that is not WireGuard's, and a packet that is too large for the path: the tunnel drops both.
        cluster.lab.run("h2", &["bash", "-c", "echo junk >/dev/udp/10.99.0.11/51820"])?.success()?;
        cluster.rconctl("h1").finish(&["exec", "rich", "ping", "-c", "1", "-W", "1", "-s", "1320", "remote."])?;
        let facts = describe(&cluster.lab.run("h1", &["busybox", "wget", "-qO-", &url])?.success()?);
        for name in provoked.iter().chain(&["rcon_peer_round_trip_seconds"]) {
            ensure!(!facts.properties(name).is_empty(), "there is no {name}");
        }
        Ok(facts)
    })
}

/// The facts of a page in Prometheus's text format.
pub fn describe(page: &str) -> Facts {
    let mut facts = Facts::default();
    let label = Regex::new(r#"(\w+)="(?:[^"\\]|\\.)*""#).unwrap();
    for line in page.lines() {
        if let Some((name, kind)) = line.strip_prefix("# TYPE ").and_then(|rest| rest.split_once(' ')) {
            facts.add(name, kind);
        } else if let Some((name, labels)) = line.split_once('{').filter(|_| !line.starts_with('#')) {
            label.captures_iter(labels).for_each(|found| facts.add(name, format!("has label {}", &found[1])));
        }
    }
    facts
}

#[test]
fn a_metric_that_loses_its_name_type_or_label_is_detected() {
    const PAGE: &str = "# HELP sent Bytes.\n# TYPE sent counter\nsent{node=\"h2\"} 5\n";
    let broken = |from: &str, to: &str| describe(PAGE).broken_by(&describe(&PAGE.replace(from, to))).join("\n");
    assert_eq!(broken("{", "{added=\"yes\","), "");
    assert_eq!(broken("counter", "gauge"), "sent: was `counter`, is `gauge`, `has label node`");
    assert_eq!(broken("node", "peer"), "sent: was `has label node`, is `counter`, `has label peer`");
    assert!(broken("sent", "transmitted").starts_with("sent: was `counter`, is gone"));
}
