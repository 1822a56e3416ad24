//! `volume move` loses nothing that a process of the host does to files that have been read.

use std::fs::File;

use rcon_proto::v1;
use rcon_rpc::v1::volumes_client::VolumesClient;
use rcon_tests::{Cluster, Docker};
use serde_json::Value;

use super::{
    LARGE_BYTES,
    archives::shell,
    changes_during_moves::{change_during, cluster_with_two_originals},
    cluster, create_on_h2, wait_for_db, wait_for_volumes,
};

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
    assert_eq!(shell(cluster, "h2", "rconctl volume ls -q"), "");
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
fn a_move_is_cancelled_while_a_process_of_the_host_has_a_file_open_for_writing() {
    let Some(cluster) = cluster(2) else { return };
    create_on_h2(&cluster, "");
    let path = shell(&cluster, "h2", &format!("{DATA}; echo old >orders; realpath orders"));
    let writer = File::options().append(true).open(&path).unwrap();
    let said = shell(&cluster, "h1", &format!("! {MOVE}"));
    assert!(said.contains("stays on node `h2`") && said.contains("has `orders` open for writing"), "{said}");
    wait_for_db(cluster.rconctl("h1"), "h2", 2);
    drop(writer);
    let _reader = File::open(&path).unwrap();
    assert_move_brings_the_change(&cluster);
}

#[test]
fn a_move_keeps_the_old_files_that_a_shell_is_inside_of_and_says_where() {
    for has_slots in [false, true] {
        let Some(cluster) = cluster(2) else { return };
        if has_slots {
            create_on_h2(&cluster, "");
        }
        shell(&cluster, "h2", "rconctl volume create data");
        let idle = "(until [ -e $OLDPWD/moved ]; do sleep 0.1; done; echo late >>orders; touch $OLDPWD/written) >/dev/null 2>&1 &";
        shell(&cluster, "h2", &format!("{DATA}; echo old >orders; {idle}"));
        let said = shell(&cluster, "h1", MOVE);
        assert!(said.contains("has it as its working directory"), "{said}");
        let kept = said.split('`').find(|text| text.contains("/.kept-")).expect(&said);
        let read =
            format!("touch moved; timeout 60 sh -c 'until [ -e written ]; do sleep 0.1; done'; rconctl volume ls -q; cat {kept}/orders");
        assert_eq!(shell(&cluster, "h2", &read), "old\nlate");
        assert_eq!(shell(&cluster, "h1", &format!("{DATA}; cat orders")), "old");
        assert!(shell(&cluster, "h2", "rconctl info").contains(kept));
        let status = shell(&cluster, "h1", "rconctl status || [ $? = 2 ]");
        assert!(status.contains("Node h2 needs attention") && status.contains(kept), "{status}");
        shell(&cluster, "h2", &format!("rm -r {kept}"));
        assert!(!shell(&cluster, "h1", "rconctl status || [ $? = 2 ]").contains("needs attention"));
    }
}

#[test]
fn a_directory_that_a_script_recreates_after_a_move_is_removed_only_as_the_error_says() {
    let Some(cluster) = cluster(2) else { return };
    let path = shell(&cluster, "h2", "rconctl volume inspect -f {{.Mountpoint}} $(rconctl volume create data)");
    shell(&cluster, "h1", MOVE);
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

#[test]
fn a_removal_of_only_the_files_refuses_a_fingerprint_that_it_would_not_check() {
    let Some(cluster) = cluster(1) else { return };
    shell(&cluster, "h1", &format!("rconctl volume create data; {DATA}; echo old >orders"));
    let request = v1::RemoveVolumeRequest { volume: "data".to_owned(), files_only: true, fingerprint: Some(1), ..Default::default() };
    let refusal = cluster.with_channel("h1", async |channel| VolumesClient::new(channel).remove(request).await).unwrap_err();
    assert!(refusal.message().contains("cannot be combined"), "{refusal}");
    assert_eq!(shell(&cluster, "h1", &format!("{DATA}; cat orders")), "old");
}

#[test]
fn a_repeated_move_keeps_an_original_that_the_host_writes_to_after_its_comparison() {
    let Some(cluster) = cluster_with_two_originals() else { return };
    let segment = "$(rconctl volume inspect -f {{.Mountpoint}} wal)/segment";
    let said = change_during(&cluster, "rconctl volume move wal h1", "h2", &format!("echo new >{segment}"));
    assert!(said.contains("the latest change was to `segment`") && said.contains("rconctl volume adopt --from h1 wal h2"), "{said}");
    assert_eq!(shell(&cluster, "h2", &format!("rconctl volume ls -q; cat {segment}")), "data\nwal\nnew");
}

#[test]
fn an_original_that_stays_without_its_companion_can_be_saved_by_the_command_that_the_move_names() {
    let Some(cluster) = cluster_with_two_originals() else { return };
    let said = change_during(&cluster, "rconctl volume move wal h1", "h2", &format!("{DATA}; chmod 600 rows"));
    assert!(said.contains("the latest change was to `rows`") && !said.contains("adopt"), "{said}");
    let export = said.split('`').find(|text| text.starts_with("rconctl volume export")).expect(&said);
    assert!(shell(&cluster, "h1", &format!("{export}; tar -tvf data.tar ./rows")).contains("-rw-------"));
    let said = shell(&cluster, "h1", "rconctl volume move data h1");
    assert!(said.contains(export) && !said.contains("adopt"), "{said}");
}
