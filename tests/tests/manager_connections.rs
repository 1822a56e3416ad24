//! Managers keep their connections to each other while containers come and go.

use rcon_tests::{Cluster, IMAGE, machine_can};

/// How many TCP connections the hosts have accepted so far (`PassiveOpens` of RFC 4022).
fn accepted(cluster: &Cluster) -> u64 {
    let of_host = |host| {
        let text = cluster.lab.run(host, &["cat", "/proc/net/snmp"]).unwrap().success().unwrap();
        let rows: Vec<&str> = text.lines().filter(|line| line.starts_with("Tcp:")).collect();
        let (_, count) = rows[0].split(' ').zip(rows[1].split(' ')).find(|(name, _)| *name == "PassiveOpens").unwrap();
        count.parse::<u64>().unwrap()
    };
    ["h1", "h2", "h3"].into_iter().map(of_host).sum()
}

#[test]
fn a_change_of_endpoints_makes_no_manager_dial_another() {
    const ROUNDS: u64 = 20;
    let Some(cluster) = machine_can().then(|| Cluster::up(3)) else { return };
    let h2 = cluster.rconctl("h2");
    cluster.import_image("h2");
    h2.line("network create -d overlay --attachable wide").unwrap();
    h2.line(&format!("run -d --name web --network none {IMAGE} sleep 1000")).unwrap();
    let before = accepted(&cluster);
    for _ in 0..ROUNDS {
        h2.line("network connect wide web").unwrap();
        h2.line("network disconnect wide web").unwrap();
    }
    // Connections are made on first use, and each manager confirms its role twice a minute.
    let opened = accepted(&cluster) - before;
    assert!(opened < ROUNDS, "{opened} connections for {ROUNDS} attachments");
}
