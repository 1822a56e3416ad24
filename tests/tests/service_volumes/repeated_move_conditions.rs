//! A repeated `volume move` also compares the original with its copy when the cluster is behind NAT or has changed.

use anyhow::ensure;
use rcon_lab::Nat;
use rcon_tests::{Cluster, eventually, machine_can};

use super::{
    LARGE_BYTES,
    archives::shell,
    cluster,
    repeated_moves::{move_and_leave_a_large_original, write_byte_and_move},
    wait_for_db, wait_for_volumes,
};
use crate::nat::cluster_behind;

/// The original on h2 must stay while the copy on h3 differs, and go once it is equal. Then `db` must start with its data.
fn assert_original_goes_only_when_equal(cluster: &Cluster) {
    let said = write_byte_and_move(cluster, 'x', "h3");
    assert!(said.contains("stays on node h2 (its files or their metadata differ"), "{said}");
    assert_eq!(shell(cluster, "h2", "rconctl volume ls -q"), "data");
    write_byte_and_move(cluster, 'y', "h3");
    assert_eq!(shell(cluster, "h2", "rconctl volume ls -q"), "");
    shell(cluster, "h1", "rconctl service scale db=1");
    wait_for_db(cluster.rconctl("h1"), "h3", 2);
    shell(cluster, "h1", &format!("rconctl service exec db.1 sh -c 'yes | head -c {LARGE_BYTES} | cmp - /data/rows'"));
}

#[test]
fn a_repeated_move_compares_the_copies_between_two_nats() {
    let Some(cluster) = machine_can().then(|| cluster_behind(&[Nat::FullyRandom, Nat::FullyRandom])) else { return };
    move_and_leave_a_large_original(&cluster, "h3");
    assert_original_goes_only_when_equal(&cluster);
}

#[test]
fn a_repeated_move_compares_the_copies_after_a_rollback_and_a_drain_of_the_source() {
    let Some(cluster) = cluster(3) else { return };
    move_and_leave_a_large_original(&cluster, "h3");
    shell(&cluster, "h1", "rconctl service update --no-resolve-image --env-add A=1 db; rconctl service rollback db");
    shell(&cluster, "h1", "rconctl node update --availability drain --wait h2");
    assert_original_goes_only_when_equal(&cluster);
}

#[test]
fn a_repeated_move_compares_the_copies_after_the_loss_of_the_leader() {
    let Some(cluster) = cluster(4) else { return };
    shell(&cluster, "h1", "rconctl node promote h3 h4");
    move_and_leave_a_large_original(&cluster, "h3");
    let leader = eventually("all three managers are reachable", || {
        let nodes = cluster.rconctl("h1").nodes()?;
        ensure!(nodes.iter().filter(|node| node.manager == "Reachable").count() == 2, "{nodes:?}");
        cluster.rconctl("h1").leader()
    });
    cluster.lab.off(&leader).unwrap();
    eventually("another manager leads", || {
        ensure!(cluster.rconctl(if leader == "h4" { "h3" } else { "h4" }).leader()? != leader);
        Ok(())
    });
    cluster.lab.on(&leader).unwrap();
    wait_for_volumes(cluster.rconctl("h1"), &["data h2 obsolete", "data h3 db.1"]);
    for node in ["h2", "h3"] {
        eventually("the node answers", || cluster.rconctl("h1").line(&format!("volume inspect --node {node} data")));
    }
    assert_original_goes_only_when_equal(&cluster);
}
