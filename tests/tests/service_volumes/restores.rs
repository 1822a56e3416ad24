//! A cluster that is restored from a backup which is older than a change of a slot's copy.

use rcon_tests::{Cluster, Standby};

use super::{advised, cluster, create_on_h2, lab_file, wait_for_db, wait_for_volumes};

/// Runs `db` on h2, lets `change` bring it to h3, and restores the cluster to the time before that.
fn restore_from_before(cluster: &Cluster, change: impl FnOnce()) {
    let (h1, backup) = (cluster.rconctl("h1"), lab_file(cluster, "cluster.backup"));
    create_on_h2(cluster, "");
    h1.line(&format!("swarm backup --unencrypted --output {backup}")).unwrap();
    change();
    wait_for_db(h1, "h3", 2);
    h1.line("swarm leave --force").unwrap();
    h1.line(&format!("swarm restore --advertise-addr 10.99.0.11 {backup}")).unwrap();
}

#[test]
fn after_a_restore_from_before_a_move_the_slot_names_the_adopt_that_finds_its_volume() {
    let Some(cluster) = cluster(3) else { return };
    let h1 = cluster.rconctl("h1");
    restore_from_before(&cluster, || drop(h1.line("volume move data h3").unwrap()));

    h1.wait_for_task_error("db", "after its backup volume `data` was used on node h3");
    assert!(h1.running_tasks("db").unwrap().is_empty());
    h1.line(&advised(h1, "volume adopt --from h2 data h3")).unwrap();
    wait_for_db(h1, "h3", 3);
    wait_for_volumes(h1, &["data h2 obsolete", "data h3 db.1"]);
}

#[test]
fn after_a_restore_from_before_an_adopt_the_slot_does_not_go_back_to_the_replaced_copy() {
    let Some(cluster) = cluster(3) else { return };
    let (h1, archive) = (cluster.rconctl("h1"), lab_file(&cluster, "data.tar.zst"));
    restore_from_before(&cluster, || {
        h1.line(&format!("volume export --node h2 -o {archive} data")).unwrap();
        h1.line(&format!("volume import --node h3 data {archive}")).unwrap();
        h1.line("volume adopt data h3").unwrap();
    });

    h1.wait_for_task_error("db", "after its backup volume `data` was used on node h3");
    assert!(h1.running_tasks("db").unwrap().is_empty());
    assert_eq!(advised(h1, "volume adopt"), "volume adopt data h2");
    h1.line(&advised(h1, "volume adopt --from h2 data h3")).unwrap();
    wait_for_db(h1, "h3", 3);
    wait_for_volumes(h1, &["data h2 obsolete", "data h3 db.1"]);
    let replaced = h1.line("volume inspect --node h2 --format {{.Mountpoint}} data").unwrap();
    assert_eq!(std::fs::read_to_string(format!("{replaced}/starts")).unwrap(), "started\n");
}

#[test]
fn after_a_restore_from_before_a_promotion_the_slot_runs_on_the_later_primary() {
    let Some(cluster) = Standby::is_supported().then(|| cluster(3)).flatten() else { return };
    let (h1, backup) = (cluster.rconctl("h1"), lab_file(&cluster, "cluster.backup"));
    create_on_h2(&cluster, "");
    h1.line("volume replicate --size 256M --interval 1s --standby h3 data").unwrap();
    wait_for_db(h1, "h2", 2);
    h1.line(&format!("swarm backup --unencrypted --output {backup}")).unwrap();
    h1.line("volume promote data").unwrap();
    wait_for_db(h1, "h3", 3);
    h1.line("swarm leave --force").unwrap();
    h1.line(&format!("swarm restore --advertise-addr 10.99.0.11 {backup}")).unwrap();

    wait_for_db(h1, "h3", 4);
    assert_eq!(h1.wait_until_replicated("data").node, "h2");
}
