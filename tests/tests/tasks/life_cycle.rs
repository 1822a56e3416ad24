//! From the creation of a task's container to its removal.

use std::{
    io::{Read, Write},
    net::TcpStream,
    time::Duration,
};

use anyhow::ensure;
use rcon_proto::v1::TaskState;
use rcon_tests::{IMAGE, eventually, inside, machine_can};

use super::{SERVER, becomes_empty, cluster, container_is, crash, create, exec, field, task_in, tasks};

#[test]
fn a_tasks_container_has_its_name_labels_templates_and_host_port_and_goes_with_its_service() {
    if !machine_can() {
        return;
    }
    let cluster = cluster(1);
    let (h1, name) = (cluster.rconctl("h1"), "n".repeat(63));
    let flags = "--mode global --env WHERE={{.Node.Hostname}} --mount target=/scratch --mount target=/unused --publish target=80,mode=host";
    let command = ["--entrypoint", "sh -c", IMAGE, &format!("echo $WHERE >/scratch/index.html; sleep 0.5; httpd -h /scratch; {SERVER}")];
    h1.run(&[&["service", "create", "--detach", "--name", &name], &flags.split(' ').collect::<Vec<_>>()[..], &command].concat()).unwrap();
    let task = task_in(&cluster, &name, 1, TaskState::Running);

    let labels = &h1.object(&["container", "inspect", &task.container]).unwrap()["Config"]["Labels"];
    let label = |key: &str| labels[format!("com.docker.swarm.{key}")].as_str().unwrap().to_owned();
    assert_eq!(label("task.name"), format!("{name}.{}.{}", label("node.id"), label("task.id")));
    assert_eq!(h1.run(&["exec", &label("task.name"), "hostname"]).unwrap(), task.container[..12]);
    assert_eq!(field(&cluster, &task, ".HostConfig.RestartPolicy.Name").unwrap(), "no");
    assert!(h1.fail(&["create", "--name", &"u".repeat(256), IMAGE, "true"]).unwrap().contains("255"));

    let url = format!("http://10.99.0.11:{}/", task.status.host_ports[0].published);
    // At the first try, though the server is slow to start: a task is not running before it listens.
    let page = cluster.lab.run("h1", &["busybox", "wget", "-qO-", &url]).unwrap().success().unwrap();
    assert_eq!(page.trim(), "h1");

    assert_eq!(h1.rows(&["volume", "ls"]).unwrap().len(), 2);
    h1.run(&["service", "rm", &name]).unwrap();
    becomes_empty(&cluster, "h1", &["ps", "-aq"]);
    eventually("only the volume that the task has written to is left", || {
        let (all, kept) = (h1.line("volume ls -q")?, h1.line("volume ls -q --filter label=rcon.kept.target=/scratch")?);
        ensure!(all == kept && kept.lines().count() == 1, "{all}");
        Ok(())
    });
}

#[test]
fn a_task_that_cannot_run_says_why_and_what_to_do() {
    if !machine_can() {
        return;
    }
    let cluster = cluster(1);
    let h1 = cluster.rconctl("h1");
    h1.run(&["run", "-d", "--name", "squatter", "-p", "8080:80", IMAGE, "sleep", "1000"]).unwrap();
    let once = ["service", "create", "--detach", "--no-resolve-image", "--restart-condition", "none", "--name"];
    h1.run(&[&once[..], &["no-image", "127.0.0.1:1/absent"]].concat()).unwrap();
    h1.run(&[&once[..], &["no-program", IMAGE, "/absent"]].concat()).unwrap();
    create(&cluster, "crash", "--restart-condition none", "echo last words; exit 3");
    create(&cluster, "port", "--restart-condition none --publish published=8080,target=80,mode=host", SERVER);
    create(&cluster, "done", "--restart-condition none", "true");

    for (service, state, exit_code, error) in [
        ("no-image", TaskState::Rejected, None, "127.0.0.1:1/absent"),
        ("no-program", TaskState::Failed, Some(127), "/absent"),
        ("crash", TaskState::Failed, Some(3), "non-zero exit (3)"),
        ("port", TaskState::Failed, None, "squatter"),
    ] {
        let status = task_in(&cluster, service, 1, state).status;
        assert!(status.error.contains(error) && !status.hint.is_empty() && status.exit_code == exit_code, "{service}: {status:?}");
    }
    assert_eq!(task_in(&cluster, "done", 1, TaskState::Complete).status.exit_code, Some(0));
    assert_eq!(h1.run(&["logs", &task_in(&cluster, "crash", 1, TaskState::Failed).container]).unwrap(), "last words");
}

