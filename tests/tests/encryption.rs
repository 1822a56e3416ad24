//! How overlays come to be encrypted, and the warnings of those that are not.

use std::{fs, net::UdpSocket, thread};

use anyhow::ensure;
use rcon_lab::{Finished, Nat};
use rcon_tests::{Client, Cluster, Docker, IMAGE, eventually, inside, machine_can};

use crate::nat::cluster_behind;

/// Deploys the stack `app`: a web server on h2 and a client on h1, on a network with these keys.
fn deploy(cluster: &Cluster, network: &str) -> Finished {
    let service =
        |host| format!("image: {IMAGE}, command: httpd -f -h /www, deploy: {{placement: {{constraints: [node.hostname=={host}]}}}}");
    let text = format!("services: {{web: {{{}}}, client: {{{}}}}}\nnetworks: {{default: {{{network}}}}}", service("h2"), service("h1"));
    let file = cluster.lab.directory().join("compose.yaml");
    fs::write(&file, text).unwrap();
    cluster.rconctl("h1").finish(&["stack", "deploy", "--resolve-image", "never", "-c", file.to_str().unwrap(), "app"]).unwrap()
}

#[track_caller]
fn wait_until_served(cluster: &Cluster) {
    eventually("the client reads the page", || cluster.rconctl("h1").line("service exec app_client.1 timeout 2 wget -qO- http://web"));
}

fn is_encrypted(cluster: &Cluster, network: &str) -> bool {
    cluster.rconctl("h1").object(&["network", "inspect", network]).unwrap()["Encrypted"] == true
}

/// Whether a frame of the cluster's first overlay is between the hosts in cleartext during `traffic`.
fn has_cleartext(cluster: &Cluster, traffic: impl FnOnce()) -> bool {
    let lookout = cluster.lab.look_out().unwrap();
    traffic();
    lookout.stop().unwrap().named.keys().any(|address| matches!(address.octets(), [10, 0, 0, 1..=255]))
}

/// Creates the plain overlay `backend`, with a web server `on-HOST` on each of the hosts.
pub fn start_plain_servers(cluster: &Cluster, hosts: [&str; 2]) {
    cluster.rconctl("h1").line("network create -d overlay --attachable --subnet 10.0.0.0/24 backend").unwrap();
    for host in hosts {
        cluster.import_image(host);
        cluster.rconctl(host).line(&format!("run -d --name on-{host} --network backend {IMAGE} httpd -f -h /www")).unwrap();
    }
    assert!(has_cleartext(cluster, || drop(eventually("the page is read", || read_page(cluster, hosts)))));
}

/// One request between two of those servers' containers.
fn read_page(cluster: &Cluster, [from, to]: [&str; 2]) -> anyhow::Result<String> {
    cluster.rconctl(from).line(&format!("exec on-{from} timeout 10 wget -qO- http://on-{to}"))
}

/// The first request must succeed, and be encrypted.
#[track_caller]
pub fn assert_served_encrypted(cluster: &Cluster, hosts: [&str; 2]) {
    assert!(!has_cleartext(cluster, || assert_eq!(read_page(cluster, hosts).unwrap(), "a page")));
}

/// A manager and a worker whose overlays use addresses of the documentation range, which count as public.
fn cluster_on_public_addresses() -> Cluster {
    let cluster = Cluster::hosts(2);
    for (host, address) in [("h1", "192.0.2.1/24"), ("h2", "192.0.2.2/24")] {
        cluster.lab.run(host, &["ip", "address", "add", address, "dev", "eth0"]).unwrap().success().unwrap();
        cluster.import_image(host);
    }
    cluster.rconctl("h1").line("swarm init --advertise-addr 192.0.2.1").unwrap();
    let token = cluster.rconctl("h1").line("swarm join-token -q worker").unwrap();
    cluster.rconctl("h2").line(&format!("swarm join --token {token} 192.0.2.1:2377")).unwrap();
    cluster
}

