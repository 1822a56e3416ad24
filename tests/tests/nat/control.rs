//! Which nodes run the helpers of relays, and how an operator and the cluster's life change that.

use anyhow::ensure;
use rcon_lab::{HostOptions, Nat, Site};
use rcon_tests::{Cluster, IMAGE, eventually, machine_can};

use super::{cluster_behind, cluster_of, start_container, wait_until_reachable};

const PATHS: &str = "peer-paths";
const RELAY: &str = "peer-relay";

/// Waits until a host runs these of the two helpers, and no other.
#[track_caller]
fn expect_helpers(cluster: &Cluster, host: &str, expected: &[&str]) {
    eventually(&format!("{host} runs {expected:?}"), || {
        let listed = cluster.lab.run(host, &["pgrep", "--list-full", "--full", "^rcond peer-"])?.stdout;
        let mut roles: Vec<&str> = listed.lines().filter_map(|line| line.split(' ').nth(2)).collect();
        roles.sort_unstable();
        ensure!(roles == expected, "{listed}");
        Ok(())
    });
}

fn inspect(cluster: &Cluster, node: &str, field: &str) -> String {
    cluster.rconctl("h1").line(&format!("node inspect --format {{{{.{field}}}}} {node}")).unwrap()
}

#[track_caller]
fn expect_refusal(cluster: &Cluster, host: &str, line: &str, text: &str) {
    let refusal = cluster.rconctl(host).fail(&line.split(' ').collect::<Vec<_>>()).unwrap();
    assert!(refusal.contains(text), "{line}: {refusal}");
}

#[test]
fn public_nodes_run_no_helper_across_a_reboot_and_turn_to_a_relay_when_wireguard_is_blocked() {
    if !machine_can() {
        return;
    }
    let cluster = cluster_of(vec![HostOptions::default(); 3]);
    for host in ["h2", "h3"] {
        start_container(&cluster, host);
    }
    wait_until_reachable(&cluster, "h2", "h3");
    cluster.lab.off("h3").unwrap();
    cluster.rconctl("h2").fail(&["exec", "on-h2", "timeout", "2", "wget", "-qO-", "http://on-h3/"]).unwrap();
    cluster.lab.on("h3").unwrap();
    eventually("the container starts again", || cluster.rconctl("h3").line("start on-h3"));
    wait_until_reachable(&cluster, "h2", "h3");
    for host in ["h1", "h2", "h3"] {
        assert_eq!(inspect(&cluster, host, "Status.NeedsRelay"), "false");
        expect_helpers(&cluster, host, &[]);
    }

    let block = "table bridge cut { chain c { type filter hook forward priority 0; udp dport 2377 drop; }; }";
    cluster.lab.run("fabric", &["nft", block]).unwrap().success().unwrap();
    for host in ["h2", "h3"] {
        // Without a session the block is noticed sooner.
        cluster.lab.kill(host, Some("rcond tunnel")).unwrap();
    }
    eventually("h1 has become a relay", || {
        cluster.rconctl("h2").finish(&["exec", "on-h2", "timeout", "1", "wget", "-qO-", "http://on-h3/"])?;
        ensure!(inspect(&cluster, "h1", "Status.RelayPort") == "51821");
        Ok(())
    });
    wait_until_reachable(&cluster, "h2", "h3");
}

#[test]
fn a_chosen_relay_replaces_the_manager_moves_to_another_port_and_ends_with_the_need_for_it() {
    if !machine_can() {
        return;
    }
    let [h3, h4] = [1, 2].map(|number| Site::new(number, Nat::FullyRandom).host());
    let cluster = cluster_of(vec![HostOptions::default(), HostOptions::default(), h3, h4]);
    let h1 = cluster.rconctl("h1");
    for host in ["h3", "h4"] {
        start_container(&cluster, host);
    }
    wait_until_reachable(&cluster, "h3", "h4");
    expect_helpers(&cluster, "h1", &[RELAY]);
    expect_helpers(&cluster, "h2", &[]);
    expect_helpers(&cluster, "h3", &[PATHS]);
    expect_refusal(&cluster, "h1", "node update --relay h3", "node `h3` is behind NAT");
    expect_refusal(&cluster, "h1", "swarm update --relay-port 4789", "cannot both use port 4789/udp");
    expect_refusal(&cluster, "h1", "swarm update --relay-port 2377", "is the control port of node `h1`");
    expect_refusal(&cluster, "h1", &format!("service create -d -p 51821:80 {IMAGE} true"), "uses port 51821/tcp for relays");
    expect_refusal(&cluster, "h1", &format!("run -d -p 51821:53/udp {IMAGE} true"), "uses port 51821/udp for relays");

    h1.line("node update --relay h2").unwrap();
    expect_helpers(&cluster, "h1", &[]);
    expect_helpers(&cluster, "h2", &[RELAY]);
    wait_until_reachable(&cluster, "h3", "h4");
    h1.line("swarm update --relay-port 443").unwrap();
    h1.line("node update --label-add zone=a h2").unwrap();
    assert_eq!([inspect(&cluster, "h2", "Spec.Relay"), inspect(&cluster, "h2", "Status.RelayPort")], ["true", "443"]);
    eventually("the relay listens on its new port only", || {
        let listening = cluster.lab.run("h2", &["ss", "--listening", "--tcp", "--udp", "--numeric"])?.success()?;
        ensure!(listening.contains(":443 ") && !listening.contains(":51821 "), "{listening}");
        Ok(())
    });
    wait_until_reachable(&cluster, "h4", "h3");

    cluster.rconctl("h2").line("swarm leave").unwrap();
    expect_helpers(&cluster, "h2", &[]);
    expect_helpers(&cluster, "h1", &[RELAY]);
    wait_until_reachable(&cluster, "h3", "h4");
    for host in ["h3", "h4"] {
        cluster.rconctl(host).line("swarm leave --force").unwrap();
        expect_helpers(&cluster, host, &[]);
    }
    assert_eq!(inspect(&cluster, "h1", "Status.RelayPort"), "0");
    // A port that was set stays open for hosts that join there.
    expect_helpers(&cluster, "h1", &[RELAY]);
}