#[test]
fn a_task_is_starting_until_it_is_healthy_and_fails_when_it_is_unhealthy() {
    if !machine_can() {
        return;
    }
    let cluster = cluster(1);
    let health = "--health-interval 100ms --health-retries 2 --health-start-period 1m --health-start-interval 100ms";
    create(&cluster, "web", &format!("--restart-condition none --health-cmd cat</healthy {health}"), SERVER);
    let task = task_in(&cluster, "web", 1, TaskState::Starting);
    eventually("a probe has failed", || {
        ensure!(field(&cluster, &task, "len .State.Health.Log")? != "0");
        Ok(())
    });
    assert_eq!(tasks(&cluster, "web").unwrap()[0].status.state(), TaskState::Starting);

    exec(&cluster, &task, "touch /healthy").unwrap();
    task_in(&cluster, "web", 1, TaskState::Running);
    cluster.rconctl("h1").finish(&["exec", &task.container, "rm", "/healthy"]).unwrap();
    let status = task_in(&cluster, "web", 1, TaskState::Failed).status;
    assert!(status.error.starts_with("unhealthy container") && status.error.contains("/healthy"), "{status:?}");
    assert_eq!(field(&cluster, &task, ".State.Status").unwrap(), "exited");
}

#[test]
fn a_task_that_a_user_ends_is_replaced_and_cannot_be_started_again() {
    if !machine_can() {
        return;
    }
    let cluster = cluster(1);
    let h1 = cluster.rconctl("h1");
    create(&cluster, "web", "--restart-delay 0s", SERVER);
    let first = task_in(&cluster, "web", 1, TaskState::Running);
    eventually("its trap is set", || {
        ensure!(h1.run(&["logs", &first.container])? == "started");
        Ok(())
    });
    for command in [&["restart", &first.container][..], &["rename", &first.container, "mine"]] {
        assert!(h1.fail(command).unwrap().contains("rconctl service update"), "{command:?}");
    }
    let ends = [(&["stop"][..], TaskState::Complete), (&["kill"], TaskState::Failed), (&["rm", "--force"], TaskState::Failed)];
    for (sequence, (verb, state)) in (1..).zip(ends) {
        h1.run(&[verb, &[&task_in(&cluster, "web", sequence, TaskState::Running).container]].concat()).unwrap();
        task_in(&cluster, "web", sequence, state);
    }
    task_in(&cluster, "web", 4, TaskState::Running);
    assert!(h1.fail(&["start", &first.container]).unwrap().contains("rconctl service update --force web"));
}

#[test]
fn a_replacement_is_held_at_ready_for_the_restart_delay() {
    if !machine_can() {
        return;
    }
    let cluster = cluster(1);
    create(&cluster, "web", "--restart-delay 1h", SERVER);
    crash(&cluster, &task_in(&cluster, "web", 1, TaskState::Running));
    container_is(&cluster, &task_in(&cluster, "web", 2, TaskState::Ready), "created");
}

#[test]
fn a_stopping_task_drains_its_connections_before_the_signal_and_is_killed_after_the_grace_period() {
    if !machine_can() {
        return;
    }
    let cluster = cluster(1);
    let h1 = cluster.rconctl("h1");
    let script = "trap 'echo signalled' TERM; nc -ll -p 7 -e cat & while true; do sleep 0.1; done";
    create(&cluster, "echo", "--stop-drain 1h --stop-grace-period 1s --update-order start-first", script);
    let old = task_in(&cluster, "echo", 1, TaskState::Running);
    let namespace = cluster.network_of("h1", &old.container);
    let mut client = eventually("the task listens", || Ok(inside(&namespace, || TcpStream::connect("127.0.0.1:7"))?));
    client.set_read_timeout(Some(Duration::from_secs(10))).unwrap();

    h1.run(&["service", "update", "--detach", "--force", "echo"]).unwrap();
    eventually("the old task drains", || {
        ensure!(std::fs::read_to_string(cluster.lab.daemon_log("h1"))?.contains("draining and stopping the task"));
        Ok(())
    });
    client.write_all(b"?").unwrap();
    client.read_exact(&mut [0]).unwrap();
    assert_eq!(h1.run(&["logs", &old.container]).unwrap(), "");

    drop(client);
    assert_eq!(task_in(&cluster, "echo", 1, TaskState::Shutdown).status.exit_code, Some(137));
    assert_eq!(h1.run(&["logs", &old.container]).unwrap(), "signalled");
}
