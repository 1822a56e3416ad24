//! A primary that shuts down or reaches only its standby hands over without loss, and one with an I/O error recovers in place.

use std::time::Duration;

use anyhow::ensure;
use rcon_lab::Direction;
use rcon_tests::{Cluster, IMAGE, Standby, eventually, eventually_within, machine_can};

/// Logs its starts and stops, and exits with 0 on its stop signal.
const SERVER: &str = "trap \"echo stop >>/data/log; exit 0\" TERM; echo start >>/data/log; while :; do sleep 1000 & wait; done";

/// Runs `db` on h2, with this restart condition. Its standby is on h3, and h1 is the manager.
fn database(restart: &str, labels: &str) -> Option<Cluster> {
    let cluster = (Standby::is_supported() && machine_can()).then(|| Cluster::one_manager(3))?;
    ["h1", "h2", "h3"].into_iter().for_each(|host| cluster.import_image(host));
    let mount = format!("src=data,dst=/data,volume-label=rcon.standby=1,volume-label=rcon.standby.size=256M,{labels}");
    shell(&cluster, "h1", "for node in h1 h3; do rconctl node update --availability pause $node; done");
    let flags = format!("--detach --no-resolve-image --restart-delay 100ms --restart-condition {restart}");
    shell(&cluster, "h1", &format!("rconctl service create --name db {flags} --mount {mount} {IMAGE} sh -c '{SERVER}'"));
    wait_for_log(&cluster, "h2", "start");
    shell(&cluster, "h1", "rconctl node update --availability active h3");
    assert_eq!(cluster.rconctl("h1").wait_for_standby("data", 0).node, "h3");
    Some(cluster)
}

#[track_caller]
fn shell(cluster: &Cluster, host: &str, line: &str) -> String {
    cluster.lab.run(host, &["sh", "-ec", line]).unwrap().success().unwrap().trim().to_owned()
}

/// Returns when the daemon has ended.
fn shut_down(cluster: &Cluster, host: &str) {
    let lock = cluster.lab.directory().join(host).join("data/lock");
    let wait = "while grep -qs '^State:.[^Z]' /proc/$pid/status; do sleep 0.1; done";
    shell(cluster, host, &format!("pid=$(cat {}); kill -s PWR $pid; {wait}", lock.display()));
}

fn check_log(cluster: &Cluster, node: &str, expected: &str) -> anyhow::Result<()> {
    let h1 = cluster.rconctl("h1");
    let tasks = h1.tasks("db")?;
    ensure!(tasks.iter().any(|task| task.is_running() && task.node == node), "{tasks:#?}");
    let log = h1.line("service exec db.1 cat /data/log")?;
    ensure!(log.split_whitespace().eq(expected.split(' ')), "{log}");
    Ok(())
}

#[track_caller]
fn wait_for_log(cluster: &Cluster, node: &str, expected: &str) {
    eventually(&format!("db runs on {node} with the log `{expected}`"), || check_log(cluster, node, expected));
}

#[test]
fn a_host_that_shuts_down_reports_the_end_of_its_tasks_and_hands_over_its_last_write() {
    let Some(cluster) = database("none", "volume-label=rcon.standby.interval=1h") else { return };
    shut_down(&cluster, "h2");
    cluster.lab.off("h2").unwrap();
    wait_for_log(&cluster, "h3", "start stop start");
    let tasks = cluster.rconctl("h1").tasks("db").unwrap();
    assert!(tasks.iter().filter(|task| task.node == "h2").map(|task| task.state.as_str()).eq(["Shutdown"]), "{tasks:#?}");
}

#[test]
fn without_a_manager_the_last_snapshot_is_sent_and_the_volume_is_writable_again_if_nothing_is_promoted() {
    let Some(cluster) = database("any", "volume-label=rcon.standby.interval=1h,volume-label=rcon.standby.failover=manual") else { return };
    let h1 = cluster.rconctl("h1");
    cluster.lab.partition(&["h1"], Direction::Both).unwrap();
    shut_down(&cluster, "h2");
    cluster.lab.off("h2").unwrap();
    cluster.lab.heal().unwrap();
    let received = cluster.lab.directory().join("h3/data/replicas/*/snapshots/*/data/log");
    assert_eq!(shell(&cluster, "h3", &format!("cat {}", received.display())), "start\nstop");
    cluster.lab.on("h2").unwrap();
    eventually("db writes on h2 again", || {
        ensure!(h1.tasks("db")?.iter().any(|task| task.is_running() && task.node == "h2"));
        h1.line("service exec db.1 touch /data/probe")
    });
    let tasks = h1.tasks("db").unwrap();
    assert!(tasks.iter().all(|task| task.state != "Rejected"), "{tasks:#?}");
}

#[test]
#[ignore = "takes a minute; `./dev test --all` runs it"]
fn a_primary_that_reaches_only_its_standby_hands_over_its_last_write() {
    let Some(cluster) = database("none", "volume-label=rcon.standby.interval=1h") else { return };
    let rules = "add table inet cut; add chain inet cut in { type filter hook input priority 0; }; \
                 add rule inet cut in ip saddr 10.99.0.11 drop; add rule inet cut in ip6 saddr fd00:99::11 drop";
    shell(&cluster, "h2", &format!("nft '{rules}'"));
    eventually_within(Duration::from_secs(90), "db runs on h3", || check_log(&cluster, "h3", "start stop start"));
    assert_eq!(shell(&cluster, "h2", "rconctl ps -q"), "");
    shell(&cluster, "h2", "nft delete table inet cut");
    eventually("h2 is the standby", || {
        ensure!(cluster.rconctl("h1").wait_for_standby("data", 0).node == "h2");
        Ok(())
    });
}

#[test]
fn after_an_io_error_the_image_is_remounted_and_its_task_runs_again_without_advice_to_remove_it() {
    let Some(cluster) = database("none", "volume-label=rcon.standby.interval=1s") else { return };
    let h1 = cluster.rconctl("h1");
    h1.wait_until_replicated("data");
    let images = cluster.lab.directory().join("h2/data/replicas/*.img").display().to_string();
    // In one command, so that no failure leaves the file immutable. It stays so until the container has been stopped.
    let write = "rconctl exec $(rconctl ps -q) sh -c 'echo row >/data/rows; sync /data/rows; sync -f /data' || true";
    let wait = "timeout 15 sh -c 'while [ -n \"$(rconctl ps -q)\" ]; do sleep 0.1; done'";
    shell(&cluster, "h2", &format!("trap 'chattr -i {images}' EXIT; chattr +i {images}; {write}; {wait}"));
    wait_for_log(&cluster, "h2", "start start");
    let tasks = h1.tasks("db").unwrap();
    assert!(tasks.len() == 2 && tasks.iter().all(|task| !task.error.contains("volume rm")), "{tasks:#?}");
    let status = h1.finish(&["status"]).unwrap();
    assert!(!status.stdout.contains("volume rm"), "{status:?}");
}
