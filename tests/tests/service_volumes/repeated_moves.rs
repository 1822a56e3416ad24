//! When a repeated `volume move` removes the original that the first one has left.

use rcon_lab::HostOptions;
use rcon_proto::volumes::VOLUMES_LEVEL;
use rcon_tests::{Cluster, IMAGE, Programs, machine_can};

use super::{archives::shell, cluster, create_on_h2, wait_for_db, wait_for_volumes};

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
    // The managers refuse by themselves after the node's next scan.
    wait_for_volumes(cluster.rconctl("h1"), &["data h1 db.1 missing", "data h2 obsolete"]);
    let said = shell(&cluster, "h1", "! rconctl volume move data h1");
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
fn a_repeated_move_keeps_the_original_of_a_copy_that_a_container_has_overwritten_and_names_the_way_back() {
    let Some(cluster) = cluster(2) else { return };
    let (h1, adopt) = (|script: &str| shell(&cluster, "h1", script), "rconctl volume adopt --from h1 data h2");
    move_and_leave_the_original(&cluster);
    let said = h1(&format!("rconctl run --rm --network none -v data:/d {IMAGE} sh -c ': >/d/starts'; rconctl volume move data h1"));
    assert!(said.contains(&format!("`{adopt}`")), "{said}");
    h1(&format!("{adopt}; rconctl service scale db=1"));
    wait_for_db(cluster.rconctl("h1"), "h2", 2);
}

#[test]
fn a_repeated_move_keeps_the_original_of_a_copy_whose_subdirectory_an_image_has_filled() {
    let Some(cluster) = cluster(2) else { return };
    move_and_leave_the_original(&cluster);
    let fill = format!("rconctl create --mount src=data,dst=/etc,volume-subpath=etc {IMAGE} true");
    shell(
        &cluster,
        "h1",
        &format!("cd $(rconctl volume inspect --node h1 -f {{{{.Mountpoint}}}} data); mkdir etc; {fill}; test -f etc/passwd"),
    );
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
    let said = shell(&cluster, "h1", &format!("{DELETE_FILES}; {IMPORT_BACKUP}; rconctl volume move data h3; rconctl volume move data h3"));
    assert!(said.contains("the old copy of volume `data` stays on node h2"), "{said}");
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
