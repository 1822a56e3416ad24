//! Containers and names on an overlay while managers or other hosts are off.

use anyhow::ensure;
use rcon_tests::{Cluster, IMAGE, Rconctl, eventually, machine_can};

/// A manager and a worker with the encrypted overlay `wide`.
fn cluster() -> Option<Cluster> {
    let cluster = machine_can().then(|| Cluster::one_manager(2))?;
    ["h1", "h2"].into_iter().for_each(|host| cluster.import_image(host));
    let create = ["network", "create", "-d", "overlay", "--attachable", "--opt", "encrypted", "--subnet", "10.50.0.0/24", "wide"];
    cluster.rconctl("h1").run(&create).unwrap();
    Some(cluster)
}

fn run(host: Rconctl<'_>, flags: &[&str]) {
    host.run(&[&["run", "-d", "--network", "wide"], flags, &[IMAGE, "sleep", "1000"]].concat()).unwrap();
}

fn assert_resolves(host: Rconctl<'_>, container: &str, name: &str, expected: &[&str]) {
    eventually(&format!("{name} is {expected:?}"), || {
        let answer = host.run(&["exec", container, "nslookup", "-type=a", &format!("{name}.")])?;
        let mut found: Vec<&str> = answer.lines().filter_map(|line| line.strip_prefix("Address: ")).collect();
        found.sort_unstable();
        ensure!(found == expected, "{answer}");
        Ok(())
    });
}

/// Waits until the worker's ledger on disk names a container, and returns its path.
fn ledger_with(cluster: &Cluster, name: &str) -> std::path::PathBuf {
    let path = cluster.lab.status().unwrap().hosts[1].data_dir.join("agent/ledger");
    eventually("the ledger has the lease", || {
        ensure!(String::from_utf8_lossy(&std::fs::read(&path)?).contains(name));
        Ok(())
    });
    path
}

#[test]
fn a_name_on_several_hosts_drops_the_one_that_is_down() {
    let Some(cluster) = cluster() else { return };
    let (h1, h2) = (cluster.rconctl("h1"), cluster.rconctl("h2"));
    let long = "a".repeat(100);
    run(h1, &["--name", "exporter", "--ip", "10.50.0.11"]);
    run(h2, &["--name", "exporter", "--ip", "10.50.0.12"]);
    run(h2, &["--name", &long, "--ip", "10.50.0.13", "--network-alias", "single"]);
    assert_resolves(h1, "exporter", "exporter", &["10.50.0.11", "10.50.0.12"]);
    cluster.lab.kill("h2", None).unwrap();
    assert_resolves(h1, "exporter", "exporter", &["10.50.0.11"]);
    // Only the daemon is gone, and nobody else has this name.
    h1.run(&["exec", "exporter", "ping", "-c", "1", "-W", "10", "single"]).unwrap();
    cluster.lab.start("h2").unwrap();
    assert_resolves(h1, "exporter", "exporter", &["10.50.0.11", "10.50.0.12"]);
}

#[test]
fn a_host_boots_its_containers_without_a_manager_and_they_keep_their_addresses() {
    let Some(cluster) = cluster() else { return };
    let (h1, h2) = (cluster.rconctl("h1"), cluster.rconctl("h2"));
    run(h2, &["--name", "website", "--restart", "always"]);
    run(h2, &["--name", "database", "--restart", "always"]);
    ledger_with(&cluster, "database");
    cluster.lab.off("h1").unwrap();
    cluster.lab.off("h2").unwrap();
    cluster.lab.on("h2").unwrap();
    eventually("they reach each other", || h2.run(&["exec", "website", "ping", "-c", "1", "-W", "2", "database"]));
    assert_resolves(h2, "website", "database", &["10.50.0.3"]);
    cluster.lab.on("h1").unwrap();
    eventually("another host reaches them", || {
        h1.run(&["run", "--rm", "--network", "wide", IMAGE, "ping", "-c", "1", "-W", "2", "10.50.0.3"])
    });
}

#[test]
fn a_lease_from_an_outdated_ledger_is_requested_again() {
    let Some(cluster) = cluster() else { return };
    let (h1, h2) = (cluster.rconctl("h1"), cluster.rconctl("h2"));
    run(h2, &["--name", "website"]);
    let path = ledger_with(&cluster, "website");
    let outdated = std::fs::read(&path).unwrap();
    h2.run(&["stop", "-t", "0", "website"]).unwrap();
    eventually("the address is given to another container", || {
        h1.run(&["run", "-d", "--network", "wide", "--ip", "10.50.0.2", IMAGE, "sleep", "1000"])
    });
    cluster.lab.kill("h1", None).unwrap();
    cluster.lab.off("h2").unwrap();
    std::fs::write(&path, outdated).unwrap();
    std::fs::write(path.with_extension("journal"), "").unwrap();
    cluster.lab.on("h2").unwrap();
    h2.run(&["start", "website"]).unwrap();
    cluster.lab.start("h1").unwrap();
    eventually("it has another address", || h1.run(&["run", "--rm", "--network", "wide", IMAGE, "ping", "-c", "1", "-W", "2", "website"]));
    assert_ne!(h2.run(&["inspect", "-f", "{{.NetworkSettings.Networks.wide.IPAddress}}", "website"]).unwrap(), "10.50.0.2");
}
