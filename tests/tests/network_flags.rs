//! Endpoint options, and the MTUs and subnets that networks get by default.

use anyhow::ensure;
use rcon_lab::{Daemon, HostOptions};
use rcon_tests::{Cluster, IMAGE, eventually, machine_can};

fn host(options: HostOptions) -> Option<Cluster> {
    let cluster = machine_can().then(|| Cluster::hosts_with(vec![options]))?;
    cluster.import_image("h1");
    Some(cluster)
}

fn shell(cluster: &Cluster, script: &str) -> String {
    cluster.lab.run("h1", &["sh", "-ec", script]).unwrap().success().unwrap().trim_end().to_owned()
}

fn mtu_on(cluster: &Cluster, network: &str) -> String {
    cluster.rconctl("h1").run(&["run", "--rm", "--network", network, IMAGE, "cat", "/sys/class/net/eth0/mtu"]).unwrap()
}

#[test]
fn a_bridge_takes_the_mtu_of_the_default_route_while_it_is_empty() {
    let Some(cluster) = host(HostOptions { mtu: Some(1460), ..HostOptions::default() }) else { return };
    shell(&cluster, "rconctl network create -o mtu=1500 fixed");
    assert_eq!([mtu_on(&cluster, "bridge"), mtu_on(&cluster, "fixed")], ["1460", "1500"]);
    shell(&cluster, "ip link set eth0 mtu 1400");
    assert_eq!(mtu_on(&cluster, "bridge"), "1400");
    shell(&cluster, &format!("rconctl run -d {IMAGE} sleep 1000; ip link set eth0 mtu 1460"));
    assert_eq!(mtu_on(&cluster, "bridge"), "1400");
}

#[test]
fn the_setting_decides_the_mtu_of_bridges() {
    let daemon = Daemon::Rcond { arguments: vec!["--bridge-mtu".into(), "9000".into()] };
    let Some(cluster) = host(HostOptions { daemon, ..HostOptions::default() }) else { return };
    assert_eq!(mtu_on(&cluster, "bridge"), "9000");
}

#[test]
fn an_overlay_avoids_the_subnets_that_a_node_has_routes_to() {
    let Some(cluster) = host(HostOptions::default()) else { return };
    shell(&cluster, "ip address add 10.0.0.11/24 dev eth0; ip route add 10.0.1.0/24 via 10.0.0.1; ip route add 10.0.0.0/8 via 10.0.0.1");
    cluster.init();
    let h1 = cluster.rconctl("h1");
    h1.run(&["network", "create", "-d", "overlay", "chosen"]).unwrap();
    assert_eq!(h1.object(&["network", "inspect", "chosen"]).unwrap()["IPAM"]["Config"][0]["Subnet"], "10.0.2.0/24");
    let warned = h1.finish(&["network", "create", "-d", "overlay", "--subnet", "10.0.0.0/24", "asked"]).unwrap().stderr;
    assert!(warned.contains("10.0.0.0/24 on h1"), "{warned}");
}

#[test]
fn an_endpoint_has_link_local_addresses_and_a_gateway_priority() {
    let Some(cluster) = host(HostOptions::default()) else { return };
    let h1 = cluster.rconctl("h1");
    shell(&cluster, "rconctl network create --subnet 10.50.0.0/24 one; rconctl network create --ipv6 --subnet 10.51.0.0/24 two");
    h1.run(&["run", "-d", "--name", "web", "--network", "one", "--link-local-ip", "169.254.7.7", IMAGE, "sleep", "1000"]).unwrap();
    h1.run(&["run", "--rm", "--network", "one", "--link-local-ip", "169.254.7.8", IMAGE, "ping", "-c", "1", "-W", "5", "169.254.7.7"])
        .unwrap();
    h1.run(&["network", "connect", "--gw-priority", "1", "--link-local-ip", "fe80::7", "two", "web"]).unwrap();
    let check = || {
        let shown = h1.run(&["exec", "web", "sh", "-c", "ip address; ip route"])?;
        ensure!(["169.254.7.7/16", "fe80::7/64", "default via 10.51.0.1"].iter().all(|part| shown.contains(part)), "{shown}");
        ensure!(!shown.contains("default via 10.50.0.1"), "{shown}");
        Ok(())
    };
    eventually("the second network has the default route", check);
    let two = &h1.object(&["inspect", "web"]).unwrap()["NetworkSettings"]["Networks"]["two"];
    assert_eq!((&two["GwPriority"], &two["IPAMConfig"]["LinkLocalIPs"][0]), (&1.into(), &"fe80::7".into()));
    h1.run(&["restart", "-t", "0", "web"]).unwrap();
    check().unwrap();
}

#[test]
fn flags_that_cannot_work_are_refused_with_the_reason() {
    let Some(cluster) = host(HostOptions::default()) else { return };
    cluster.init();
    let h1 = cluster.rconctl("h1");
    shell(
        &cluster,
        &format!(
            "rconctl network create --ipv4 near; rconctl network create -d overlay --attachable wide; rconctl create --name web {IMAGE} true"
        ),
    );
    for (line, reason) in [
        ("create --ipv4=false n", "--ipv4=false is not supported"),
        ("create --ingress -d overlay n", "--ingress is not supported"),
        ("create --config-only n", "--config-only is not supported"),
        ("create --config-from near n", "--config-from is not supported"),
        ("create --ipam-opt a=b n", "--ipam-opt is for IPAM plugins"),
        ("create --ipam-driver null n", "leaves all addresses to a network plugin"),
        ("create -d overlay --ipam-driver dhcp n", "an overlay cannot have an IPAM driver"),
        ("connect --driver-opt a=b near web", "--driver-opt is for network plugins"),
        ("connect --link-local-ip 10.0.0.1 near web", "169.254.0.0/16"),
        ("connect --link-local-ip fe80::7 near web", "has no IPv6"),
        ("connect --link-local-ip 169.254.7.7 wide web", "an overlay drops packets"),
    ] {
        let refusal = h1.fail(&[&["network"], &line.split(' ').collect::<Vec<_>>()[..]].concat()).unwrap();
        assert!(refusal.contains(reason), "{line}: {refusal}");
    }
}

#[test]
fn a_verbose_inspect_lists_the_services_of_an_overlay() {
    let Some(cluster) = host(HostOptions::default()) else { return };
    cluster.init();
    shell(&cluster, "rconctl network create -d overlay --subnet 10.50.0.0/24 wide");
    shell(&cluster, &format!("rconctl service create --no-resolve-image --update-monitor 1s --name web --network wide {IMAGE} sleep 1000"));
    let web = &cluster.rconctl("h1").object(&["network", "inspect", "--verbose", "wide"]).unwrap()["Services"]["web"];
    assert_eq!((&web["VIP"], &web["Tasks"][0]["Info"]["Host IP"]), (&"10.50.0.2".into(), &"10.99.0.11".into()));
}
