//! How overlays come to be encrypted, and the problems of those that are not.

use std::{fs, thread, time::Duration};

use anyhow::ensure;
use rcon_lab::{Finished, Nat};
use rcon_tests::{Client, Cluster, Docker, IMAGE, eventually, eventually_within, machine_can};

use crate::nat::cluster_behind;

const CREATE_PLAIN: &str = "network create -d overlay -o encrypted=false --attachable --subnet 10.0.0.0/24 backend";

/// Deploys the stack `app`: a web server on h2 and a client on h1, on a network with these keys.
fn deploy(cluster: &Cluster, network: &str) -> Finished {
    let service =
        |host| format!("image: {IMAGE}, command: httpd -f -h /www, deploy: {{placement: {{constraints: [node.hostname=={host}]}}}}");
    let text = format!("services: {{web: {{{}}}, client: {{{}}}}}\nnetworks: {{default: {{{network}}}}}", service("h2"), service("h1"));
    let file = cluster.lab.directory().join("compose.yaml");
    fs::write(&file, text).unwrap();
    cluster.rconctl("h1").finish(&["stack", "deploy", "-d", "--resolve-image", "never", "-c", file.to_str().unwrap(), "app"]).unwrap()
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
    cluster.rconctl("h1").line(CREATE_PLAIN).unwrap();
    start_servers(cluster, hosts);
}

