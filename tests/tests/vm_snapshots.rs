//! Hosts whose disk is restored from an older snapshot, or cloned.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::ensure;
use rcon_tests::{Cluster, IMAGE, eventually, machine_can};

fn data_dir(cluster: &Cluster, host: &str) -> PathBuf {
    cluster.lab.status().unwrap().hosts.into_iter().find(|known| known.name == host).unwrap().data_dir
}

fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-a").arg(from).arg(to).status().unwrap().success());
}

/// Copies a host's data directory, and leaves the host off.
fn power_off_and_copy(cluster: &Cluster, host: &str) -> PathBuf {
    let snapshot = cluster.lab.directory().join(format!("{host}.snapshot"));
    cluster.lab.off(host).unwrap();
    copy(&data_dir(cluster, host), &snapshot);
    snapshot
}

/// A lab host gets a new MAC address at each boot, unlike a real machine, so the others must forget the old one.
fn power_on(cluster: &Cluster, host: &str) {
    cluster.lab.on(host).unwrap();
    for running in cluster.lab.status().unwrap().hosts.iter().filter(|known| known.pid.is_some()) {
        cluster.lab.run(&running.name, &["ip", "neighbour", "flush", "dev", "eth0"]).unwrap().success().unwrap();
    }
}

fn take_snapshot(cluster: &Cluster, host: &str) -> PathBuf {
    let snapshot = power_off_and_copy(cluster, host);
    power_on(cluster, host);
    snapshot
}

fn boot_from(cluster: &Cluster, host: &str, snapshot: &Path) {
    cluster.lab.off(host).unwrap();
    let data = data_dir(cluster, host);
    std::fs::remove_dir_all(&data).unwrap();
    copy(snapshot, &data);
    power_on(cluster, host);
}

fn create_network(cluster: &Cluster, host: &str, name: &str) {
    let rconctl = cluster.rconctl(host);
    eventually(&format!("`{name}` is created"), || {
        let created = rconctl.run(&["network", "create", "--driver", "overlay", "--attachable", "--opt", "encrypted", name]);
        created.or_else(|_| rconctl.run(&["network", "inspect", name]))
    });
}

/// Waits until a host's state is `error`, and returns the reason.
fn error_of(cluster: &Cluster, host: &str) -> String {
    eventually(&format!("{host} reports an error"), || {
        let said = cluster.rconctl(host).run(&["info", "--format", "{{.Swarm.LocalNodeState}} {{.Swarm.Error}}"])?;
        ensure!(said.starts_with("error "), "{said}");
        Ok(said)
    })
}

/// Waits until h1 lists exactly these nodes, all ready.
fn wait_until_ready(cluster: &Cluster, names: &[&str]) {
    eventually(&format!("{names:?} are ready"), || {
        let nodes = cluster.rconctl("h1").nodes()?;
        ensure!(nodes.iter().map(|node| &node.name).eq(names) && nodes.iter().all(|node| node.status == "Ready"), "{nodes:?}");
        Ok(())
    });
}

/// Checks that containers of h1 and h2 reach each other on a new network.
fn assert_overlay_works(cluster: &Cluster, network: &str) {
    create_network(cluster, "h1", network);
    let name = format!("{network}-web");
    cluster.rconctl("h2").run(&["run", "-d", "--name", &name, "--network", network, IMAGE, "httpd", "-f", "-h", "/www"]).unwrap();
    let url = format!("http://{name}");
    eventually("h1 reads the page", || {
        cluster.rconctl("h1").run(&["run", "--rm", "--network", network, IMAGE, "timeout", "5", "wget", "-qO-", &url])
    });
}

#[test]
fn a_restored_manager_rejoins_under_a_new_raft_id_and_votes_again() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::up(3);
    let h1 = cluster.rconctl("h1");
    let raft_id = || h1.run(&["node", "inspect", "--format", "{{.ManagerStatus.RaftID}}", "h3"]);
    let before = raft_id().unwrap();
    let snapshot = take_snapshot(&cluster, "h3");
    eventually("h1 leads", || h1.run(&["node", "transfer-leader", "h1"]));
    for name in ["first", "second", "third"] {
        create_network(&cluster, "h3", name);
    }
    boot_from(&cluster, "h3", &snapshot);
    eventually("it has a new Raft id and the networks", || {
        ensure!(raft_id()? != before);
        cluster.rconctl("h3").run(&["network", "inspect", "third"])
    });
    cluster.wait_until_whole(3);
    cluster.lab.off("h2").unwrap();
    create_network(&cluster, "h1", "with-its-vote");
}

