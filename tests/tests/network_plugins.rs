//! Docker's network and IPAM plugins. `tests/plugins/network.py` is both, and runs unchanged under a Docker Engine.

use anyhow::ensure;
use rcon_lab::DockerEngine;
use rcon_tests::{Cluster, IMAGE, eventually, machine_can};

const PLUGIN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/plugins/network.py");
const LOG: &str = "/run/plugin.log";

/// A host on which the plugin listens as `demo`.
fn host() -> Option<Cluster> {
    let cluster = machine_can().then(|| Cluster::hosts(1))?;
    if !cluster.lab.run("h1", &["sh", "-c", "command -v python3"]).unwrap().status.success() {
        eprintln!("SKIPPED: python3 is not installed");
        return None;
    }
    cluster.import_image("h1");
    shell(&cluster, &format!("setsid -f python3 {PLUGIN} demo > {LOG} 2>&1 < /dev/null"));
    eventually("the plugin listens", || Ok(cluster.lab.run("h1", &["test", "-S", "/run/docker/plugins/demo.sock"])?.success()?));
    Some(cluster)
}

fn shell(cluster: &Cluster, script: &str) -> String {
    cluster.lab.run("h1", &["sh", "-ec", script]).unwrap().success().unwrap().trim_end().to_owned()
}

/// Waits until every pool, address, network and endpoint was given back, and the plugin has deleted its interfaces.
fn assert_nothing_is_left(cluster: &Cluster) {
    eventually("the plugin keeps nothing", || {
        let log = shell(cluster, &format!("cat {LOG}"));
        for (make, undo) in [("RequestPool", "ReleasePool"), ("CreateNetwork", "DeleteNetwork"), ("CreateEndpoint", "DeleteEndpoint")] {
            ensure!(log.matches(make).count() == log.matches(undo).count(), "{make}: {log}");
        }
        ensure!(log.matches("Driver.RequestAddress").count() == log.matches("ReleaseAddress").count(), "{log}");
        let links = shell(cluster, "ip -o link");
        ensure!(!links.contains("pbr") && !links.contains("pout"), "{links}");
        Ok(())
    });
}

/// Uses the plugin through a client with Docker's verbs, and returns what a container saw.
fn exercise(cluster: &Cluster, client: &str) -> String {
    let look = "ip -o -4 address show eth0 | grep -o 'inet [^ ]*'; ip route | grep via | cut -d' ' -f1-5; ping -c 1 -W 5 web | head -n 1";
    shell(
        cluster,
        &format!(
            r#"{client} network create -d demo --ipam-driver demo --ipam-opt zone=a -o route=192.0.2.0/24 plugged > /dev/null
            {client} run -d --pull never --name web --network plugged {IMAGE} sleep 1000 > /dev/null
            {client} run --pull never --name once --network plugged {IMAGE} sh -c "{look}; ping -c 1 -W 5 web > /dev/null"
            {client} network inspect -f '{{{{.Driver}}}} {{{{.IPAM.Driver}}}} {{{{.IPAM.Options.zone}}}}' plugged
            {client} rm -f web once > /dev/null
            {client} network rm plugged"#
        ),
    )
}

const SEEN: &str = "inet 10.88.0.252/24
default via 10.88.0.254 dev eth0
192.0.2.0/24 via 10.88.0.254 dev eth0
PING web (10.88.0.253): 56 data bytes
demo demo a
plugged";

#[test]
fn a_plugin_gives_containers_interfaces_addresses_and_routes() {
    let Some(cluster) = host() else { return };
    assert_eq!(exercise(&cluster, "rconctl"), SEEN);
    assert_nothing_is_left(&cluster);
}

#[test]
fn the_same_plugin_gives_the_same_result_under_docker() {
    let Some(cluster) = host() else { return };
    let Some(docker) = DockerEngine::start(&cluster.lab, "h1").unwrap() else {
        return eprintln!("SKIPPED: no Docker Engine is installed");
    };
    shell(&cluster, &format!("tar -C {}/rootfs -c . | {} image import - {IMAGE}", cluster.lab.directory().display(), docker.client()));
    assert_eq!(exercise(&cluster, docker.client()), SEEN);
}

