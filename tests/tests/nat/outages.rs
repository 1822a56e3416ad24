//! One TCP connection between two nodes behind NAT outlives every change of its path.

use rcon_lab::{Direction, HostOptions, Nat, Site};
use rcon_tests::machine_can;

use super::traffic::Connection;
use super::{cluster_behind, cluster_of, start_container};

#[test]
fn a_connection_moves_between_the_relay_and_a_direct_path_and_follows_a_new_public_address() {
    if !machine_can() {
        return;
    }
    let cluster = cluster_behind(&[Nat::Masquerade, Nat::Masquerade]);
    for host in ["h2", "h3"] {
        start_container(&cluster, host);
    }
    let connection = Connection::open(&cluster, "h2", "h3");
    connection.wait_for_path("direct");
    cluster.lab.isolate_sites().unwrap();
    connection.wait_for_path("relay h1 (udp)");

    // A new address is tried at once, without the pause that follows a failed path.
    cluster.lab.heal().unwrap();
    cluster.lab.change_public_address(1).unwrap();
    connection.wait_for_path("direct");
    cluster.lab.change_public_address(2).unwrap();
    connection.wait_for_path("direct");

    // The helpers need no daemon for this.
    for host in ["h1", "h2", "h3"] {
        cluster.lab.kill(host, None).unwrap();
    }
    cluster.lab.isolate_sites().unwrap();
    connection.exchange("after the direct path failed while no daemon ran");
}

#[test]
fn a_relayed_connection_outlives_restarts_killed_helpers_a_new_public_address_and_its_relay() {
    if !machine_can() {
        return;
    }
    let [h2, h3] = [1, 2].map(|number| Site::new(number, Nat::FullyRandom).host());
    let cluster = cluster_of(vec![HostOptions::default(), h2, h3, HostOptions::default(), HostOptions::default()]);
    let (lab, h1) = (&cluster.lab, cluster.rconctl("h1"));
    for host in ["h2", "h3"] {
        start_container(&cluster, host);
    }
    let connection = Connection::open(&cluster, "h2", "h3");
    connection.wait_for_path("relay h1 (udp)");
    h1.line("node update --relay h4").unwrap();
    connection.wait_for_path("relay h4 (udp)");

    for host in ["h2", "h4"] {
        lab.kill(host, None).unwrap();
        connection.exchange(&format!("without rcond on {host}"));
        lab.start(host).unwrap();
        connection.exchange(&format!("after a restart of rcond on {host}"));
    }
    for (host, helper) in [("h4", "rcond peer-relay"), ("h2", "rcond peer-paths"), ("h3", "rcond tunnel")] {
        lab.kill(host, Some(helper)).unwrap();
        connection.exchange(&format!("after `{helper}` was killed on {host}"));
    }
    lab.change_public_address(1).unwrap();
    connection.exchange("after a change of the public address");

    h1.line("node update --relay h5").unwrap();
    let lost = if connection.wait_for_path("relay h").contains("h4") { "h4" } else { "h5" };
    // The partition keeps the killed processes from closing their connections, as after a loss of power.
    lab.partition(&[lost], Direction::Both).unwrap();
    lab.off(lost).unwrap();
    connection.wait_for_path(if lost == "h4" { "relay h5 (udp)" } else { "relay h4 (udp)" });
}
