//! How overlays come to be encrypted, and the warnings of those that are not.

use std::fs;

use anyhow::ensure;
use rcon_lab::{Finished, Nat};
use rcon_tests::{Cluster, IMAGE, eventually, machine_can};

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
fn every_deploy_and_the_doctor_warn_of_cleartext_on_public_addresses() {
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
}