#[test]
fn an_ordinary_stack_is_encrypted_across_nat_and_the_setting_encrypts_every_new_overlay() {
    if !machine_can() {
        return;
    }
    let cluster = cluster_behind(&[Nat::Masquerade]);
    let h1 = cluster.rconctl("h1");
    eventually("h2 is behind NAT", || {
        ensure!(h1.object(&["node", "inspect", "h2"])?["Status"]["TranslatedAddr"] != "");
        Ok(())
    });
    for deployed in [deploy(&cluster, ""), deploy(&cluster, "")] {
        assert!(deployed.status.success() && !deployed.stderr.contains("encrypted"), "{}", deployed.stderr);
    }
    wait_until_served(&cluster);

    h1.line("network create -d overlay before").unwrap();
    h1.line("swarm update --encrypt-overlays").unwrap();
    assert_eq!(h1.line("info --format {{.Swarm.Cluster.EncryptOverlays}}").unwrap(), "true");
    h1.line("network create -d overlay during").unwrap();
    h1.line("network create -d overlay -o encrypted=false declined").unwrap();
    h1.line("swarm update --encrypt-overlays=false").unwrap();
    h1.line("network create -d overlay after").unwrap();
    let networks = ["app_default", "before", "during", "declined", "after"];
    assert_eq!(networks.map(|network| is_encrypted(&cluster, network)), [true, false, true, false, false]);
}

#[test]
fn every_deploy_and_the_doctor_warn_of_cleartext_on_public_addresses_until_a_redeploy_encrypts() {
    if !machine_can() {
        return;
    }
    let cluster = cluster_on_public_addresses();
    let warning = "network `app_default` is not encrypted";
    for deployed in [deploy(&cluster, ""), deploy(&cluster, "")] {
        assert!(deployed.status.success() && deployed.stderr.matches(warning).count() == 1, "{}", deployed.stderr);
    }
    wait_until_served(&cluster);
    let doctor = || cluster.rconctl("h2").finish(&["doctor"]).unwrap().stdout;
    assert!(doctor().contains(warning), "{}", doctor());
    assert!(has_cleartext(&cluster, || wait_until_served(&cluster)));

    let containers = || ["h1", "h2"].map(|host| cluster.rconctl(host).line("ps -q").unwrap());
    let before = containers();
    let deployed = deploy(&cluster, "driver_opts: {encrypted: 'true'}");
    assert!(deployed.status.success() && !deployed.stderr.contains(warning), "{}", deployed.stderr);
    assert!(!has_cleartext(&cluster, || wait_until_served(&cluster)));
    assert_eq!(containers(), before);
    assert!(!doctor().contains(warning), "{}", doctor());
}

#[test]
fn encryption_in_place_fails_while_a_node_is_down_and_keeps_open_connections() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    let [h1, h2] = ["h1", "h2"].map(|host| cluster.rconctl(host));
    cluster.import_image("h1");
    cluster.import_image("h2");
    h1.line("network create -d overlay --attachable --subnet 10.0.0.0/24 backend").unwrap();
    // The server accepts one connection. The client sends full-size segments on it whenever it is told to.
    h2.line(&format!("run -d --name server --network backend {IMAGE} sh -c 'sleep 600 | busybox nc -l -p 90 >/received'")).unwrap();
    let client = ": >/sent; until busybox nc server 90 -e busybox tail -c +1 -f /sent; do sleep 0.1; done";
    h1.line(&format!("run -d --name client --network backend {IMAGE} sh -c '{client}'")).unwrap();
    let transfer = |total: &str| {
        eventually("the client has started", || h1.line("exec client sh -c 'test -e /sent && busybox head -c 50000 /dev/zero >>/sent'"));
        eventually("the data arrives", || {
            let size = h2.line("exec server busybox stat -c %s /received")?;
            ensure!(size == total, "{size}");
            Ok(())
        });
    };
    assert!(has_cleartext(&cluster, || transfer("50000")));

    cluster.lab.kill("h2", None).unwrap();
    for _ in 0..2 {
        let error = h1.fail(&["network", "encrypt", "backend"]).unwrap();
        assert!(error.contains("may still send cleartext") && error.contains("h2"), "{error}");
    }
    cluster.lab.start("h2").unwrap();
    eventually("h2 confirms", || h1.line("network encrypt backend"));
    assert!(!has_cleartext(&cluster, || transfer("100000")));
    assert_eq!(h2.line("exec server cat /sys/class/net/eth0/mtu").unwrap(), "1370");

    cluster.lab.kill("h2", None).unwrap();
    h1.line("network encrypt backend").expect("a node that has confirmed is not asked again");
}

