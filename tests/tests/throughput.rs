//! `rconctl network doctor --throughput`.

use rcon_tests::{Cluster, machine_can};
use serde_json::Value;

#[test]
fn the_doctor_measures_each_direction_between_two_nodes_and_leaves_no_network() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    let manager = cluster.rconctl("h1");
    let networks = manager.line("network ls --quiet").unwrap();
    // Only an upper bound holds on any machine.
    let shaper: Vec<&str> = "tc qdisc add dev eth0 root tbf rate 8mbit burst 64kb latency 50ms".split(' ').collect();
    cluster.lab.run("h2", &shaper).unwrap().success().unwrap();
    let measured: Vec<Value> = serde_json::from_str(&manager.line("network doctor --throughput --format json h1 h2").unwrap()).unwrap();
    assert_eq!([&measured[0]["From"], &measured[1]["From"]], ["h1", "h2"]);
    assert!((1..16_000_000).contains(&measured[1]["BitsPerSecond"].as_u64().unwrap()), "{measured:?}");
    assert!(measured[0]["ToBackend"].as_str().unwrap().starts_with("wireguard-"), "{measured:?}");

    let id = manager.line("node inspect --format {{.ID}} h1").unwrap();
    let same = "two different nodes";
    for (host, other, error) in [("h1", "h9", "h9"), ("h1", "h1", same), ("h1", id.as_str(), same), ("h2", "h2", "manager")] {
        let finished = cluster.rconctl(host).finish(&["network", "doctor", "--throughput", "h1", other]).unwrap();
        assert!(!finished.status.success() && finished.stderr.contains(error), "{}", finished.stderr);
    }
    assert_eq!(manager.line("network ls --quiet").unwrap(), networks);

    let terminate =
        "rconctl network doctor --throughput h1 h2 & until rconctl network ls | grep -q rcon-test; do sleep 0.05; done; kill $!; wait $!";
    assert_eq!(cluster.lab.run("h1", &["sh", "-c", terminate]).unwrap().status.code(), Some(143));
    assert_eq!(manager.line("network ls --quiet").unwrap(), networks);
}

#[test]
fn the_doctor_waits_for_a_relay_where_the_direct_path_is_blocked() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    let block = "table inet blocked { chain input { type filter hook input priority 0; iifname eth0 udp dport 51820 drop; }; }";
    cluster.lab.run("h2", &["nft", block]).unwrap().success().unwrap();
    let measured = cluster.rconctl("h1").line("network doctor --throughput h1 h2").unwrap();
    assert_eq!(measured.matches("Mbit/s").count(), 2, "{measured}");
}