#[test]
fn each_kind_of_plugin_works_with_the_built_in_counterpart() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    h1.run(&["network", "create", "--ipam-driver", "demo", "bridged"]).unwrap();
    h1.run(&["network", "create", "-d", "demo", "--subnet", "10.77.0.0/24", "plugged"]).unwrap();
    h1.run(&["run", "-d", "--name", "web", "--network", "bridged", "-p", "8080:80", IMAGE, "sleep", "1000"]).unwrap();
    h1.run(&["network", "connect", "--ip", "10.77.0.9", "--mac-address", "02:00:00:00:00:09", "--gw-priority", "1", "plugged", "web"])
        .unwrap();
    let networks = &h1.object(&["inspect", "web"]).unwrap()["NetworkSettings"]["Networks"];
    assert_eq!((&networks["bridged"]["IPAddress"], &networks["plugged"]["IPAddress"]), (&"10.88.0.253".into(), &"10.77.0.9".into()));
    assert_eq!(h1.run(&["exec", "web", "cat", "/sys/class/net/eth1/address"]).unwrap(), "02:00:00:00:00:09");
    let leaves_by = |interface: &str| {
        eventually("the default route moves", || {
            let route = h1.run(&["exec", "web", "ip", "route", "get", "198.51.100.1"])?;
            ensure!(route.contains(interface), "{route}");
            Ok(())
        });
    };
    leaves_by("eth1");
    assert!(shell(&cluster, &format!("grep ProgramExternal {LOG}")).contains(r#""HostPort": 8080"#));
    h1.run(&["network", "disconnect", "plugged", "web"]).unwrap();
    leaves_by("eth0");
    h1.run(&["rm", "-f", "web"]).unwrap();
    h1.run(&["network", "rm", "bridged", "plugged"]).unwrap();
    assert_nothing_is_left(&cluster);
}

#[test]
fn without_ipam_the_network_plugin_assigns_the_addresses() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    h1.run(&["network", "create", "-d", "demo", "--ipam-driver", "null", "plugged"]).unwrap();
    h1.run(&["run", "-d", "--name", "web", "--network", "plugged", IMAGE, "sleep", "1000"]).unwrap();
    assert_eq!(h1.run(&["inspect", "-f", "{{.NetworkSettings.Networks.plugged.IPAddress}}", "web"]).unwrap(), "10.89.0.2");
    assert_eq!(h1.run(&["network", "inspect", "-f", "{{range .Containers}}{{.IPv4Address}}{{end}}", "plugged"]).unwrap(), "10.89.0.2/24");
    eventually("it is reached by name", || h1.run(&["run", "--rm", "--network", "plugged", IMAGE, "ping", "-c", "1", "-W", "5", "web"]));
}

#[test]
fn a_refusal_or_a_killed_daemon_leaves_nothing_in_the_plugin() {
    let Some(cluster) = host() else { return };
    let h1 = cluster.rconctl("h1");
    h1.run(&["network", "create", "-d", "demo", "--ipam-driver", "demo", "plugged"]).unwrap();
    assert!(h1.fail(&["network", "create", "-d", "demo", "--ipam-driver", "demo", "plugged"]).unwrap().contains("already exists"));
    for method in ["Join", "ProgramExternalConnectivity"] {
        let refused = h1.fail(&["run", "--rm", "--network", &format!("name=plugged,driver-opt=refuse={method}"), IMAGE, "true"]).unwrap();
        assert!(refused.contains("the plugin `demo` failed: refused as asked"), "{refused}");
    }
    h1.run(&["run", "-d", "--name", "web", "--network", "plugged", IMAGE, "sleep", "1000"]).unwrap();
    let pid = h1.run(&["inspect", "--format", "{{.State.Pid}}", "web"]).unwrap();
    cluster.lab.kill("h1", None).unwrap();
    shell(&cluster, &format!("kill -9 {pid}"));
    cluster.lab.start("h1").unwrap();
    eventually("the network has no container", || h1.run(&["network", "rm", "plugged"]));
    assert_nothing_is_left(&cluster);
}
