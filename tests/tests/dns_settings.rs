//! Where a container's lookups go, and what its `/etc/hosts` and `/etc/resolv.conf` say.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
};

use anyhow::ensure;
use rcon_tests::{Cluster, IMAGE, Rconctl, eventually, machine_can};

/// A manager whose `/etc/resolv.conf` has these bytes.
fn host(resolv_conf: &[u8]) -> Option<Cluster> {
    let cluster = machine_can().then(|| Cluster::one_manager(1))?;
    cluster.import_image("h1");
    let file = cluster.lab.directory().join("resolv.conf");
    std::fs::write(&file, resolv_conf).unwrap();
    cluster.lab.run("h1", &["mount", "--bind", file.to_str().unwrap(), "/etc/resolv.conf"]).unwrap().success().unwrap();
    Some(cluster)
}

fn run(h1: Rconctl<'_>, flags: &str) -> String {
    h1.run(&[&["run", "-d"], &flags.split(' ').collect::<Vec<_>>()[..], &[IMAGE, "sleep", "1000"]].concat()).unwrap()
}

fn once(h1: Rconctl<'_>, flags: &str, script: &str) -> String {
    h1.run(&[&["run", "--rm"], &flags.split(' ').collect::<Vec<_>>()[..], &[IMAGE, "sh", "-c", script]].concat()).unwrap()
}

/// Waits until a name has this address for a container.
fn assert_resolves(h1: Rconctl<'_>, container: &str, name: &str, address: &str) {
    eventually(&format!("{name} is {address}"), || {
        let answer = h1.run(&["exec", container, "nslookup", "-type=a", &format!("{name}.")])?;
        ensure!(answer.ends_with(&format!("Address: {address}")), "{answer}");
        Ok(())
    });
}

#[test]
fn containers_inherit_the_dns_settings_of_their_network_unless_they_have_their_own() {
    let Some(cluster) = host(b"nameserver 198.51.100.1\nsearch host.test\n") else { return };
    let h1 = cluster.rconctl("h1");
    for (driver, prefix) in [("bridge", "10.50.0"), ("overlay", "10.51.0")] {
        let (network, subnet, server) = (format!("{driver}-net"), format!("{prefix}.0/24"), format!("{prefix}.53"));
        let settings = ["--dns", &server, "--dns-search", "net.test", "--dns-option", "timeout:9"];
        h1.run(
            &[&["network", "create", "-d", driver, "--attachable", "--internal", "--subnet", &subnet], &settings[..], &[&network]].concat(),
        )
        .unwrap();
        assert_eq!(h1.object(&["network", "inspect", &network]).unwrap()["DNS"]["Nameservers"][0], server);
        // Only the containers of this internal network reach the server.
        let namespace = cluster.network_of("h1", &run(h1, &format!("--network {network} --ip {server}")));
        let stop = Arc::new(AtomicBool::new(false));
        let (address, stopped) = (format!("{server}:53").parse().unwrap(), Arc::clone(&stop));
        thread::spawn(move || crate::names::serve(&namespace, address, &stopped));
        let client = run(h1, &format!("--network {network}"));
        assert_resolves(h1, &client, "svc.net.test", "192.0.2.77");
        stop.store(true, Ordering::Relaxed);
        let inherited = h1.run(&["exec", &client, "cat", "/etc/resolv.conf"]).unwrap();
        assert_eq!(inherited, "nameserver 127.0.0.11\nsearch net.test\noptions timeout:9 ndots:0");
        let own = once(h1, &format!("--network {network} --dns-search own.test"), "cat /etc/resolv.conf");
        assert_eq!(own, "nameserver 127.0.0.11\nsearch own.test\noptions timeout:9 ndots:0");
    }
}

#[test]
fn generated_files_equal_dockers_whatever_the_encoding_of_the_hosts() {
    let Some(cluster) = host(b"\xef\xbb\xbfnameserver 127.0.0.53\r\n# g\xe9n\xe9r\xe9\r\nnameserver 198.51.100.1\r\n") else { return };
    let h1 = cluster.rconctl("h1");
    let files = once(h1, "--hostname a --domainname b.test", "cat /etc/hostname; tail -n 1 /etc/hosts; hostname -f; cat /etc/resolv.conf");
    assert_eq!(files, "a\n172.17.0.2\ta.b.test a\na.b.test\nnameserver 198.51.100.1");
    let in_host = once(h1, "--network host --dns-search x.test", "cat /etc/resolv.conf");
    assert_eq!(in_host, "nameserver 127.0.0.53\nnameserver 198.51.100.1\nsearch x.test");
}

#[test]
fn a_containers_own_edits_survive_a_change_of_its_networks() {
    let Some(cluster) = host(b"nameserver 198.51.100.1\n") else { return };
    let h1 = cluster.rconctl("h1");
    for (network, subnet) in [("one", "10.50.0.0/24"), ("two", "10.51.0.0/24")] {
        h1.run(&["network", "create", "--subnet", subnet, network]).unwrap();
    }
    run(h1, "--name web --network one");
    h1.run(&["exec", "web", "sh", "-c", "echo 192.0.2.9 added >> /etc/hosts; echo nameserver 192.0.2.53 > /etc/resolv.conf"]).unwrap();
    h1.run(&["network", "connect", "two", "web"]).unwrap();
    h1.run(&["network", "disconnect", "one", "web"]).unwrap();
    let files = h1.run(&["exec", "web", "sh", "-c", "tail -n +7 /etc/hosts; cat /etc/resolv.conf"]).unwrap();
    assert_eq!(files, "192.0.2.9 added\n10.51.0.2\tweb\nnameserver 192.0.2.53");
}

#[test]
fn a_link_follows_the_name_on_a_named_network_and_the_address_on_the_default_one() {
    let Some(cluster) = host(b"nameserver 198.51.100.1\n") else { return };
    let h1 = cluster.rconctl("h1");
    h1.run(&["network", "create", "-d", "overlay", "--attachable", "--subnet", "10.50.0.0/24", "wide"]).unwrap();
    run(h1, "--name early --network wide --link pg:database");
    run(h1, "--name late");
    h1.run(&["network", "connect", "--link", "pg:store", "wide", "late"]).unwrap();
    for address in ["10.50.0.21", "10.50.0.22"] {
        run(h1, &format!("--name pg --network wide --ip {address}"));
        assert_resolves(h1, "early", "database", address);
        assert_resolves(h1, "late", "store", address);
        h1.run(&["rm", "-f", "pg"]).unwrap();
    }

    run(h1, "--name db --hostname dbhost");
    run(h1, "--name app --link db:store");
    let line = || h1.run(&["exec", "app", "grep", "store", "/etc/hosts"]).unwrap();
    assert_eq!(line(), "172.17.0.3\tstore dbhost db");
    h1.run(&["stop", "-t", "0", "db"]).unwrap();
    run(h1, "--ip 172.17.0.3");
    h1.run(&["start", "db"]).unwrap();
    assert_eq!(line(), "172.17.0.5\tstore dbhost db");
}
