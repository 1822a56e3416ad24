//! `volume move` is cancelled if the original grows while its files are read.

use anyhow::ensure;
use rcon_tests::{Cluster, eventually};

use super::{LARGE_BYTES, archives::shell, cluster, create_on_h2};

const ROWS: &str = "$(rconctl volume inspect -f {{.Mountpoint}} data)/rows";

/// Runs `moving` on h1, and `change` on a host while h2 is sending the file `rows`. Returns what the first has printed.
pub(super) fn change_during(cluster: &Cluster, moving: &str, host: &str, change: &str) -> String {
    let bytes = 500_000;
    shell(cluster, "h2", &format!("tc qdisc add dev eth0 root tbf rate {bytes}bps burst 70k latency 100ms"));
    std::thread::scope(|scope| {
        let moving = scope.spawn(|| shell(cluster, "h1", moving));
        eventually("h2 has sent a part of the file", || {
            let sent = shell(cluster, "h2", "tc -s qdisc show dev eth0 | awk '/Sent/ { print $2 }'");
            ensure!(sent.parse::<u64>()? > bytes, "{sent} bytes");
            Ok(())
        });
        shell(cluster, host, change);
        shell(cluster, "h2", "tc qdisc del dev eth0 root");
        moving.join().unwrap()
    })
}

/// Appends to a file on h2 while it is copied, which must fail the move. A second move must bring the whole file.
fn assert_growing_file_fails_the_move(cluster: &Cluster) {
    shell(cluster, "h2", &format!("head -c {LARGE_BYTES} /dev/urandom >{ROWS}"));
    let said = change_during(cluster, "! rconctl volume move data h1", "h2", &format!("echo new >>{ROWS}"));
    assert!(said.contains("changed while it was read") && said.contains("rows") && !said.contains("--pause"), "{said}");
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