/// Starts those servers on an existing plain overlay `backend`.
pub fn start_servers(cluster: &Cluster, hosts: [&str; 2]) {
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

/// A manager and a worker with the stack `app`, whose network has these keys, and is plain without having asked for that.
fn cluster_with_plain_stack(network: &str) -> Cluster {
    let cluster = Cluster::one_manager(2);
    ["h1", "h2"].into_iter().for_each(|host| cluster.import_image(host));
    cluster.rconctl("h1").line("swarm update --encrypt-overlays=false").unwrap();
    for deployed in [deploy(&cluster, network), deploy(&cluster, network)] {
        assert!(deployed.status.success(), "{}", deployed.stderr);
    }
    cluster.watch_overlays("h1");
    assert!(has_cleartext(&cluster, || wait_until_served(&cluster)));
    assert!(!status(&cluster).contains("encrypt"), "the cluster's setting asks for cleartext");
    cluster.rconctl("h1").line("swarm update --encrypt-overlays").unwrap();
    cluster
}

fn status(cluster: &Cluster) -> String {
    cluster.rconctl("h1").finish(&["status"]).unwrap().stdout
}

fn overlays(cluster: &Cluster) -> String {
    cluster.rconctl("h1").line("network ls --filter driver=overlay --format {{.Name}}").unwrap()
}

fn wait_until_down(cluster: &Cluster, host: &str) {
    eventually("the node is down", || {
        ensure!(cluster.rconctl("h1").object(&["node", "inspect", host])?["Status"]["State"] == "down");
        Ok(())
    });
}

#[test]
fn every_new_overlay_is_encrypted_unless_it_or_the_setting_declines() {
    if !machine_can() {
        return;
    }
    let cluster = cluster_behind(&[Nat::Masquerade]);
    let h1 = cluster.rconctl("h1");
    for deployed in [deploy(&cluster, ""), deploy(&cluster, "")] {
        assert!(deployed.status.success() && !deployed.stderr.contains("encrypted"), "{}", deployed.stderr);
    }
    assert!(!has_cleartext(&cluster, || wait_until_served(&cluster)));

    assert_eq!(h1.line("info --format {{.Swarm.Cluster.EncryptOverlays}}").unwrap(), "true");
    h1.line("network create -d overlay silent").unwrap();
    h1.line("network create -d overlay -o encrypted=false declined").unwrap();
    assert!(!status(&cluster).contains("encrypt"), "{}", status(&cluster));
    h1.line("swarm update --encrypt-overlays=false").unwrap();
    h1.line("network create -d overlay after").unwrap();
    h1.line("network create -d overlay -o encrypted requested").unwrap();
    let networks = ["app_default", "silent", "declined", "after", "requested"];
    assert_eq!(networks.map(|network| is_encrypted(&cluster, network)), [true, true, false, false, true]);

    h1.line("swarm update --encrypt-overlays").unwrap();
    assert!(status(&cluster).contains("Run `rconctl network encrypt after`. To accept"), "{}", status(&cluster));
    h1.line("network encrypt --keep-plain after").unwrap();
    assert!(!status(&cluster).contains("encrypt") && !is_encrypted(&cluster, "after"), "{}", status(&cluster));
    assert!(h1.fail(&["network", "encrypt", "--keep-plain", "silent"]).unwrap().contains("cannot be undone"));
}

#[test]
fn a_plain_overlay_is_a_problem_until_the_next_deploy_encrypts_it_and_lowers_its_mtu() {
    if !machine_can() {
        return;
    }
    let network = "driver_opts: {com.docker.network.driver.mtu: 1450}";
    let cluster = cluster_with_plain_stack(network);
    let before = status(&cluster);
    assert!(before.contains("warning: Network app_default is not encrypted") && before.contains("deploy stack app again"), "{before}");

    let containers = || ["h1", "h2"].map(|host| cluster.rconctl(host).line("ps -q").unwrap());
    let before = containers();
    let deployed = deploy(&cluster, network);
    assert!(deployed.status.success() && deployed.stdout.contains("Encrypting network app_default"), "{deployed:?}");
    assert!(!has_cleartext(&cluster, || wait_until_served(&cluster)));
    assert_eq!((containers(), overlays(&cluster)), (before, "app_default".to_owned()));
    assert_eq!(cluster.rconctl("h1").line("service exec app_web.1 cat /sys/class/net/eth0/mtu").unwrap(), "1370");
    assert!(!status(&cluster).contains("encrypt"), "{}", status(&cluster));
    let again = deploy(&cluster, network);
    assert!(again.status.success() && !again.stdout.contains("Encrypting") && !again.stderr.contains("network"), "{again:?}");
}

#[test]
fn a_file_that_declines_encryption_keeps_an_existing_overlay_plain() {
    if !machine_can() {
        return;
    }
    let cluster = cluster_with_plain_stack("");
    for network in ["driver_opts: {encrypted: 'false'}", ""] {
        let deployed = deploy(&cluster, network);
        assert!(deployed.status.success() && !is_encrypted(&cluster, "app_default"), "{deployed:?}");
        assert!(!status(&cluster).contains("encrypt"), "{}", status(&cluster));
    }
}

#[test]
fn a_node_that_is_down_does_not_hold_up_a_deploy_and_is_a_problem_until_it_confirms() {
    if !machine_can() {
        return;
    }
    let cluster = cluster_with_plain_stack("");
    cluster.lab.kill("h2", None).unwrap();
    wait_until_down(&cluster, "h2");
    let deployed = deploy(&cluster, "");
    assert!(deployed.status.success() && deployed.stderr.contains("may still send cleartext: h2"), "{deployed:?}");
    assert!(status(&cluster).contains("have not confirmed the encryption of network app_default"), "{}", status(&cluster));
    let requested = deploy(&cluster, "driver_opts: {encrypted: 'true'}");
    assert!(!requested.status.success() && requested.stderr.contains("may still send cleartext: h2"), "{requested:?}");

    cluster.lab.start("h2").unwrap();
    eventually("h2 is ready", || {
        ensure!(cluster.rconctl("h1").object(&["node", "inspect", "h2"])?["Status"]["State"] == "ready");
        Ok(())
    });
    let deployed = deploy(&cluster, "");
    assert!(deployed.status.success() && !deployed.stderr.contains("cleartext"), "{deployed:?}");
    assert!(!has_cleartext(&cluster, || wait_until_served(&cluster)));
    assert!(!status(&cluster).contains("encrypt"), "{}", status(&cluster));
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
    h1.line(CREATE_PLAIN).unwrap();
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
    wait_until_down(&cluster, "h2");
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
fn a_deploy_changes_nothing_while_a_firewall_blocks_wireguard_and_encrypts_through_a_relay() {
    if !machine_can() {
        return;
    }
    let cluster = cluster_with_plain_stack("");
    let firewall = |script| cluster.lab.run("h2", &["nft", script]).unwrap().success().unwrap();
    firewall("add table inet blocked; add chain inet blocked input { type filter hook input priority -10; }");
    firewall("add rule inet blocked input udp dport 2377 drop");
    let refused = deploy(&cluster, "");
    let expected = ["was not encrypted", "h1 and h2", "2377", "--keep-plain app_default"];
    assert!(!refused.status.success() && expected.iter().all(|text| refused.stderr.contains(text)), "{refused:?}");
    assert!(has_cleartext(&cluster, || wait_until_served(&cluster)));
    assert_eq!(overlays(&cluster), "app_default");
    assert!(status(&cluster).contains("Network app_default is not encrypted"), "{}", status(&cluster));

    firewall("insert rule inet blocked input iifname lo accept");
    let deployed = deploy(&cluster, "");
    assert!(deployed.status.success(), "{deployed:?}");
    assert!(!has_cleartext(&cluster, || wait_until_served(&cluster)));
}

#[test]
fn a_node_to_which_tasks_may_move_needs_a_tunnel_too() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    let h1 = cluster.rconctl("h1");
    h1.line(CREATE_PLAIN).unwrap();
    let rules = "table inet blocked { chain input { type filter hook input priority -10; udp dport 2377 drop; }; }";
    cluster.lab.run("h2", &["nft", rules]).unwrap().success().unwrap();
    let error = h1.fail(&["network", "encrypt", "backend"]).unwrap();
    assert!(error.contains("no tunnel connects nodes h1 and h2") && !is_encrypted(&cluster, "backend"), "{error}");
    h1.line("node update --availability drain h2").unwrap();
    h1.line("network encrypt backend").unwrap();
    assert!(is_encrypted(&cluster, "backend"));
}

#[test]
fn status_and_network_top_name_a_blocked_tunnel() {
    if !machine_can() {
        return;
    }
    let (cluster, hosts) = (Cluster::one_manager(2), ["h1", "h2"]);
    let rules = "table inet blocked { chain input { type filter hook input priority -10; udp dport 2377 drop; }; }";
    cluster.lab.run("h2", &["nft", rules]).unwrap().success().unwrap();
    cluster.rconctl("h1").line("network create -d overlay --attachable backend").unwrap();
    for host in hosts {
        cluster.import_image(host);
        cluster.rconctl(host).line(&format!("run -d --network backend {IMAGE} sleep 600")).unwrap();
    }
    eventually_within(Duration::from_secs(60), "both nodes probe each other through the relay", || {
        ensure!(status(&cluster).contains("they answer probes, but have no WireGuard session"));
        Ok(())
    });
    for host in hosts {
        let top = cluster.rconctl(host).line("network top --no-stream").unwrap();
        assert!(top.contains("no path between nodes h1 and h2") && !top.contains(" ago") && !top.contains("relay h1"), "{top}");
    }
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
    h2.line("node update --availability pause h1").unwrap();
    // The check of the tunnels lasts while this rule does.
    let firewall = |script| cluster.lab.run("h3", &["nft", script]).unwrap().success().unwrap();
    firewall("table inet blocked { chain input { type filter hook input priority -10; udp dport 2377 drop; }; }");
    thread::scope(|scope| {
        let command = scope.spawn(|| h2.line("network encrypt backend"));
        eventually("both nodes are on the temporary overlay", || {
            let name = overlays(&cluster).lines().find(|name| name.starts_with("rcon-test-")).map(str::to_owned).unwrap_or_default();
            ensure!(h2.object(&["network", "inspect", &name])?["Containers"].as_object().is_some_and(|all| all.len() == 2));
            Ok(())
        });
        cluster.lab.kill("h1", None).unwrap();
        assert!(!command.is_finished(), "{:?}", command.join());
        firewall("delete table inet blocked");
        command.join().unwrap().unwrap();
    });
    assert_eq!(h2.line("network ls --filter driver=overlay --format {{.Name}}").unwrap(), "backend");
    assert_served_encrypted(&cluster, hosts);
}

#[test]
fn dockers_cli_creates_encrypted_overlays_and_its_deploy_encrypts_a_plain_one() {
    let Some(cli) = machine_can().then(|| Client::DebianCli.find_or_skip()).flatten() else { return };
    let cluster = cluster_with_plain_stack("");
    let docker = Docker::rcon(&cluster.lab, "h1").with_cli(&cli);
    let deploy = |stack: &str| {
        let file = format!(r#"{{version: "3.8", services: {{idle: {{image: {IMAGE}, deploy: {{replicas: 0}}}}}}}}"#);
        docker.sh(&format!("echo '{file}' | docker stack deploy --resolve-image never -c - {stack}")).unwrap();
    };
    docker.sh("docker network create -d overlay single").unwrap();
    deploy("new");
    cluster.rconctl("h1").line("swarm update --encrypt-overlays=false").unwrap();
    deploy("app");
    assert_eq!(["single", "new_default", "app_default"].map(|network| is_encrypted(&cluster, network)), [true, true, false]);
    cluster.rconctl("h1").line("swarm update --encrypt-overlays").unwrap();
    docker.sh("docker service scale --detach app_idle=1 && docker service scale --detach app_idle=0").unwrap();
    assert!(!is_encrypted(&cluster, "app_default"), "a scaling is no deploy");
    deploy("app");
    assert!(!has_cleartext(&cluster, || wait_until_served(&cluster)));
}
