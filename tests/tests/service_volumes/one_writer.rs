//! Two containers of a slot never write to its volume at once.

use anyhow::ensure;
use rcon_lab::Direction;
use rcon_tests::{Cluster, IMAGE, eventually};

use super::cluster;

/// Logs its start and its end. It crashes when `/data/crash` appears, and after the stop signal goes on while `/data/hold` exists.
const SERVER: &str = "sh -c 'trap \"stop=1; touch /data/stopping\" TERM; echo start >>/data/log; \
    while [ -z $stop ] || [ -e /data/hold ]; do rm /data/crash 2>/dev/null && code=1 && break; sleep 0.1; done; echo end >>/data/log; exit $code'";

fn create(cluster: &Cluster, name: &str) {
    let flags = "--constraint node.hostname==h2 --stop-grace-period 10m --restart-delay 100ms --mount src=data,dst=/data";
    cluster.rconctl("h1").line(&format!("service create --detach --no-resolve-image --name {name} {flags} {IMAGE} {SERVER}")).unwrap();
}

/// The directory of the volume, once the first task runs.
fn files(cluster: &Cluster) -> std::path::PathBuf {
    cluster.rconctl("h1").wait_for_tasks("db", 1);
    cluster.rconctl("h2").line("volume inspect --format {{.Mountpoint}} data").unwrap().into()
}

#[track_caller]
fn wait_for_log(files: &std::path::Path, expected: &str) {
    eventually(&format!("the log is `{expected}`"), || {
        let log = std::fs::read_to_string(files.join("log"))?.split_whitespace().collect::<Vec<_>>().join(" ");
        ensure!(log == expected, "{log}");
        Ok(())
    });
}

#[test]
fn a_replacement_waits_for_a_container_that_its_node_restarted_in_place() {
    let Some(cluster) = cluster(2) else { return };
    create(&cluster, "db");
    let files = files(&cluster);
    wait_for_log(&files, "start");
    std::fs::write(files.join("hold"), "").unwrap();
    // The manager hears of the crash, and its answer is lost.
    cluster.lab.partition(&["h1"], Direction::OneWay).unwrap();
    std::fs::write(files.join("crash"), "").unwrap();
    wait_for_log(&files, "start end start");
    cluster.lab.heal().unwrap();

    // On a starved machine the report may have been lost too. The node then keeps its container, until this update.
    cluster.rconctl("h1").line("service update --detach --force db").unwrap();
    eventually("the next task is prepared", || {
        ensure!(cluster.rconctl("h2").line("ps -q --filter status=created")?.lines().count() > 0);
        Ok(())
    });
    wait_for_log(&files, "start end start");
    std::fs::remove_file(files.join("hold")).unwrap();
    wait_for_log(&files, "start end start end start");
}

#[test]
fn a_service_that_is_created_again_waits_for_the_container_of_the_removed_one_also_after_a_restart_of_the_daemon() {
    let Some(cluster) = cluster(2) else { return };
    let h1 = cluster.rconctl("h1");
    create(&cluster, "db");
    let files = files(&cluster);
    let mut log = "start".to_owned();
    for (old, new) in [("db", "db"), ("db", "renamed")] {
        wait_for_log(&files, &log);
        std::fs::write(files.join("hold"), "").unwrap();
        h1.line(&format!("service rm {old}")).unwrap();
        create(&cluster, new);
        h1.wait_for_task_error(new, "waiting for container db.1.");
        cluster.lab.kill("h2", None).unwrap();
        cluster.lab.start("h2").unwrap();
        eventually("the node has its session again", || {
            ensure!(cluster.rconctl("h1").nodes()?.iter().all(|node| node.status == "Ready"));
            h1.line("ps --node h2")
        });
        wait_for_log(&files, &log);
        std::fs::remove_file(files.join("hold")).unwrap();
        log += " end start";
        h1.wait_for_tasks(new, 1);
    }
    wait_for_log(&files, &log);
}

#[test]
fn a_renamed_service_waits_for_a_container_that_was_stopping_before_its_service_was_removed() {
    let Some(cluster) = cluster(2) else { return };
    let h1 = cluster.rconctl("h1");
    create(&cluster, "db");
    let files = files(&cluster);
    wait_for_log(&files, "start");
    std::fs::write(files.join("hold"), "").unwrap();
    h1.line("service update --detach --force db").unwrap();
    eventually("the container has got the stop signal", || Ok(std::fs::metadata(files.join("stopping"))?));
    h1.line("service rm db").unwrap();
    create(&cluster, "renamed");
    h1.wait_for_task_error("renamed", "waiting for container db.1.");
    wait_for_log(&files, "start");
    std::fs::remove_file(files.join("hold")).unwrap();
    wait_for_log(&files, "start end start");
}
