//! A host that comes back: its address, its files or its cluster are not as they were, and it finds its place or a way out.

use std::{
    fs,
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::ensure;
use rcon_lab::Direction;
use rcon_proto::{Message, v1};
use rcon_tests::{Cluster, IMAGE, Rconctl, eventually, eventually_within, machine_can};

/// A second is what is aimed at, and the bench `heal` measures; the rest is for a busy machine that runs debug builds.
const AT_ONCE: Duration = Duration::from_secs(4);
/// Where h2 is in the lab.
const H2: &str = "10.99.0.12/24";

fn agent_directory(cluster: &Cluster, host: &str) -> PathBuf {
    let hosts = cluster.lab.status().unwrap().hosts;
    hosts.into_iter().find(|known| known.name == host).unwrap().data_dir.join("agent")
}

fn address(cluster: &Cluster, verb: &str) {
    cluster.lab.run("h2", &["ip", "address", verb, H2, "dev", "eth0"]).unwrap().success().unwrap();
}

fn ready(manager: Rconctl<'_>, count: usize) {
    eventually(&format!("{count} nodes are ready"), || {
        let nodes = manager.nodes()?;
        ensure!(nodes.iter().filter(|node| node.status == "Ready").count() == count && nodes.len() == count, "{nodes:?}");
        Ok(())
    });
}

#[test]
fn a_host_whose_address_comes_late_serves_its_containers_meanwhile_and_its_cluster_from_then_on() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    cluster.import_image("h2");
    let (h1, h2) = (cluster.rconctl("h1"), cluster.rconctl("h2"));
    h2.run(&["run", "-d", "--name", "one", "--network", "none", "--restart", "always", IMAGE, "sleep", "1000"]).unwrap();
    cluster.lab.kill("h2", None).unwrap();
    address(&cluster, "del");

    cluster.lab.start("h2").unwrap();
    let warned = eventually("the host serves its own", || h2.run(&["info"]));
    assert!(warned.contains("no interface of this host has the address 10.99.0.12"), "{warned}");
    h2.run(&["exec", "one", "true"]).unwrap();
    h2.run(&["run", "--rm", "--network", "none", IMAGE, "true"]).unwrap();

    address(&cluster, "add");
    ready(h1, 2);
    eventually("nothing is wrong any more", || {
        let info = h2.run(&["info"])?;
        ensure!(!info.contains("no interface"), "{info}");
        Ok(())
    });
}

#[test]
fn a_host_whose_settings_are_damaged_says_so_and_can_leave_and_join_again() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    let h2 = cluster.rconctl("h2");
    cluster.lab.kill("h2", None).unwrap();
    fs::write(agent_directory(&cluster, "h2").join("node.json"), "{").unwrap();

    cluster.lab.start("h2").unwrap();
    let warned = eventually("the host serves its own", || h2.run(&["info"]));
    assert!(warned.contains("are malformed"), "{warned}");
    let refused = h2.fail(&["swarm", "join", "--token", "none", "10.99.0.11:2377"]).unwrap();
    assert!(refused.contains("already part of a cluster"), "{refused}");
    let refused = h2.fail(&["swarm", "leave"]).unwrap();
    assert!(refused.contains("are malformed") && refused.contains("leave --force"), "{refused}");
    h2.run(&["swarm", "leave", "--force"]).unwrap();
    cluster.join("h2", "worker");
    assert!(!h2.run(&["info"]).unwrap().contains("are malformed"));
}

#[test]
fn what_another_cluster_told_a_host_keeps_it_out_of_no_new_one() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(1);
    cluster.lab.kill("h1", None).unwrap();
    // As after a power-off that came before the removal was on disk.
    let node = v1::Node { id: vec![9; 16].into(), ..v1::Node::default() };
    let old = v1::Assignments { epoch: 1, revision: 1_000_000, node: Some(node), ..v1::Assignments::default() };
    fs::write(agent_directory(&cluster, "h1").join("ledger"), old.encode_to_vec()).unwrap();
    cluster.lab.start("h1").unwrap();
    eventually("the daemon is up", || cluster.rconctl("h1").run(&["info"]));
    cluster.init();
    let h1 = cluster.rconctl("h1");
    eventually("the node follows its new cluster", || {
        let info = h1.run(&["info", "--format", "{{json .}}"])?;
        ensure!(info.contains("\"Connected\":true"), "{info}");
        Ok(())
    });
}

/// What the kernel of h3 knows of a network's containers, by address.
fn neighbours(cluster: &Cluster) -> anyhow::Result<String> {
    let script = "nsenter --net=/run/rcond/netns/rcon-overlay ip -4 neigh show nud permanent";
    Ok(cluster.lab.run("h3", &["sh", "-c", script])?.success()?)
}

#[test]
fn a_node_that_was_cut_off_for_long_is_right_again_within_a_moment() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(3);
    ["h1", "h2", "h3"].into_iter().for_each(|host| cluster.import_image(host));
    let (h1, h2, h3) = (cluster.rconctl("h1"), cluster.rconctl("h2"), cluster.rconctl("h3"));
    h1.run(&["network", "create", "--driver", "overlay", "--attachable", "--subnet", "10.70.0.0/24", "--opt", "encrypted", "sealed"])
        .unwrap();
    let start = |on: Rconctl<'_>, name: &str, address: &str| {
        on.run(&["run", "-d", "--name", name, "--network", "sealed", "--ip", address, IMAGE, "sleep", "10000"]).unwrap();
    };
    start(h3, "witness", "10.70.0.30");
    start(h2, "early", "10.70.0.20");
    let is_right = |there: &str, gone: &str| {
        let known = neighbours(&cluster)?;
        ensure!(known.contains(there) && !known.contains(gone), "{known}");
        Ok(())
    };
    let knows = |there: &str, gone: &str| {
        is_right(there, gone)?;
        h3.run(&["exec", "witness", "ping", "-c", "1", "-W", "1", there.trim()])?;
        Ok(())
    };
    eventually("the witness reaches who is there", || knows("10.70.0.20 ", "10.70.0.21 "));

    cluster.lab.partition(&["h3"], Direction::Both).unwrap();
    h2.run(&["rm", "--force", "early"]).unwrap();
    start(h2, "late", "10.70.0.21");
    eventually("the cluster has given the node up", || {
        let nodes = h1.nodes()?;
        ensure!(nodes[2].status == "Down", "{nodes:?}");
        Ok(())
    });
    cluster.lab.heal().unwrap();
    let begin = Instant::now();
    eventually_within(AT_ONCE, "the node is right again", || is_right("10.70.0.21 ", "10.70.0.20 "));
    println!("right again after {} ms", begin.elapsed().as_millis());
    eventually("the witness reaches who has come meanwhile", || knows("10.70.0.21 ", "10.70.0.20 "));
}
