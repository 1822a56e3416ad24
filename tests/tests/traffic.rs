//! What goes through the networks is shown, to people and to Prometheus.

use anyhow::{Context, ensure};
use rcon_lab::{Daemon, HostOptions};
use rcon_tests::{Cluster, IMAGE, eventually, machine_can};

#[test]
fn traffic_drops_handshakes_and_round_trips_are_shown_and_served_as_metrics() {
    if !machine_can() {
        return;
    }
    let daemon = Daemon::Rcond { arguments: vec!["--metrics-address".into(), "127.0.0.1:9324".into()] };
    let cluster = Cluster::hosts_with(vec![HostOptions { daemon, ..HostOptions::default() }, HostOptions::default()]);
    cluster.init();
    cluster.join("h2", "worker");
    ["h1", "h2"].into_iter().for_each(|host| cluster.import_image(host));
    let h1 = cluster.rconctl("h1");
    h1.run(&["network", "create", "--driver", "overlay", "--attachable", "--opt", "encrypted", "sealed"]).unwrap();
    cluster.rconctl("h2").run(&["run", "-d", "--name", "web", "--network", "sealed", IMAGE, "httpd", "-f", "-h", "/www"]).unwrap();
    let script = "while sleep 0.02; do wget -qO- http://web/; done";
    h1.run(&["run", "-d", "--name", "reader", "--network", "sealed", IMAGE, "sh", "-c", script]).unwrap();
    eventually("the traffic is shown", || {
        let rows = h1.rows(&["network", "top", "--no-stream"])?;
        let row = |kind: &str, name: &str| rows.iter().find(|row| row["Kind"] == kind && row["Name"] == name).context("no such row");
        let (network, node) = (row("network", "sealed")?, row("node", "h2")?);
        let flows = |value: &serde_json::Value| value.as_str().is_some_and(|text| text.ends_with("B/s") && text != "0B/s");
        ensure!(["Received", "Sent", "RemoteReceived", "RemoteSent"].iter().all(|key| flows(&network[key])), "{network}");
        ensure!(["Received", "Sent"].iter().all(|key| flows(&node[key])) && node["Networks"] == "sealed", "{node}");
        ensure!(["Handshake", "RoundTrip", "Packets", "Dropped"].iter().all(|key| node[key] != "-" && node[key] != "0/s"), "{node}");
        Ok(())
    });
    cluster.lab.run("h2", &["bash", "-c", "echo junk > /dev/udp/10.99.0.11/2377"]).unwrap().success().unwrap();
    // An ARP request in the name of the gateway.
    let steal = "echo 1 > /proc/sys/net/ipv4/ip_nonlocal_bind; busybox arping -U -c 1 -I eth0 -s 10.0.0.1 10.0.0.1";
    let reader = format!("--net=/run/rcond/netns/{}", h1.run(&["inspect", "--format", "{{.Id}}", "reader"]).unwrap());
    cluster.lab.run("h1", &["nsenter", &reader, "sh", "-c", steal]).unwrap().success().unwrap();
    let page = cluster.lab.run("h1", &["busybox", "wget", "-qO-", "http://127.0.0.1:9324/metrics"]).unwrap().success().unwrap();
    for metric in [
        "rcon_network_receive_bytes_total{network=\"sealed\",driver=\"overlay\"}",
        "rcon_network_remote_transmit_packets_total{network=\"sealed\",driver=\"overlay\"}",
        "rcon_peer_round_trip_seconds{node=\"h2\"}",
        "rcon_peer_handshake_age_seconds{node=\"h2\"}",
        "rcon_peer_receive_packets_total{node=\"h2\"}",
        "rcon_tunnel_dropped_packets_total{reason=\"unknown_session\"}",
        "rcon_overlay_impostors_total",
    ] {
        let value = page.lines().find_map(|line| line.strip_prefix(metric)?.trim().parse::<f64>().ok());
        assert!(value.is_some_and(|value| value > 0.0), "{metric} in\n{page}");
    }
}
