//! Tasks while their daemon restarts, their host reboots, or no manager answers.

use std::{collections::BTreeSet, fs};

use anyhow::{Context, ensure};
use rcon_lab::Direction;
use rcon_proto::v1::TaskState;
use rcon_tests::{Cluster, Programs, eventually, machine_can};

use super::{SERVER, Task, becomes_empty, cluster, container_is, crash, create, exec, field, task_in, tasks};

const ON_H2: &str = "--constraint node.hostname==h2 --restart-delay 0s";

/// Waits until h2 has run a new task, by which time it has acted on its assignments.
fn h2_follows_its_assignments(cluster: &Cluster, job: &str) {
    create(cluster, job, &format!("{ON_H2} --mode replicated-job"), "true");
    task_in(cluster, job, 1, TaskState::Complete);
}

fn starts(cluster: &Cluster, task: &Task) -> anyhow::Result<usize> {
    Ok(cluster.rconctl(&task.node).run(&["logs", &task.container])?.matches("started").count())
}

#[test]
fn neither_an_upgrade_nor_a_lost_ledger_disturbs_a_task_or_its_endpoint() {
    if !machine_can() {
        return;
    }
    let programs = Programs::tested();
    let cluster = Cluster::hosts_with(vec![Default::default(), programs.host()]);
    cluster.init();
    cluster.join("h2", "worker");
    ["h1", "h2"].into_iter().for_each(|host| cluster.import_image(host));
    cluster.rconctl("h1").run(&["network", "create", "--driver", "overlay", "backend"]).unwrap();
    create(&cluster, "client", "--constraint node.hostname==h1 --network backend", SERVER);
    create(&cluster, "web", &format!("{ON_H2} --network backend --health-cmd true --health-interval 200ms --health-retries 1"), SERVER);
    let (client, web) = (task_in(&cluster, "client", 1, TaskState::Running), task_in(&cluster, "web", 1, TaskState::Running));
    let pid = field(&cluster, &web, ".State.Pid").unwrap();
    let ping = format!("ping -c1 -W1 {}", field(&cluster, &web, ".NetworkSettings.Networks.backend.IPAddress").unwrap());
    eventually("the tasks reach each other", || exec(&cluster, &client, &ping));

    programs.upgrade(&cluster, "h2");
    h2_follows_its_assignments(&cluster, "after-upgrade");
    exec(&cluster, &client, &ping).unwrap();

    let ledger = cluster.lab.directory().join("h2/data/agent/ledger");
    cluster.lab.kill("h1", None).unwrap();
    for content in [&b""[..], b"\xff\xff\xff"] {
        cluster.lab.kill("h2", None).unwrap();
        fs::write(&ledger, content).unwrap();
        cluster.lab.start("h2").unwrap();
        assert_eq!(field(&cluster, &web, ".State.Pid").unwrap(), pid);
    }
    cluster.lab.start("h1").unwrap();
    eventually("the tasks reach each other again", || exec(&cluster, &client, &ping));
    h2_follows_its_assignments(&cluster, "after-damage");
    assert_eq!((field(&cluster, &web, ".State.Pid").unwrap(), tasks(&cluster, "web").unwrap().len()), (pid, 1));
}

#[test]
fn without_managers_a_crashed_task_is_restarted_in_place_and_reported_later() {
    if !machine_can() {
        return;
    }
    let cluster = cluster(2);
    cluster.rconctl("h1").run(&["network", "create", "--driver", "overlay", "backend"]).unwrap();
    create(&cluster, "web", &format!("{ON_H2} --network backend"), SERVER);
    create(&cluster, "once", &format!("{ON_H2} --restart-condition none"), SERVER);
    create(&cluster, "killed", ON_H2, SERVER);
    let [web, once, killed] = ["web", "once", "killed"].map(|service| task_in(&cluster, service, 1, TaskState::Running));
    eventually("the task to be killed has logged its start", || {
        ensure!(starts(&cluster, &killed)? == 1);
        Ok(())
    });
    let address = || field(&cluster, &web, ".NetworkSettings.Networks.backend.IPAddress").unwrap();
    let before = address();

    cluster.lab.kill("h1", None).unwrap();
    cluster.rconctl("h2").run(&["kill", &killed.container]).unwrap();
    crash(&cluster, &once);
    container_is(&cluster, &once, "exited");
    crash(&cluster, &web);
    eventually("the task runs again", || {
        ensure!(starts(&cluster, &web)? == 2);
        Ok(())
    });
    assert_eq!((address(), starts(&cluster, &once).unwrap(), starts(&cluster, &killed).unwrap()), (before, 1, 1));

    cluster.lab.kill("h2", None).unwrap();
    ["h2", "h1"].into_iter().for_each(|host| cluster.lab.start(host).unwrap());
    eventually("the restart is reported", || {
        let tasks = tasks(&cluster, "web")?;
        ensure!(matches!(&tasks[..], [task] if task.status.local_restarts == 1 && task.status.state() == TaskState::Running), "{tasks:?}");
        Ok(())
    });
    assert_eq!(task_in(&cluster, "once", 1, TaskState::Failed).status.exit_code, Some(7));
}

