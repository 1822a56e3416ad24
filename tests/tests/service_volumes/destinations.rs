//! What `volume move` finds on other nodes.

use rcon_lab::HostOptions;
use rcon_proto::volumes::VOLUMES_LEVEL;
use rcon_tests::{Cluster, IMAGE, Programs, eventually, machine_can};

use super::{archives::shell, cluster, create, create_on_h2, wait_for_db, wait_for_volumes};

#[test]
fn a_move_stops_no_task_if_the_destination_has_a_writer_or_lacks_its_disk() {
    let Some(cluster) = cluster(2) else { return };
    let (manager, h1) = (cluster.rconctl("h1"), |script: &str| shell(&cluster, "h1", script));
    create_on_h2(&cluster, "");
    let refused = |command: &str, why: &str| {
        let before = manager.running_tasks("db").unwrap();
        let said = h1(&format!("! rconctl volume {command}"));
        assert!(said.contains(why), "{said}");
        assert_eq!(manager.running_tasks("db").unwrap(), before);
    };
    h1(&format!("rconctl run -d --name writer --network none -v data:/d {IMAGE} sleep 1000"));
    refused("move data h1", "in use by writer");
    h1("rconctl rm -f writer");

    // The slot runs on a disk of h1 and then returns to h2, which leaves a volume whose files are known to be on that disk.
    let point = manager.line("volume inspect -f {{.Mountpoint}} data").unwrap();
    h1(&format!("mkdir disk; mount --bind disk {point}; rconctl volume move data h1"));
    wait_for_db(manager, "h1", 2);
    h1("rconctl volume export -o data.tar data; rconctl volume import --node h2 data data.tar; rconctl volume adopt data h2");
    wait_for_db(manager, "h2", 3);
    h1(&format!("umount -l {point}"));
    refused("import data data.tar", "where nothing is mounted");
    refused("move data h1", "already has a volume");
    assert_eq!(h1(&format!("ls -A {point}")), "");
}

#[test]
fn a_move_keeps_the_files_that_the_destination_has_got_since_a_failed_attempt() {
    let Some(cluster) = cluster(2) else { return };
    let (manager, h1) = (cluster.rconctl("h1"), |script: &str| shell(&cluster, "h1", script));
    create_on_h2(&cluster, "--mount src=wal,dst=/wal");
    manager.line("service exec db.1 dd if=/dev/urandom of=/wal/segment bs=1024 count=1024").unwrap();
    h1("rconctl volume create data; rconctl volume create wal; echo mine >own");
    // `data` is copied and emptied again, while the copy of `wal` fails.
    h1("mount -t tmpfs -o size=64k tmpfs $(rconctl volume inspect --node h1 -f {{.Mountpoint}} wal)");
    let said = h1("! rconctl volume move data h1");
    assert!(said.contains("could not write volume `wal`"), "{said}");
    wait_for_db(manager, "h2", 2);

    for name in ["wal", "data"] {
        let said = h1(&format!("tar -c own | rconctl volume import {name}; ! rconctl volume move data h1"));
        assert!(said.contains(&format!("already has a volume `{name}`")), "{said}");
        assert_eq!(manager.line(&format!("run --rm --network none -v {name}:/d {IMAGE} cat /d/own")).unwrap(), "mine");
    }
}

#[test]
fn an_empty_volume_on_a_third_node_is_not_taken_for_the_source() {
    let Some(cluster) = machine_can().then(|| Cluster::one_manager(3)) else { return };
    let h1 = |script: &str| shell(&cluster, "h1", script);
    h1("echo kept >rows; tar -c rows | rconctl volume import data; rconctl volume create --node h3 data; rconctl volume move data h2");
    assert_eq!(h1("rconctl volume ls --cluster --format {{.Node}}; rconctl volume export --node h2 data | tar -xO"), "h2\nh3\nkept");
}

#[test]
fn a_move_that_has_left_a_pinned_slot_behind_is_finished_once() {
    let Some(programs) = machine_can().then(|| Programs::at_level(VOLUMES_LEVEL - 1)) else { return };
    let cluster = Cluster::one_manager_with(vec![programs.host(), HostOptions::default()]);
    ["h1", "h2"].into_iter().for_each(|host| cluster.import_image(host));
    let h1 = cluster.rconctl("h1");
    create_on_h2(&cluster, "");
    shell(&cluster, "h1", "rconctl node update --availability drain h2; rconctl volume export --node h2 data | rconctl volume import data");
    eventually("the task has stopped", || h1.line("volume rm --node h2 data"));

    h1.line("volume move --from h2 data h1").unwrap();
    wait_for_db(h1, "h1", 2);
    assert!(h1.line("volume move --from h2 data h1").unwrap_err().to_string().contains("node `h2` has no volume `data`"));
}

