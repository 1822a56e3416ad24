//! `volume move` keeps an original if it, its copy or their slots change while the files are read.

use anyhow::ensure;
use rcon_tests::{Cluster, IMAGE, eventually};

use super::{
    LARGE_BYTES,
    archives::shell,
    cluster, create_on_h2,
    repeated_moves::{move_and_leave_a_large_original, write_byte_and_move},
    wait_for_db, wait_for_volumes,
};

const ROWS: &str = "$(rconctl volume inspect -f {{.Mountpoint}} data)/rows";
const ADOPT: &str = "rconctl volume adopt --from h1 data h2";

/// Runs `moving` on h1, and `change` on a host while h2 is sending the file `rows`. Returns what the first has printed.
pub(super) fn change_during(cluster: &Cluster, moving: &str, host: &str, change: &str) -> String {
    change_at_rate(cluster, moving, 500_000, || drop(shell(cluster, host, change)))
}

/// The same while h2 sends that many bytes a second. `change` is called once it has sent that many.
fn change_at_rate(cluster: &Cluster, moving: &str, bytes: u64, change: impl FnOnce()) -> String {
    shell(cluster, "h2", &format!("tc qdisc add dev eth0 root tbf rate {bytes}bps burst 70k latency 100ms"));
    std::thread::scope(|scope| {
        let moving = scope.spawn(|| shell(cluster, "h1", moving));
        eventually("h2 has sent a part of the file", || {
            let sent = shell(cluster, "h2", "tc -s qdisc show dev eth0 | awk '/Sent/ { print $2 }'");
            ensure!(sent.parse::<u64>()? > bytes, "{sent} bytes");
            Ok(())
        });
        change();
        shell(cluster, "h2", "tc qdisc del dev eth0 root");
        moving.join().unwrap()
    })
}

#[test]
fn a_repeated_move_keeps_an_original_that_is_adopted_during_the_comparison() {
    let Some(cluster) = cluster(2) else { return };
    move_and_leave_a_large_original(&cluster, "h1");
    let said = change_during(&cluster, "! rconctl volume move data h1", "h1", ADOPT);
    assert!(said.contains("superseded"), "{said}");
    shell(&cluster, "h1", "rconctl service scale --detach db=1");
    wait_for_db(cluster.rconctl("h1"), "h2", 2);
}

#[test]
fn a_repeated_move_fails_if_an_original_that_differs_is_adopted_during_the_comparison() {
    let Some(cluster) = cluster(2) else { return };
    move_and_leave_a_large_original(&cluster, "h1");
    write_byte_and_move(&cluster, 'x', "h1");
    let said = change_during(&cluster, "! rconctl volume move data h1", "h1", ADOPT);
    assert!(said.contains("superseded") && !said.contains("volume rm"), "{said}");
}

#[test]
fn a_repeated_move_keeps_the_original_of_a_copy_that_is_forgotten_during_the_comparison() {
    let Some(cluster) = cluster(2) else { return };
    move_and_leave_a_large_original(&cluster, "h1");
    let said = change_during(&cluster, "! rconctl volume move data h1", "h1", "rconctl volume forget --force data");
    assert!(said.contains("superseded"), "{said}");
    assert_eq!(shell(&cluster, "h2", "rconctl volume ls -q"), "data");
}

#[test]
fn a_repeated_move_keeps_an_original_that_grows_during_the_comparison() {
    let Some(cluster) = cluster(2) else { return };
    move_and_leave_a_large_original(&cluster, "h1");
    let said = change_during(&cluster, "rconctl volume move data h1", "h2", &format!("echo new >>{ROWS}"));
    assert!(said.contains("stays on node h2"), "{said}");
    assert_eq!(shell(&cluster, "h2", &format!("tail -n 1 {ROWS}")), "new");
}

#[test]
fn a_repeated_move_keeps_the_original_of_a_copy_that_loses_a_file_during_the_comparison() {
    let Some(cluster) = cluster(2) else { return };
    move_and_leave_a_large_original(&cluster, "h1");
    let said = change_during(&cluster, "rconctl volume move data h1", "h1", &format!("rm {ROWS}"));
    assert!(said.contains("stays on node h2"), "{said}");
    shell(&cluster, "h2", &format!("test -s {ROWS}"));
}

/// Leaves the originals of the large volume `data` and the small `wal`. A move that names `wal` compares that first.
pub(super) fn cluster_with_two_originals() -> Option<Cluster> {
    let cluster = cluster(2)?;
    let directories = "for name in data wal; do directory=$(dirname $(rconctl volume inspect -f {{.Mountpoint}} $name))";
    create_on_h2(&cluster, "--mount src=wal,dst=/wal");
    shell(&cluster, "h1", &format!("rconctl service exec db.1 sh -c 'date >/wal/segment; yes | head -c {LARGE_BYTES} >/data/rows'"));
    shell(&cluster, "h2", &format!("{directories}; mount --bind $directory $directory; done"));
    shell(&cluster, "h1", "rconctl service scale db=0; rconctl volume move data h1");
    shell(&cluster, "h2", &format!("{directories}; umount $directory; done"));
    Some(cluster)
}