#[test]
fn relayed_traffic_survives_new_keys_a_new_root_and_a_locked_manager() {
    if !machine_can() {
        return;
    }
    let cluster = cluster_behind(&[Nat::FullyRandom, Nat::FullyRandom]);
    let h1 = cluster.rconctl("h1");
    for host in ["h1", "h2", "h3"] {
        start_container(&cluster, host);
    }
    wait_until_reachable(&cluster, "h2", "h3");
    let old_key = inspect(&cluster, "h2", "Description.WireGuardPublicKey");
    h1.line("swarm rotate-keys").unwrap();
    h1.line("swarm ca --rotate").unwrap();
    eventually("h2 has a new key", || {
        ensure!(inspect(&cluster, "h2", "Description.WireGuardPublicKey") != old_key);
        Ok(())
    });
    // Its successor has to connect with the new certificate, to a relay that trusts the new root.
    cluster.lab.kill("h2", Some("rcond peer-paths")).unwrap();
    wait_until_reachable(&cluster, "h2", "h3");

    h1.line("swarm update --autolock").unwrap();
    let key_file = cluster.lab.directory().join("unlock.key");
    std::fs::write(&key_file, h1.line("swarm unlock-key --quiet").unwrap()).unwrap();
    cluster.lab.kill("h1", None).unwrap();
    cluster.lab.start("h1").unwrap();
    // The locked manager's relay runs on, and a node without a manager starts its helpers from its stored assignments.
    for process in [None, Some("rcond peer-paths")] {
        cluster.lab.kill("h3", process).unwrap();
    }
    cluster.lab.start("h3").unwrap();
    wait_until_reachable(&cluster, "h3", "h2");

    cluster.lab.kill("h1", Some("rcond peer-relay")).unwrap();
    let unlock = format!("rconctl swarm unlock < {}", key_file.display());
    cluster.lab.run("h1", &["sh", "-c", &unlock]).unwrap().success().unwrap();
    expect_helpers(&cluster, "h1", &[PATHS, RELAY]);
    wait_until_reachable(&cluster, "h2", "h3");
}

#[test]
fn a_relay_leaves_its_port_to_a_container_that_published_it_first() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts_with(vec![HostOptions::default(), Site::new(1, Nat::FullyRandom).host()]);
    let h1 = cluster.rconctl("h1");
    cluster.init();
    cluster.import_image("h1");
    h1.line(&format!("run -d --init --name web -p 51821:80 {IMAGE} httpd -f -h /www")).unwrap();
    cluster.join("h2", "worker");
    let expect_page = || {
        eventually("the published port answers", || {
            let page = cluster.lab.run("h2", &["timeout", "5", "busybox", "wget", "-qO-", "http://10.99.0.11:51821/"])?.success()?;
            ensure!(page.contains("a page"), "{page}");
            Ok(())
        });
    };
    eventually("the doctor says why the relay does not run", || {
        let report = h1.finish(&["doctor"])?.stdout;
        ensure!(report.contains("port 51821 is published by container `web`") && report.contains("--relay-port"), "{report}");
        Ok(())
    });
    expect_page();

    cluster.lab.off("h1").unwrap();
    cluster.lab.on("h1").unwrap();
    eventually("the container starts again", || h1.line("start web"));
    expect_page();
    expect_helpers(&cluster, "h1", &[]);
    eventually("the relays move", || h1.line("swarm update --relay-port 8443"));
    expect_helpers(&cluster, "h1", &[RELAY]);
    expect_page();
}