fn move_and_leave_the_original(cluster: &Cluster) {
    create_on_h2(cluster, "");
    move_to_h1_and_leave_the_original(cluster);
}

/// Moves the volume of `db` from h2 to h1 and stops the service. The original stays, because a mount point cannot be renamed.
fn move_to_h1_and_leave_the_original(cluster: &Cluster) {
    let directory = "$(dirname $(rconctl volume inspect -f {{.Mountpoint}} data))";
    shell(cluster, "h2", &format!("mount --bind {directory} {directory}"));
    let said = shell(cluster, "h1", "rconctl volume move data h1; rconctl service scale db=0");
    assert!(said.contains("stays on node h2"), "{said}");
    shell(cluster, "h2", &format!("umount {directory}"));
}

const DELETE_FILES: &str = "rm $(rconctl volume inspect --node h1 -f {{.Mountpoint}} data)/starts";

#[test]
fn a_repeated_move_removes_the_original_of_an_intact_copy() {
    let Some(cluster) = cluster(2) else { return };
    move_and_leave_the_original(&cluster);
    shell(&cluster, "h1", "rconctl volume move data h1");
    assert_eq!(shell(&cluster, "h2", "rconctl volume ls -q"), "");
}

#[test]
fn a_repeated_move_keeps_the_original_of_a_copy_that_was_just_emptied() {
    let Some(cluster) = cluster(2) else { return };
    let h1 = |script: &str| shell(&cluster, "h1", script);
    move_and_leave_the_original(&cluster);
    let said = h1(&format!("{DELETE_FILES}; ! rconctl volume move data h1"));
    assert!(said.contains("`rconctl volume adopt"), "{said}");
    h1("rconctl volume adopt --from h1 data h2; rconctl service scale db=1");
    wait_for_db(cluster.rconctl("h1"), "h2", 2);
}

#[test]
fn a_repeated_move_names_a_command_that_removes_the_original_of_an_emptied_copy() {
    let Some(cluster) = cluster(2) else { return };
    let remove = "rconctl volume rm --node h2 data";
    move_and_leave_the_original(&cluster);
    let said = shell(&cluster, "h1", &format!("{DELETE_FILES}; ! rconctl volume move data h1"));
    assert!(said.contains(&format!("`{remove}`")), "{said}");
    shell(&cluster, "h1", remove);
    assert_eq!(shell(&cluster, "h2", "rconctl volume ls -q"), "");
}

const IMPORT_BACKUP: &str = "echo old >starts; tar -c starts | rconctl volume import --node h1 data";

/// Repeats the move to h1, which must keep the original and say so.
#[track_caller]
fn assert_original_stays(cluster: &Cluster) {
    let said = shell(cluster, "h1", "rconctl volume move data h1");
    assert_eq!(shell(cluster, "h1", "rconctl volume export --node h2 data 2>/dev/null | tar -xO"), "started");
    assert!(said.contains("`rconctl volume rm --node h2 data` removes it"), "{said}");
}

/// The manager h1 and workers, at the last feature level that does not record moves.
fn cluster_without_copy_ids(hosts: usize) -> Option<(Programs, Cluster)> {
    let programs = machine_can().then(|| Programs::at_level(VOLUMES_LEVEL))?;
    let cluster = Cluster::one_manager_with([programs.host()].into_iter().chain((1..hosts).map(|_| HostOptions::default())).collect());
    (1..=hosts).for_each(|number| cluster.import_image(&format!("h{number}")));
    Some((programs, cluster))
}

#[test]
fn a_repeated_move_keeps_the_original_of_a_copy_that_a_backup_has_filled() {
    let Some(cluster) = cluster(2) else { return };
    move_and_leave_the_original(&cluster);
    shell(&cluster, "h1", &format!("{DELETE_FILES}; {IMPORT_BACKUP}"));
    assert_original_stays(&cluster);
}

#[test]
fn a_repeated_move_keeps_the_original_of_a_copy_that_was_replaced_before_it_stored_its_id() {
    let Some(cluster) = cluster(2) else { return };
    let h1 = |script: &str| shell(&cluster, "h1", script);
    create_on_h2(&cluster, "");
    h1("rconctl service scale db=0; rconctl volume create data");
    // A mount point cannot be replaced, so the copy gets no id, as if the manager had failed right after the commit.
    h1("cd $(rconctl volume inspect --node h1 -f {{.Mountpoint}} data)/..; printf imported >copy-id; mount --bind copy-id copy-id");
    move_to_h1_and_leave_the_original(&cluster);
    h1(&format!("{DELETE_FILES}; {IMPORT_BACKUP}"));
    assert_original_stays(&cluster);
}

