//! `rconctl network doctor --throughput`.

use anyhow::ensure;
use rcon_tests::{Cluster, eventually, machine_can};
use serde_json::Value;

const MEASURE: &str = "rconctl network doctor --throughput h1 h2";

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
    assert_eq!(measured[0]["Path"], "direct");
    assert!(measured[0]["ToBackend"].as_str().unwrap().starts_with("wireguard-"), "{measured:?}");

    let id = manager.line("node inspect --format {{.ID}} h1").unwrap();
    let same = "two different nodes";
    for (host, other, error) in [("h1", "h9", "h9"), ("h1", "h1", same), ("h1", id.as_str(), same), ("h2", "h2", "manager")] {
        let finished = cluster.rconctl(host).finish(&["network", "doctor", "--throughput", "h1", other]).unwrap();
        assert!(!finished.status.success() && finished.stderr.contains(error), "{}", finished.stderr);
    }
    assert_eq!(manager.line("network ls --quiet").unwrap(), networks);

    let terminate = format!("{MEASURE} & until rconctl network ls | grep -q rcon-test; do sleep 0.05; done; kill $!; wait $!");
    assert_eq!(cluster.lab.run("h1", &["sh", "-c", &terminate]).unwrap().status.code(), Some(143));
    assert_eq!(manager.line("network ls --quiet").unwrap(), networks);
}

#[test]
fn the_doctor_waits_for_a_relay_where_the_direct_path_is_blocked() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    let block = "table inet blocked { chain input { type filter hook input priority 0; iifname eth0 udp dport 2377 drop; }; }";
    cluster.lab.run("h2", &["nft", block]).unwrap().success().unwrap();
    let measured = cluster.rconctl("h1").line("network doctor --throughput h1 h2").unwrap();
    assert_eq!(measured.matches("Mbit/s through relay h1").count(), 2, "{measured}");
}

#[test]
fn a_stream_that_stops_is_an_error() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    // Handshakes and probes are smaller, so the path stays direct.
    let rule = "iifname eth0 udp dport 2377 meta length > 500 quota over 200 kbytes drop";
    let table = format!("table inet cut {{ chain input {{ type filter hook input priority 0; {rule}; }}; }}");
    cluster.lab.run("h2", &["nft", &table]).unwrap().success().unwrap();
    let finished = cluster.lab.run("h1", &["sh", "-c", MEASURE]).unwrap();
    assert!(finished.status.code() == Some(1) && finished.stderr.contains("the stream stalled"), "{finished:?}");
    assert_eq!(finished.stdout, "");
}

#[test]
fn a_run_without_a_free_subnet_or_with_a_lost_node_names_a_remedy() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    let manager = cluster.rconctl("h1");
    manager.line("network create -d overlay --subnet 198.19.0.0/16 taken").unwrap();
    let refused = cluster.lab.run("h1", &["sh", "-c", MEASURE]).unwrap();
    assert!(!refused.status.success() && refused.stderr.contains("needs a free subnet in 198.19.0.0/16"), "{refused:?}");
    manager.line("network rm taken").unwrap();

    let failed = std::thread::scope(|scope| {
        let run = scope.spawn(|| cluster.lab.run("h1", &["sh", "-c", MEASURE]).unwrap());
        eventually("both probes are attached", || {
            let name = manager.line("network ls --filter name=rcon-test --format {{.Name}}")?;
            let network = manager.line(&format!("network inspect {name}"))?;
            ensure!(network.matches("\"probe-").count() >= 2, "{network}");
            Ok(())
        });
        cluster.lab.off("h2").unwrap();
        run.join().unwrap()
    });
    let remedy = failed.stderr.split('`').find_map(|quoted| quoted.strip_prefix("rconctl network rm ")).expect(&failed.stderr);
    cluster.lab.on("h2").unwrap();
    eventually("the remedy works", || manager.line(&format!("network rm {remedy}")));
}
