//! When a repeated `volume move` removes the original that the first one has left.

use nix::sys::stat::{Mode, SFlag, mknod};
use rcon_tests::{Cluster, IMAGE, eventually};

use super::{LARGE_BYTES, SERVER, archives::shell, cluster, create_on_h2, wait_for_db, wait_for_volumes};

fn move_and_leave_the_original(cluster: &Cluster) {
    create_on_h2(cluster, "");
    move_leaving_the_original(cluster, "h1");
}

/// Stops `db` and moves its volume from h2 to another node. The original stays, because a mount point cannot be renamed.
fn move_leaving_the_original(cluster: &Cluster, to: &str) {
    let directory = "$(dirname $(rconctl volume inspect -f {{.Mountpoint}} data))";
    shell(cluster, "h2", &format!("mount --rbind {directory} {directory}"));
    let said = shell(cluster, "h1", &format!("rconctl service scale db=0; rconctl volume move data {to}"));
    assert!(said.contains("stays on node h2"), "{said}");
    shell(cluster, "h2", &format!("umount -l {directory}"));
}

const DELETE_FILES: &str = "rm $(rconctl volume inspect --node h1 -f {{.Mountpoint}} data)/starts";

#[test]
fn a_repeated_move_removes_the_original_of_an_intact_copy() {
    let Some(cluster) = cluster(2) else { return };
    move_and_leave_the_original(&cluster);
    let said = shell(&cluster, "h1", "rconctl volume move data h1");
    assert!(!said.contains("warning"), "{said}");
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

#[test]
fn a_repeated_move_keeps_the_original_of_a_copy_that_a_task_has_overwritten() {
    let Some(cluster) = cluster(2) else { return };
    move_and_leave_the_original(&cluster);
    shell(&cluster, "h1", "rconctl service scale db=1");
    wait_for_db(cluster.rconctl("h1"), "h1", 2);
    shell(&cluster, "h1", "rconctl service exec db.1 sh -c 'echo old >/data/starts'");
    assert_original_stays(&cluster);
}

#[test]
fn a_repeated_move_keeps_the_original_of_a_copy_that_has_only_a_hidden_file_left() {
    let Some(cluster) = cluster(2) else { return };
    move_and_leave_the_original(&cluster);
    shell(&cluster, "h1", "point=$(rconctl volume inspect --node h1 -f {{.Mountpoint}} data); cd ${point:?}; touch .keep; rm starts");
    assert_original_stays(&cluster);
}

/// With a file that is too large for the buffers between the nodes.
pub(super) fn move_and_leave_a_large_original(cluster: &Cluster, to: &str) {
    create_on_h2(cluster, "");
    shell(cluster, "h1", &format!("rconctl service exec db.1 sh -c 'yes | head -c {LARGE_BYTES} >/data/rows'"));
    move_leaving_the_original(cluster, to);
}

/// Sets one byte of the large file in the copy, where the original has `y`, and repeats the move. The size and the times stay the same.
pub(super) fn write_byte_and_move(cluster: &Cluster, byte: char, to: &str) -> String {
    let rows = "rows=$(rconctl volume inspect -f {{.Mountpoint}} data)/rows";
    let middle = LARGE_BYTES / 2;
    let write = format!("touch -r $rows times; printf {byte} | dd of=$rows bs=1 seek={middle} conv=notrunc; touch -r times $rows");
    shell(cluster, to, &format!("{rows}; {write}"));
    shell(cluster, "h1", &format!("rconctl volume move data {to}"))
}

#[test]
fn a_repeated_move_finds_one_changed_byte_of_a_large_file() {
    let Some(cluster) = cluster(2) else { return };
    move_and_leave_a_large_original(&cluster, "h1");
    let said = write_byte_and_move(&cluster, 'x', "h1");
    assert!(said.contains("stays on node h2 (its files or their metadata differ"), "{said}");
    assert_eq!(shell(&cluster, "h1", "rconctl volume ls -q --filter dangling=false"), "", "the comparison still uses the copy");
    write_byte_and_move(&cluster, 'y', "h1");
    assert_eq!(shell(&cluster, "h2", "rconctl volume ls -q"), "");
}

#[test]
fn a_repeated_move_does_not_take_an_original_without_its_disk_for_empty() {
    let Some(cluster) = cluster(2) else { return };
    let h2 = |script: &str| shell(&cluster, "h2", script);
    let point = h2("rconctl volume inspect -f {{.Mountpoint}} $(rconctl volume create data)");
    h2(&format!("mkdir disk; mount --bind disk {point}"));
    move_and_leave_the_original(&cluster);
    h2(&format!("umount -l {point}; mv disk/starts {point}"));
    shell(&cluster, "h1", &format!("{DELETE_FILES}; {IMPORT_BACKUP}; rconctl volume move data h1"));
    assert_eq!(h2(&format!("cat {point}/starts")), "started");
}

#[test]
fn a_repeated_move_succeeds_and_keeps_the_original_of_a_copy_that_its_service_may_empty() {
    let Some(cluster) = cluster(2) else { return };
    let h1 = cluster.rconctl("h1");
    let mount = "src=data,dst=/data,volume-label=rcon.may-be-empty=true";
    h1.line("node update --availability pause h1").unwrap();
    h1.line(&format!("service create -d --name db --no-resolve-image --stop-signal KILL --mount {mount} {IMAGE} {SERVER}")).unwrap();
    wait_for_db(h1, "h2", 1);
    h1.line("node update --availability active h1").unwrap();
    move_leaving_the_original(&cluster, "h1");
    shell(&cluster, "h1", DELETE_FILES);
    assert_original_stays(&cluster);
}

#[test]
fn a_repeated_move_names_what_the_copy_lacks_when_it_removes_the_original() {
    let Some(cluster) = cluster(2) else { return };
    create_on_h2(&cluster, "");
    let point = shell(&cluster, "h2", "rconctl volume inspect -f {{.Mountpoint}} data");
    mknod(format!("{point}/socket").as_str(), SFlag::S_IFSOCK, Mode::S_IRWXU, 0).unwrap();
    move_leaving_the_original(&cluster, "h1");
    let said = shell(&cluster, "h1", "rconctl volume move data h1");
    assert!(said.contains("volume `data`: ") && said.contains("socket"), "{said}");
    assert_eq!(shell(&cluster, "h2", "rconctl volume ls -q"), "");
}

#[test]
fn a_repeated_move_keeps_an_equal_original_beside_one_that_differs_so_that_their_slot_can_return() {
    let Some(cluster) = cluster(2) else { return };
    let h1 = |script: &str| shell(&cluster, "h1", script);
    let directories = "for name in data wal spool; do directory=$(dirname $(rconctl volume inspect -f {{.Mountpoint}} $name))";
    create_on_h2(&cluster, "--mount src=wal,dst=/wal --mount src=spool,dst=/spool");
    h1("rconctl service exec db.1 touch /wal/segment; rconctl service scale db=0");
    shell(&cluster, "h2", &format!("{directories}; mount --bind $directory $directory; done"));
    h1("rconctl volume move data h1");
    shell(&cluster, "h2", &format!("{directories}; umount $directory; done"));
    let said = h1(&format!("{DELETE_FILES}; {IMPORT_BACKUP}; rconctl volume move wal h1"));
    assert!(said.contains("`wal` stays on node h2 (it is used together with `data`)"), "{said}");
    said.split('`').filter(|text| text.starts_with("rconctl volume adopt")).for_each(|command| drop(h1(command)));
    assert_eq!(shell(&cluster, "h2", "rconctl volume ls -q"), "data\nwal");
    h1("rconctl volume forget --force spool; rconctl service scale db=1; rconctl service exec db.1 test -f /wal/segment");
    wait_for_db(cluster.rconctl("h1"), "h2", 2);
}

#[test]
fn a_repeated_move_keeps_the_original_after_a_reboot_of_the_source() {
    let Some(cluster) = cluster(2) else { return };
    move_and_leave_the_original(&cluster);
    cluster.lab.off("h2").unwrap();
    cluster.lab.on("h2").unwrap();
    eventually("h2 answers", || cluster.rconctl("h1").line("volume inspect --node h2 data"));
    let said = shell(&cluster, "h1", "rconctl volume move data h1");
    assert!(said.contains("its node has restarted"), "{said}");
    assert_original_stays(&cluster);
}

#[test]
fn a_repeated_move_removes_the_original_after_a_prune_and_a_reboot_of_the_destination() {
    let Some(cluster) = cluster(2) else { return };
    move_and_leave_the_original(&cluster);
    shell(&cluster, "h1", "rconctl volume prune --all --force");
    cluster.lab.off("h1").unwrap();
    cluster.lab.on("h1").unwrap();
    wait_for_volumes(cluster.rconctl("h1"), &["data h1 db.1", "data h2 obsolete"]);
    eventually("h2 answers", || cluster.rconctl("h1").line("volume inspect --node h2 data"));
    shell(&cluster, "h1", "rconctl volume move data h1");
    assert_eq!(shell(&cluster, "h2", "rconctl volume ls -q"), "");
}

#[test]
fn a_repeated_move_keeps_the_original_of_a_copy_that_a_backup_has_filled() {
    let Some(cluster) = cluster(2) else { return };
    move_and_leave_the_original(&cluster);
    shell(&cluster, "h1", &format!("{DELETE_FILES}; {IMPORT_BACKUP}"));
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