#[test]
fn a_manager_without_a_quorum_restarts_its_crashed_task_in_place() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::up(3);
    cluster.import_image("h1");
    create(&cluster, "web", "--constraint node.hostname==h1 --restart-delay 0s", SERVER);
    let task = task_in(&cluster, "web", 1, TaskState::Running);
    ["h2", "h3"].into_iter().for_each(|host| drop(cluster.lab.kill(host, None).unwrap()));
    crash(&cluster, &task);
    eventually("the task runs again", || {
        ensure!(starts(&cluster, &task)? == 2);
        Ok(())
    });

    // The log may get the crash or the restart first; one container is left either way.
    cluster.lab.start("h2").unwrap();
    eventually("the log and the node agree", || {
        let (newest, running) = (tasks(&cluster, "web")?.remove(0), cluster.rconctl("h1").run(&["ps", "-q", "--no-trunc"])?);
        let restarts = newest.sequence - 1 + u64::from(newest.status.local_restarts);
        ensure!(newest.status.state() == TaskState::Running && restarts == 1 && running == newest.container, "{newest:?}: {running}");
        Ok(())
    });
}

#[test]
fn no_task_runs_twice_though_its_daemon_is_killed_during_a_job() {
    if !machine_can() {
        return;
    }
    let cluster = cluster(2);
    let directory = cluster.lab.directory().join("runs");
    fs::create_dir(&directory).unwrap();
    let flags = format!("{ON_H2} --mode replicated-job --replicas 24 --max-concurrent 6 --env TASK={{{{.Task.ID}}}}");
    create(&cluster, "job", &format!("{flags} --mount type=bind,source={},target=/runs", directory.display()), "echo $TASK >>/runs/log");
    let runs = || fs::read_to_string(directory.join("log")).unwrap_or_default();
    for progress in [1, 8, 16] {
        eventually("the job goes on", || (runs().lines().count() >= progress).then_some(()).context(runs()));
        cluster.lab.kill("h2", None).unwrap();
        cluster.lab.start("h2").unwrap();
    }
    eventually("the job is complete", || {
        let tasks = tasks(&cluster, "job")?;
        ensure!(tasks.iter().filter(|task| task.status.state() == TaskState::Complete).count() == 24, "{tasks:?}");
        Ok(())
    });
    let runs = runs();
    assert_eq!((runs.lines().count(), runs.lines().collect::<BTreeSet<_>>().len()), (24, 24), "{runs}");
}

#[test]
fn after_a_power_loss_tasks_wait_for_a_manager_and_are_reported_as_failed() {
    if !machine_can() {
        return;
    }
    let cluster = cluster(2);
    create(&cluster, "web", ON_H2, SERVER);
    let task = task_in(&cluster, "web", 1, TaskState::Running);
    cluster.lab.kill("h1", None).unwrap();
    cluster.lab.off("h2").unwrap();
    cluster.lab.on("h2").unwrap();
    assert_eq!(cluster.rconctl("h2").run(&["ps", "-q"]).unwrap(), "");

    cluster.lab.start("h1").unwrap();
    let status = task_in(&cluster, "web", 1, TaskState::Failed).status;
    assert_eq!((status.error.as_str(), status.local_restarts), ("the host went down", 0));
    assert_ne!(task_in(&cluster, "web", 2, TaskState::Running).container, task.container);
}

#[test]
fn a_node_that_returns_from_a_partition_stops_its_replaced_tasks() {
    if !machine_can() {
        return;
    }
    let cluster = cluster(2);
    let h1 = cluster.rconctl("h1");
    h1.run(&["node", "update", "--availability", "pause", "h1"]).unwrap();
    create(&cluster, "web", "--reschedule-after 1s --restart-delay 0s", SERVER);
    let old = task_in(&cluster, "web", 1, TaskState::Running);
    h1.run(&["node", "update", "--availability", "active", "h1"]).unwrap();

    cluster.lab.partition(&["h2"], Direction::Both).unwrap();
    assert_eq!(task_in(&cluster, "web", 2, TaskState::Running).node, "h1");
    assert_eq!(field(&cluster, &old, ".State.Status").unwrap(), "running");
    cluster.lab.heal().unwrap();
    task_in(&cluster, "web", 1, TaskState::Shutdown);
    container_is(&cluster, &old, "exited");
}

#[test]
fn a_node_that_leaves_or_is_removed_removes_its_tasks() {
    if !machine_can() {
        return;
    }
    let cluster = cluster(3);
    let h1 = cluster.rconctl("h1");
    h1.run(&["network", "create", "--driver", "overlay", "backend"]).unwrap();
    create(&cluster, "agent", "--mode global --network backend", SERVER);
    eventually("each node has a task", || {
        let tasks = tasks(&cluster, "agent")?;
        (tasks.iter().filter(|task| task.status.state() == TaskState::Running).count() == 3).then_some(()).context(format!("{tasks:?}"))
    });
    cluster.rconctl("h2").run(&["swarm", "leave"]).unwrap();
    h1.run(&["node", "rm", "--force", "h3"]).unwrap();
    ["h2", "h3"].into_iter().for_each(|host| becomes_empty(&cluster, host, &["ps", "-aq"]));
}