#[test]
fn workers_follow_the_only_manager_back_to_its_snapshot_and_a_later_one_is_told_to_join_again() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(3);
    cluster.init();
    cluster.join("h2", "worker");
    ["h1", "h2"].into_iter().for_each(|host| cluster.import_image(host));
    let snapshot = take_snapshot(&cluster, "h1");
    cluster.join("h3", "worker");
    // The second time the worker is a whole epoch ahead.
    for round in ["first", "second"] {
        (0..5).for_each(|number| create_network(&cluster, "h1", &format!("{round}{number}")));
        assert_overlay_works(&cluster, &format!("{round}-lost"));
        boot_from(&cluster, "h1", &snapshot);
        eventually("a new epoch begins", || {
            ensure!(cluster.rconctl("h1").run(&["info", "--format", "{{.Swarm.Cluster.Epoch}}"])?.parse::<u64>()? > 1);
            Ok(())
        });
        wait_until_ready(&cluster, &["h1", "h2"]);
    }
    assert_overlay_works(&cluster, "after");
    assert!(error_of(&cluster, "h3").contains("no record of this node"));
    cluster.rconctl("h3").run(&["swarm", "leave", "--force"]).unwrap();
    cluster.join("h3", "worker");
    wait_until_ready(&cluster, &["h1", "h2", "h3"]);
}

#[test]
fn a_restored_manager_does_not_take_workers_from_managers_that_it_does_not_know_until_it_is_told_to() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(3);
    let h1 = cluster.rconctl("h1");
    let snapshot = take_snapshot(&cluster, "h1");
    (0..8).for_each(|number| create_network(&cluster, "h1", &format!("lost{number}")));
    h1.run(&["node", "promote", "h3"]).unwrap();
    eventually("the worker knows both managers", || {
        let managers = cluster.rconctl("h2").run(&["info", "--format", "{{.Swarm.RemoteManagers}}"])?;
        ensure!(managers.contains("10.99.0.13"), "{managers}");
        Ok(())
    });
    cluster.lab.off("h3").unwrap();
    boot_from(&cluster, "h1", &snapshot);
    assert!(error_of(&cluster, "h2").contains("rconctl swarm recover"));
    eventually("the list shows it down, and why", || {
        let listed = h1.finish(&["node", "ls", "--format", "{{.Hostname}} {{.Status}}"])?;
        ensure!(listed.stdout.contains("h2 Down") && listed.stderr.contains("rconctl swarm recover"), "{}{}", listed.stdout, listed.stderr);
        Ok(())
    });
    h1.run(&["swarm", "recover", "--force"]).unwrap();
    power_on(&cluster, "h3");
    wait_until_ready(&cluster, &["h1", "h2", "h3"]);
}

#[test]
fn a_clone_of_a_manager_or_a_worker_stays_outside_and_leaves_without_its_original() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(3);
    cluster.init();
    cluster.join("h2", "worker");
    ["h1", "h2"].into_iter().for_each(|host| cluster.import_image(host));
    for original in ["h1", "h2"] {
        let snapshot = take_snapshot(&cluster, original);
        boot_from(&cluster, "h3", &snapshot);
        assert!(error_of(&cluster, "h3").contains("is a copy"));
        assert_overlay_works(&cluster, &format!("beside-{original}"));
        cluster.rconctl("h3").run(&["swarm", "leave"]).unwrap();
        wait_until_ready(&cluster, &["h1", "h2"]);
    }
    cluster.join("h3", "worker");
    wait_until_ready(&cluster, &["h1", "h2", "h3"]);
}

#[test]
fn of_two_hosts_with_one_identity_the_later_one_withdraws_for_good() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(3);
    cluster.init();
    cluster.join("h2", "worker");
    // With the original off, the copy is the same node at a new address.
    let snapshot = power_off_and_copy(&cluster, "h2");
    boot_from(&cluster, "h3", &snapshot);
    wait_until_ready(&cluster, &["h1", "h3"]);
    power_on(&cluster, "h2");
    eventually("h2 has withdrawn", || {
        ensure!(error_of(&cluster, "h2").contains("another host runs as the same node"));
        Ok(())
    });
    wait_until_ready(&cluster, &["h1", "h3"]);
    cluster.lab.off("h3").unwrap();
    cluster.lab.kill("h2", None).unwrap();
    cluster.lab.start("h2").unwrap();
    assert!(error_of(&cluster, "h2").contains("another host runs as the same node"));
}
