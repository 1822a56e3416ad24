//! `volume move` loses nothing that a process of the host does to files while they are read.

use rcon_tests::{Cluster, Docker};
use serde_json::Value;

use super::{LARGE_BYTES, archives::shell, changes_during_moves::change_during, cluster, create_on_h2, wait_for_db, wait_for_volumes};

const DATA: &str = "directory=$(rconctl volume inspect -f {{.Mountpoint}} data); cd ${directory:?}";
const MOVE: &str = "rconctl volume move data h1";

/// Changes a file on h2 that has been copied, while a later one is on its way. That must fail the move.
fn assert_change_fails_the_move(cluster: &Cluster, change: &str) {
    shell(cluster, "h2", &format!("{DATA}; echo old >orders; head -c {LARGE_BYTES} /dev/urandom >rows"));
    let said = change_during(cluster, &format!("! {MOVE}"), "h2", &format!("{DATA}; {change}"));
    assert!(said.contains("stays on node `h2`") && said.contains("the latest change was to `orders`"), "{said}");
}

fn assert_move_brings_the_change(cluster: &Cluster) {
    let describe = format!("{DATA}; stat -c '%a %u %y' orders; cat orders");
    let original = shell(cluster, "h2", &describe);
    assert!(!shell(cluster, "h1", MOVE).contains("warning"));
    assert_eq!(shell(cluster, "h1", &describe), original);
    assert_eq!(shell(cluster, "h2", "rconctl volume ls -q"), "data");
}

#[test]
fn a_move_is_cancelled_if_a_file_that_has_been_copied_is_overwritten() {
    let Some(cluster) = cluster(2) else { return };
    create_on_h2(&cluster, "");
    assert_change_fails_the_move(&cluster, "modified=$(stat -c %y orders); echo new >orders; touch -d \"$modified\" orders");
    wait_for_db(cluster.rconctl("h1"), "h2", 2);
    wait_for_volumes(cluster.rconctl("h1"), &["data h2 db.1"]);
    assert_move_brings_the_change(&cluster);
}

#[test]
fn a_move_without_slots_is_cancelled_if_a_file_that_has_been_copied_gets_another_mode() {
    let Some(cluster) = cluster(2) else { return };
    shell(&cluster, "h2", "rconctl volume create data");
    assert_change_fails_the_move(&cluster, "chmod 600 orders");
    assert_eq!(shell(&cluster, "h1", "rconctl volume ls -q"), "");
    assert_move_brings_the_change(&cluster);
}

#[test]
fn a_cancelled_move_without_slots_keeps_the_empty_volume_and_the_disk_of_its_destination() {
    let Some(cluster) = cluster(2) else { return };
    shell(&cluster, "h2", "rconctl volume create data");
    shell(&cluster, "h1", "mkdir disk; mount --bind disk $(rconctl volume inspect -f {{.Mountpoint}} $(rconctl volume create data))");
    assert_change_fails_the_move(&cluster, "chown 7 orders");
    assert_eq!(shell(&cluster, "h1", "ls -A disk"), "");
    assert_move_brings_the_change(&cluster);
    assert_eq!(shell(&cluster, "h1", "ls -A disk"), "orders\nrows");
}

#[test]
fn a_directory_that_a_script_recreates_after_a_move_is_removed_only_as_the_error_says() {
    let Some(cluster) = cluster(2) else { return };
    let path = shell(&cluster, "h2", "rconctl volume inspect -f {{.Mountpoint}} $(rconctl volume create data)");
    shell(&cluster, "h1", &format!("{MOVE}; rconctl volume rm --node h2 data"));
    shell(&cluster, "h2", &format!("mkdir -p {path}; echo late >{path}/orders"));
    for force in ["", "--force"] {
        let said = shell(&cluster, "h1", &format!("! rconctl volume rm {force} --node h2 data"));
        assert!(said.contains("is set aside") && said.contains("`rconctl volume create data`"), "{said}");
    }
    let forced = Docker::rcon(&cluster.lab, "h2").request("DELETE", "/volumes/data?force=1", &Value::Null).unwrap();
    assert!(forced.status == 409 && forced.body.contains("`rconctl volume create data`"), "{} {}", forced.status, forced.body);
    assert_eq!(shell(&cluster, "h2", &format!("rconctl volume create data; {DATA}; cat orders")), "data\nlate");
    shell(&cluster, "h1", "rconctl volume rm --node h2 data; rconctl volume move data h2");
}
