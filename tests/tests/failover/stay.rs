//! A database is not stopped for a short partition, a drain that cannot finish or a new size, and never runs twice on shared storage.

use anyhow::ensure;
use rcon_lab::Direction;
use rcon_tests::{Cluster, IMAGE, Rconctl, Standby, eventually, machine_can};

const FLAGS: &str = "--detach --no-resolve-image --stop-signal KILL --restart-delay 100ms --reschedule-after 3s --update-monitor 1s";

/// The manager h1, which is paused, and the worker h2.
fn cluster() -> Option<Cluster> {
    let cluster = machine_can().then(|| Cluster::one_manager(2))?;
    ["h1", "h2"].into_iter().for_each(|host| cluster.import_image(host));
    cluster.rconctl("h1").line("node update --availability pause h1").unwrap();
    Some(cluster)
}

/// Returns the id of the service's task.
fn create(manager: Rconctl<'_>, name: &str, flags: &str) -> String {
    manager.line(&format!("service create --name {name} {FLAGS} {flags} {IMAGE} sleep 1000")).unwrap();
    manager.wait_for_tasks(name, 1).remove(0).id
}

#[track_caller]
fn assert_only_task(manager: Rconctl<'_>, service: &str, id: &str) {
    let tasks = manager.tasks(service).unwrap();
    assert!(matches!(&tasks[..], [task] if task.id == id && task.is_running()), "{tasks:#?}");
}

#[track_caller]
fn wait_for_status(manager: Rconctl<'_>, text: &str) {
    eventually(&format!("status says `{text}`"), || {
        let status = manager.finish(&["status"])?.stdout;
        ensure!(status.contains(text), "{status}");
        Ok(())
    });
}

#[test]
fn a_database_outlasts_a_partition_and_a_drain_and_is_restarted_on_the_drained_node() {
    let Some(cluster) = cluster() else { return };
    let h1 = cluster.rconctl("h1");
    h1.line("network create --driver overlay --attachable back").unwrap();
    let id = create(h1, "db", "--network back --mount src=data,dst=/data");
    h1.line("node update --availability active h1").unwrap();
    h1.line(&format!("run -d --name client --network back {IMAGE} sleep 1000")).unwrap();
    let wait_for_dns = |is_listed: bool| {
        eventually(&format!("the task is in DNS: {is_listed}"), || {
            let said = h1.finish(&["exec", "client", "ping", "-c", "1", "-W", "1", "tasks.db"])?;
            ensure!(said.stdout.contains("PING") == is_listed, "{said:?}");
            Ok(())
        });
    };
    wait_for_dns(true);

    cluster.lab.partition(&["h2"], Direction::Both).unwrap();
    h1.wait_for_task_error("db", "volume `data` is on node h2, which is down");
    wait_for_dns(false);
    cluster.lab.heal().unwrap();
    wait_for_dns(true);
    assert_only_task(h1, "db", &id);

    let drained = h1.finish(&["node", "update", "--availability", "drain", "h2"]).unwrap();
    assert!(drained.status.success() && drained.stderr.contains("`rconctl volume move data h1`"), "{drained:?}");
    wait_for_status(h1, "The drain of node h2 is unfinished");
    assert_only_task(h1, "db", &id);
    cluster.rconctl("h2").line(&format!("kill db.1.{id}")).unwrap();
    eventually("it is restarted", || {
        let tasks = h1.running_tasks("db")?;
        ensure!(tasks.iter().any(|task| task.id != id && task.node == "h2"), "{tasks:#?}");
        Ok(())
    });
}

#[test]
fn a_database_with_a_standby_is_not_stopped_for_a_new_size_or_a_drain_beside_its_backup() {
    let Some(cluster) = Standby::is_supported().then(cluster).flatten() else { return };
    let h1 = cluster.rconctl("h1");
    let mount = |size: &str| format!("src=data,dst=/data,volume-label=rcon.standby=1,volume-label=rcon.standby.size={size}");
    let id = create(h1, "db", &format!("--mount {}", mount("256M")));
    let wait_for_failover = |kind: &str| {
        eventually(&format!("the volume has `failover: {kind}`"), || {
            let rows = h1.rows(&["volume", "ls", "--cluster"])?;
            ensure!(rows.iter().any(|row| row["Replication"]["Failover"] == kind), "{rows:#?}");
            Ok(())
        });
    };
    h1.line(&format!("service update --no-resolve-image --mount-add {},volume-label=rcon.standby.failover=manual db", mount("300M")))
        .unwrap();
    wait_for_failover("manual");
    h1.line("service rollback db").unwrap();
    wait_for_failover("lossless");
    assert_only_task(h1, "db", &id);

    create(h1, "dump", "--mount src=data,dst=/data,readonly --mount src=dumps,dst=/dumps");
    h1.line("node update --availability active h1").unwrap();
    h1.wait_for_standby("data", 0);
    h1.line("node update --availability drain h2").unwrap();
    wait_for_status(h1, "cannot leave the drained node");
    assert_only_task(h1, "db", &id);
}

#[test]
fn a_sole_writer_on_shared_storage_is_replaced_only_after_the_operator_has_confirmed_its_end() {
    let Some(cluster) = cluster() else { return };
    let (h1, shared) = (cluster.rconctl("h1"), cluster.lab.directory().join("shared"));
    std::fs::create_dir(&shared).unwrap();
    let options = format!("volume-opt=type=none,volume-opt=o=bind,volume-opt=device={},volume-label=rcon.shared=true", shared.display());
    let id = create(h1, "db", &format!("--mount src=data,dst=/data,{options}"));
    // It shows when tasks of the node are given up.
    create(h1, "web", "");
    h1.line("node update --availability active h1").unwrap();
    let wait_on_h1 = |service: &str| {
        eventually(&format!("{service} runs on h1"), || {
            let tasks = h1.running_tasks(service)?;
            ensure!(tasks.iter().any(|task| task.node == "h1"), "{tasks:#?}");
            Ok(())
        });
    };

    cluster.lab.kill("h2", None).unwrap();
    wait_on_h1("web");
    assert_only_task(h1, "db", &id);
    h1.wait_for_task_error("db", "`rconctl volume promote --from-node h2 --host-is-off`");
    cluster.lab.run("h1", &["sh", "-c", "echo y | rconctl volume promote --from-node h2 --host-is-off"]).unwrap().success().unwrap();
    wait_on_h1("db");

    cluster.lab.start("h2").unwrap();
    eventually("the released task is stopped", || {
        let left = cluster.rconctl("h2").line("ps --quiet")?;
        ensure!(left.is_empty(), "{left}");
        Ok(())
    });
}