#[test]
fn encryption_in_place_fails_while_a_firewall_blocks_wireguard_and_succeeds_through_a_relay() {
    if !machine_can() {
        return;
    }
    let (cluster, hosts) = (Cluster::one_manager(2), ["h1", "h2"]);
    let firewall = |script| cluster.lab.run("h2", &["nft", script]).unwrap().success().unwrap();
    firewall("add table inet blocked; add chain inet blocked input { type filter hook input priority -10; }");
    firewall("add rule inet blocked input udp dport 51820 drop");
    start_plain_servers(&cluster, hosts);
    let h1 = cluster.rconctl("h1");
    let error = h1.fail(&["network", "encrypt", "backend"]).unwrap();
    assert!(["do not reach each other", "h1 and h2", "51820"].iter().all(|text| error.contains(text)), "{error}");
    for host in hosts {
        let top = cluster.rconctl(host).line("network top --no-stream").unwrap();
        assert!(top.contains("no path between nodes h1 and h2") && !top.contains(" ago") && !top.contains("relay h1"), "{top}");
    }

    firewall("insert rule inet blocked input iifname lo accept");
    h1.line("network encrypt backend").unwrap();
    assert_served_encrypted(&cluster, hosts);
}

#[test]
fn encryption_in_place_continues_when_the_leader_is_lost() {
    if !machine_can() {
        return;
    }
    let (cluster, hosts) = (Cluster::up(3), ["h2", "h3"]);
    start_plain_servers(&cluster, hosts);
    let h2 = cluster.rconctl("h2");
    if h2.leader().unwrap() != "h1" {
        h2.line("node transfer-leader h1").unwrap();
    }
    // h3 cannot confirm while its WireGuard port is taken.
    let h3 = cluster.lab.status().unwrap().hosts.into_iter().find(|host| host.name == "h3").unwrap();
    let port = inside(&h3.netns.unwrap(), || UdpSocket::bind("0.0.0.0:51820")).unwrap();
    thread::scope(|scope| {
        let command = scope.spawn(|| h2.line("network encrypt backend"));
        eventually("the change is committed", || {
            ensure!(is_encrypted(&cluster, "backend"));
            Ok(())
        });
        cluster.lab.kill("h1", None).unwrap();
        assert!(!command.is_finished(), "{:?}", command.join());
        drop(port);
        command.join().unwrap().unwrap();
    });
    assert_served_encrypted(&cluster, hosts);
}

#[test]
fn a_redeploy_by_dockers_cli_warns_that_the_network_stays_plain() {
    let Some(cli) = machine_can().then(|| Client::DebianCli.find_or_skip()).flatten() else { return };
    let cluster = cluster_on_public_addresses();
    let docker = Docker::rcon(&cluster.lab, "h1").with_cli(&cli);
    for network in ["", r#"driver_opts: {encrypted: "true"}"#] {
        let services = format!("{{web: {{image: {IMAGE}, deploy: {{replicas: 0}}}}}}");
        let file = format!(r#"{{version: "3.8", services: {services}, networks: {{default: {{{network}}}}}}}"#);
        let output = docker.sh(&format!("echo '{file}' | docker stack deploy --resolve-image never -c - app 2>&1")).unwrap();
        assert!(network.is_empty() || output.contains("`rconctl network encrypt app_default`"), "{output}");
    }
    assert!(!is_encrypted(&cluster, "app_default"));
}
