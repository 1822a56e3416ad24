//! What a relay sees, and whom it serves.

use anyhow::ensure;
use rcon_lab::Nat;
use rcon_lab::capture::{Direction, Recording};
use rcon_tests::{Cluster, eventually, machine_can};

use super::traffic::{CLEARTEXT, Connection, EXCHANGE_BYTES};
use super::{cluster_behind, start_container, wait_until_reachable};

/// The payload of a ping that is longer than any other datagram of an idle cluster.
const PING_BYTES: usize = 1100;

#[test]
fn a_relay_sees_no_cleartext_serves_a_node_after_its_reboot_and_not_after_its_removal() {
    if !machine_can() {
        return;
    }
    let cluster = cluster_behind(&[Nat::FullyRandom, Nat::Random, Nat::UdpBlocked]);
    let capture = cluster.lab.capture_on("h1").unwrap();
    for host in ["h1", "h2", "h3", "h4"] {
        start_container(&cluster, host);
    }
    // Over UDP, from UDP to TLS, and from the relay's own node.
    for (from, to) in [("h2", "h3"), ("h2", "h4"), ("h1", "h4")] {
        Connection::open(&cluster, from, to).exchange("through the relay");
    }
    let recording = capture.stop().unwrap();
    assert_eq!(recording.lost, 0);
    assert!(bytes_sent(&recording, "eth0") > 5 * EXCHANGE_BYTES && bytes_sent(&recording, "lo") > 2 * EXCHANGE_BYTES);
    assert_eq!(recording.find(CLEARTEXT), None);

    cluster.lab.off("h3").unwrap();
    cluster.lab.on("h3").unwrap();
    eventually("the container starts again", || cluster.rconctl("h3").line("start on-h3"));
    wait_until_reachable(&cluster, "h2", "h3");

    // Without its daemon h3 never hears of its removal, and its helpers keep sending.
    let connection = Connection::open(&cluster, "h3", "h2");
    connection.wait_for_path("relay h1 (udp)");
    let ping = Ping::of(&cluster);
    cluster.lab.kill("h3", None).unwrap();
    eventually("the relay forwards the pings of a member", || {
        ensure!(ping.forwarded() > 0);
        Ok(())
    });
    cluster.rconctl("h1").line("node rm --force h3").unwrap();
    eventually("the relay forwards nothing of the removed node", || {
        ensure!(ping.forwarded() == 0);
        Ok(())
    });
    Connection::open(&cluster, "h2", "h4").exchange("after another node was removed");
}

fn bytes_sent(recording: &Recording, interface: &str) -> usize {
    // What a host sends leaves through its interface, as what a port of the fabric sends goes to its host.
    let sent = recording.frames.iter().filter(|frame| frame.port == interface && frame.direction == Direction::ToHost);
    sent.map(|frame| frame.bytes.len()).sum()
}

/// Long pings from the container on h3 to that on h2, which need no daemon on h3.
struct Ping<'a> {
    cluster: &'a Cluster,
    line: String,
}

impl<'a> Ping<'a> {
    fn of(cluster: &'a Cluster) -> Self {
        let id = cluster.rconctl("h3").line("inspect --format {{.Id}} on-h3").unwrap();
        let address = cluster.rconctl("h2").line("inspect --format {{.NetworkSettings.Networks.backend.IPAddress}} on-h2").unwrap();
        Self { cluster, line: format!("nsenter --net=/run/rcond/netns/{id} ping -c 3 -i 0.1 -W 1 -s {PING_BYTES} {address}") }
    }

    /// Sends them, and returns how many long UDP datagrams arrived at h2.
    fn forwarded(&self) -> usize {
        let capture = self.cluster.lab.capture().unwrap();
        let printed = self.cluster.lab.run("h3", &self.line.split(' ').collect::<Vec<_>>()).unwrap();
        assert!(printed.stdout.contains("3 packets transmitted"), "{printed:?}");
        let frames = capture.stop().unwrap().frames;
        let arrived = frames.iter().filter(|frame| frame.port == "h2" && frame.direction == Direction::ToHost);
        // The protocol of an IPv4 packet is at byte 23 of its frame.
        arrived.filter(|frame| frame.bytes.len() > PING_BYTES && frame.bytes[23] == 17).count()
    }
}