#[test]
fn a_repeated_move_keeps_all_originals_if_one_is_used_after_its_comparison() {
    let Some(cluster) = cluster_with_two_originals() else { return };
    let write = format!("rconctl run --rm --network none -v wal:/wal {IMAGE} touch /wal/new");
    let said = change_during(&cluster, "rconctl volume move wal h1", "h2", &write);
    assert!(said.contains("`data` stays on node h2 (it is used together with `wal`)"), "{said}");
    assert_eq!(shell(&cluster, "h2", "rconctl volume ls -q"), "data\nwal");
}

fn assert_originals_stay_after(change: &str, condition: &str) {
    let Some(cluster) = cluster_with_two_originals() else { return };
    let said = change_during(&cluster, "! rconctl volume move wal h1", "h1", change);
    assert!(said.contains(&format!("the copy of volume `wal` on node `h1` is {condition}; the original is kept")), "{said}");
    assert_eq!(shell(&cluster, "h2", "rconctl volume ls -q"), "data\nwal");
}

#[test]
fn a_repeated_move_keeps_all_originals_if_a_copy_is_removed_after_its_comparison() {
    assert_originals_stay_after("rconctl volume rm --force wal", "gone");
}

#[test]
fn a_repeated_move_keeps_all_originals_if_a_copy_is_emptied_after_its_comparison() {
    assert_originals_stay_after("rm $(rconctl volume inspect -f {{.Mountpoint}} wal)/segment", "empty");
}

#[test]
fn a_repeated_move_without_slots_keeps_the_original_of_a_copy_that_is_removed_during_the_comparison() {
    let Some(cluster) = cluster(2) else { return };
    // The archive of the copy fits into the buffers, so its export ends long before that of the original.
    shell(&cluster, "h2", &format!("rconctl volume create data; yes | head -c 1500000 >{ROWS}; rconctl volume export -o data.tar data"));
    shell(&cluster, "h1", "rconctl volume import --node h1 data data.tar");
    let said = change_at_rate(&cluster, "! rconctl volume move --from h2 data h1", 100_000, || {
        eventually("the copy is removed", || cluster.rconctl("h1").line("volume rm data"));
    });
    assert!(said.contains("may have changed during the move"), "{said}");
    shell(&cluster, "h2", &format!("test -s {ROWS}"));
}

#[test]
fn a_repeated_move_keeps_an_original_that_another_replica_adopts_during_the_comparison() {
    let Some(cluster) = cluster(3) else { return };
    move_and_leave_a_large_original(&cluster, "h1");
    shell(&cluster, "h1", "rconctl service update --detach --no-resolve-image --replicas 2 --replicas-max-per-node 1 db");
    eventually("db.2 has written to its volume", || cluster.rconctl("h1").line("service exec db.2 test -s /data/starts"));
    wait_for_volumes(cluster.rconctl("h1"), &["data h1 db.1", "data h2 obsolete", "data h3 db.2"]);
    shell(&cluster, "h1", "rconctl service scale db=0");
    let said = change_during(&cluster, "! rconctl volume move --from h2 data h1", "h1", "rconctl volume adopt --from h3 data h2");
    assert!(said.contains("superseded") && !said.contains("volume rm"), "{said}");
    shell(&cluster, "h2", &format!("test -s {ROWS}"));
}

/// Appends to a file on h2 while it is copied, which must fail the move. A second move must bring the whole file.
fn assert_growing_file_fails_the_move(cluster: &Cluster) {
    shell(cluster, "h2", &format!("head -c {LARGE_BYTES} /dev/urandom >{ROWS}"));
    let said = change_during(cluster, "! rconctl volume move data h1", "h2", &format!("echo new >>{ROWS}"));
    assert!(said.contains("files changed while they were read") && said.contains("rows") && !said.contains("--pause"), "{said}");
    let checksum = format!("md5sum <{ROWS}");
    let original = shell(cluster, "h2", &checksum);
    assert_eq!(shell(cluster, "h1", &format!("rconctl volume move data h1 >/dev/null; {checksum}")).lines().last(), Some(&*original));
}

#[test]
fn a_move_is_cancelled_if_a_process_of_the_host_writes_to_the_original() {
    let Some(cluster) = cluster(2) else { return };
    create_on_h2(&cluster, "");
    assert_growing_file_fails_the_move(&cluster);
}

#[test]
fn a_move_without_slots_is_cancelled_if_a_process_of_the_host_writes_to_the_original() {
    let Some(cluster) = cluster(2) else { return };
    shell(&cluster, "h2", "rconctl volume create data");
    assert_growing_file_fails_the_move(&cluster);
}
