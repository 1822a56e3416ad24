//! A node that loses `engine.redb` while a task runs.

use std::fs;

use rcon_proto::v1::TaskState;
use rcon_tests::{eventually, machine_can};

use super::{SERVER, cluster, create, exec, task_in, tasks};

#[test]
fn a_task_without_a_record_keeps_its_slot_and_is_stopped_before_its_replacement_starts() {
    if !machine_can() {
        return;
    }
    let cluster = cluster(1);
    let h1 = cluster.rconctl("h1");
    let script = "trap 'echo stop >>/data/log; exit 0' TERM; echo start >>/data/log; while :; do sleep 0.1; done";
    create(&cluster, "db", "--restart-delay 0s --mount source=data,target=/data", script);
    task_in(&cluster, "db", 1, TaskState::Running);
    let data = cluster.lab.status().unwrap().hosts[0].data_dir.clone();
    eventually("the task has begun its log", || Ok(fs::metadata(data.join("volumes/data/_data/log"))?));

    cluster.lab.kill("h1", None).unwrap();
    fs::write(data.join("engine.redb"), b"").unwrap();
    cluster.lab.start("h1").unwrap();
    eventually("the manager answers", || h1.run(&["service", "ls"]));
    // By the time this one runs, the node has reported on all its tasks.
    create(&cluster, "witness", "", SERVER);
    task_in(&cluster, "witness", 1, TaskState::Running);
    let states: Vec<_> = tasks(&cluster, "db").unwrap().iter().map(|task| task.status.state()).collect();
    assert_eq!(states, [TaskState::Running]);

    h1.run(&["service", "update", "--detach", "--force", "db"]).unwrap();
    let second = task_in(&cluster, "db", 2, TaskState::Running);
    task_in(&cluster, "db", 1, TaskState::Shutdown);
    eventually("the two never overlapped", || {
        let log = exec(&cluster, &second, "cat /data/log")?;
        anyhow::ensure!(log == "start\nstop\nstart", "{log}");
        Ok(())
    });
}
