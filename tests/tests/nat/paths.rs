//! `rcond peer-paths` over an IPv6 underlay, and across an upgrade.

use anyhow::ensure;
use rcon_lab::HostOptions;
use rcon_tests::{Cluster, IMAGE, Programs, eventually, machine_can};

use super::traffic::Connection;
use super::{NETWORK, start_container};

/// The pid of the only `rcond peer-paths` of a host, and its loopback sockets.
fn helper(cluster: &Cluster, host: &str) -> anyhow::Result<(String, Vec<String>)> {
    let pids = cluster.lab.run(host, &["pgrep", "--full", "^rcond peer-paths"])?.stdout;
    ensure!(pids.lines().count() == 1, "{pids}");
    let sockets = cluster.lab.run(host, &["ss", "-Hun", "dst", "127.0.0.1:2377"])?.stdout;
    let mut sockets: Vec<String> = sockets.split_whitespace().filter(|word| word.contains(':')).map(str::to_owned).collect();
    sockets.sort();
    Ok((pids, sockets))
}

#[test]
fn full_size_packets_pass_a_relay_over_ipv6_through_an_upgrade_until_the_direct_path_opens() {
    if !machine_can() {
        return;
    }
    let programs = Programs::tested();
    let cluster = Cluster::hosts_with(vec![HostOptions::default(), programs.host(), HostOptions::default()]);
    let block = "table bridge cut { chain c { type filter hook forward priority 0; udp dport 2377 drop; }; }";
    cluster.lab.run("fabric", &["nft", block]).unwrap().success().unwrap();
    let h1 = cluster.rconctl("h1");
    h1.line("swarm init --advertise-addr fd00:99::11").unwrap();
    h1.line(&format!("network create --driver overlay --attachable --opt encrypted {NETWORK}")).unwrap();
    let token = h1.line("swarm join-token --quiet worker").unwrap();
    for host in ["h2", "h3"] {
        cluster.rconctl(host).run(&["swarm", "join", "--token", &token, "[fd00:99::11]:2377"]).unwrap();
        cluster.import_image(host);
        start_container(&cluster, host);
    }
    let connection = Connection::open(&cluster, "h2", "h3");
    connection.wait_for_path("relay h1 (udp)");
    // With its headers this is the network's MTU.
    let ping = format!("run --rm --network {NETWORK} {IMAGE} ping -c 1 -W 5 -s 1342 on-h3");
    eventually("a full-size packet passes the relay", || cluster.rconctl("h2").line(&ping));

    let (pid, sockets) = helper(&cluster, "h2").unwrap();
    assert!(!sockets.is_empty());
    programs.upgrade(&cluster, "h2");
    let inherited = eventually("a successor has taken over", || {
        let (successor, sockets) = helper(&cluster, "h2")?;
        ensure!(successor != pid);
        Ok(sockets)
    });
    assert_eq!(inherited, sockets);
    connection.wait_for_path("relay h1 (udp)");

    let only_ipv4 = "flush chain bridge cut c; add rule bridge cut c ether type ip udp dport 2377 drop";
    cluster.lab.run("fabric", &["nft", only_ipv4]).unwrap().success().unwrap();
    connection.wait_for_path("direct");
}
