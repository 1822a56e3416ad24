//! `volume move` of a volume that a service uses.

use std::process::{Child, Stdio};

use rcon_tests::{Cluster, IMAGE, eventually};

use super::{advised, cluster, create_on_h2, wait_for_db, wait_for_volumes};

/// Begins to move `data` to h3. The move waits for the task until [`let_task_stop`].
fn begin_stalled_move(cluster: &Cluster) -> Child {
    let h1 = cluster.rconctl("h1");
    h1.line("service exec db.1 touch /data/hold").unwrap();
    let mut command = cluster.lab.command("h1", "rconctl").unwrap();
    let child = command.args(["volume", "move", "data", "h3"]).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    advised(h1, "volume move data h3");
    child
}

/// Runs `db` on h2. While `/data/hold` exists, its task does not react to the stop signal.
fn create_slow_db(cluster: &Cluster) {
    create_on_h2(cluster, "");
    let server = "sh -c \"trap stop=1 TERM; echo started >>/data/starts; while [ -z \\$stop ] || [ -e /data/hold ]; do sleep 0.1; done\"";
    let flags = ["--stop-signal", "TERM", "--stop-grace-period", "10m", "--args", server];
    cluster.rconctl("h1").run(&[&["service", "update", "--detach"], &flags[..], &["db"]].concat()).unwrap();
    wait_for_db(cluster.rconctl("h1"), "h2", 2);
}

fn let_task_stop(cluster: &Cluster) {
    let files = cluster.rconctl("h2").line("volume inspect --format {{.Mountpoint}} data").unwrap();
    std::fs::remove_file(format!("{files}/hold")).unwrap();
}

#[test]
fn a_move_stops_the_task_takes_all_its_volumes_and_returns_when_it_runs_again() {
    let Some(cluster) = cluster(3) else { return };
    let h1 = cluster.rconctl("h1");
    create_on_h2(&cluster, "--mount src=wal,dst=/wal");
    h1.line("service exec db.1 touch /wal/segment").unwrap();

    let task = h1.running_tasks("db").unwrap();
    cluster.rconctl("h2").line(&format!("create --name visitor -v wal:/wal {IMAGE} true")).unwrap();
    assert!(h1.line("volume move data h3").unwrap_err().to_string().contains("volume `wal` is in use on node `h2` by visitor"));
    assert_eq!(h1.running_tasks("db").unwrap(), task);
    cluster.rconctl("h2").line("rm visitor").unwrap();

    for _ in 0..2 {
        assert_eq!(h1.line("volume move data h3").unwrap(), "data");
        assert_eq!(h1.line("service exec db.1 ls /wal").unwrap(), "segment");
    }
    wait_for_db(h1, "h3", 2);
    wait_for_volumes(h1, &["data h2 obsolete", "data h3 db.1", "wal h2 obsolete", "wal h3 db.1"]);
}

#[test]
fn a_move_whose_manager_was_killed_is_finished_by_the_command_that_the_task_names() {
    let Some(cluster) = cluster(3) else { return };
    let h1 = cluster.rconctl("h1");
    create_slow_db(&cluster);
    let mut moving = begin_stalled_move(&cluster);
    cluster.lab.kill("h1", None).unwrap();
    assert!(!moving.wait().unwrap().success());
    let_task_stop(&cluster);
    cluster.lab.start("h1").unwrap();

    let again = advised(h1, "volume move data h3");
    eventually("all nodes are back", || h1.line("volume inspect --node h2 data").and_then(|_| h1.line("ps --node h3")));
    h1.line(&again).unwrap();
    wait_for_db(h1, "h3", 3);
    wait_for_volumes(h1, &["data h2 obsolete", "data h3 db.1"]);
}

#[test]
fn a_move_that_is_broken_off_or_loses_its_destination_lets_the_task_run_where_it_was() {
    let Some(cluster) = cluster(3) else { return };
    let h1 = cluster.rconctl("h1");
    create_slow_db(&cluster);
    let mut moving = begin_stalled_move(&cluster);
    cluster.lab.kill("h1", Some("rconctl")).unwrap();
    moving.wait().unwrap();
    wait_for_volumes(h1, &["data h2 db.1"]);
    let_task_stop(&cluster);
    wait_for_db(h1, "h2", 3);

    let mut moving = begin_stalled_move(&cluster);
    cluster.lab.off("h3").unwrap();
    let_task_stop(&cluster);
    assert!(!moving.wait().unwrap().success());
    wait_for_db(h1, "h2", 4);
}

#[test]
fn a_failed_move_and_the_next_attempt_keep_the_disk_that_was_mounted_for_the_volume() {
    let Some(cluster) = cluster(2) else { return };
    let h1 = cluster.rconctl("h1");
    let shell = |line: String| cluster.lab.run("h1", &["sh", "-ec", &line]).unwrap().success().unwrap();
    create_on_h2(&cluster, "");
    h1.line("service exec db.1 dd if=/dev/urandom of=/data/rows bs=1024 count=1024").unwrap();
    h1.line("volume create data").unwrap();
    let point = h1.line("volume inspect --node h1 --format {{.Mountpoint}} data").unwrap();
    shell(format!("mount -t tmpfs -o size=64k tmpfs {point}"));
    let failure = h1.line("volume move data h1").unwrap_err().to_string();
    assert!(failure.contains("stays on node `h2`"), "{failure}");
    wait_for_db(h1, "h2", 2);
    shell(format!("mount -o remount,size=8m {point}"));
    h1.line("volume move data h1").unwrap();
    shell(format!("mountpoint {point}; test -s {point}/rows"));
}
