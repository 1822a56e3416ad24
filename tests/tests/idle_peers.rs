//! With more than 128 peers, the userspace tunnel connects to each only when it is needed.

use std::time::Duration;

use anyhow::ensure;
use rcon_tests::{Cluster, IMAGE, eventually_within, machine_can};

#[test]
#[ignore = "it simulates 140 nodes"]
fn the_doctor_finds_unreachable_peers_without_any_traffic() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(2);
    cluster.init();
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    h1.line("network create -d overlay --attachable --opt encrypted wide").unwrap();
    let Some(mut simulation) = cluster.simulate_nodes(140, &["wide"]) else { return };
    eventually_within(Duration::from_secs(180), "all nodes are on the overlay", || {
        let network = h1.line("network inspect wide")?;
        ensure!((0..140).all(|number| network.contains(&format!("\"agent{number}\""))), "{network}");
        Ok(())
    });
    h1.line(&format!("run -d --network wide {IMAGE} sleep 1000")).unwrap();

    let report = h1.finish(&["doctor"]).unwrap();
    assert!(report.stdout.contains("no path between nodes agent"), "{}", report.stdout);

    drop(simulation.stdin.take());
    assert!(simulation.wait().unwrap().success());
}