#[test]
fn a_repeated_move_keeps_the_original_of_a_copy_that_was_missing_and_then_filled_by_hand() {
    let Some(cluster) = cluster(2) else { return };
    let h1 = |script: &str| shell(&cluster, "h1", script);
    move_and_leave_the_original(&cluster);
    h1(DELETE_FILES);
    wait_for_volumes(cluster.rconctl("h1"), &["data h1 db.1 missing", "data h2 obsolete"]);
    h1("echo old >$(rconctl volume inspect --node h1 -f {{.Mountpoint}} data)/starts");
    wait_for_volumes(cluster.rconctl("h1"), &["data h1 db.1", "data h2 obsolete"]);
    assert_original_stays(&cluster);
}

#[test]
fn a_repeated_move_without_a_record_keeps_the_original_of_a_copy_that_an_image_has_filled() {
    let Some((_programs, cluster)) = cluster_without_copy_ids(2) else { return };
    move_and_leave_the_original(&cluster);
    shell(&cluster, "h1", &format!("{DELETE_FILES}; rconctl run --rm --network none -v data:/etc {IMAGE} test -f /etc/passwd"));
    assert_original_stays(&cluster);
}

#[test]
fn a_repeated_move_without_a_record_keeps_the_original_of_an_earlier_move() {
    let Some((_programs, cluster)) = cluster_without_copy_ids(3) else { return };
    move_and_leave_the_original(&cluster);
    shell(&cluster, "h1", &format!("{DELETE_FILES}; {IMPORT_BACKUP}; rconctl volume move data h3; rconctl volume move data h3"));
    assert_eq!(shell(&cluster, "h1", "rconctl volume export --node h2 data 2>/dev/null | tar -xO"), "started");
}

#[test]
fn a_repeated_move_without_a_record_removes_the_original_of_an_intact_copy() {
    let Some((_programs, cluster)) = cluster_without_copy_ids(2) else { return };
    move_and_leave_the_original(&cluster);
    shell(&cluster, "h1", "rconctl volume move data h1");
    assert_eq!(shell(&cluster, "h2", "rconctl volume ls -q"), "");
}

#[test]
fn a_repeated_move_without_a_record_keeps_the_original_of_a_copy_that_a_backup_has_filled() {
    let Some((_programs, cluster)) = cluster_without_copy_ids(2) else { return };
    move_and_leave_the_original(&cluster);
    shell(&cluster, "h1", &format!("{DELETE_FILES}; {IMPORT_BACKUP}"));
    assert_original_stays(&cluster);
}

#[test]
fn a_repeated_move_without_a_record_keeps_the_original_of_a_copy_that_a_task_has_filled_again() {
    let Some((_programs, cluster)) = cluster_without_copy_ids(2) else { return };
    move_and_leave_the_original(&cluster);
    shell(&cluster, "h1", &format!("{DELETE_FILES}; rconctl service scale db=1"));
    wait_for_db(cluster.rconctl("h1"), "h1", 1);
    assert_original_stays(&cluster);
}

#[test]
fn a_repeated_move_of_an_empty_volume_succeeds_while_its_source_is_down() {
    let Some(cluster) = cluster(2) else { return };
    let directory = "$(dirname $(rconctl volume inspect -f {{.Mountpoint}} spool))";
    create_on_h2(&cluster, "--mount src=spool,dst=/spool");
    shell(&cluster, "h2", &format!("mount --bind {directory} {directory}"));
    let moved = || {
        let said = shell(&cluster, "h1", "rconctl volume move spool h1");
        assert!(said.contains("the old copy of volume `spool` stays on node h2"), "{said}");
    };
    moved();
    cluster.lab.kill("h2", None).unwrap();
    moved();
}

#[test]
fn a_move_does_not_succeed_with_the_volume_of_another_replica() {
    let Some(cluster) = cluster(3) else { return };
    let (manager, h1) = (cluster.rconctl("h1"), |script: &str| shell(&cluster, "h1", script));
    create(manager, "db", "--replicas 2 --replicas-max-per-node 1 --constraint node.role==worker");
    manager.wait_for_tasks("db", 2);
    h1("rconctl service update --detach --constraint-rm node.role==worker db; rconctl volume move --from h3 data h1");
    h1("rconctl volume move --from h3 data h1");
    let said = h1("! rconctl volume move --from h3 data h2");
    assert!(said.contains("node `h3` has no volume `data`"), "{said}");
    assert_eq!(h1("rconctl volume ls --cluster --format {{.Node}}"), "h1\nh2");
}
