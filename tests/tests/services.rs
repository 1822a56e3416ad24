//! Services in a cluster: placement, jobs, and what faults do and do not move.

use std::collections::BTreeSet;

use anyhow::ensure;
use rcon_tests::{Cluster, IMAGE, Task, eventually, machine_can};

/// The end of `service create` for a web server that stops at once.
pub const SERVER: &str = "--stop-signal KILL busybox httpd -f -h /www";

pub fn nodes(tasks: &[Task]) -> Vec<&str> {
    let mut nodes: Vec<&str> = tasks.iter().map(|task| task.node.as_str()).collect();
    nodes.sort_unstable();
    nodes
}

/// The ids and process ids of the running containers of a host.
fn processes(cluster: &Cluster, host: &str) -> BTreeSet<String> {
    let inspect = |id: &str| cluster.rconctl(host).run(&["inspect", "--format", "{{.Id}} {{.State.Pid}}", id]).unwrap();
    cluster.rconctl(host).line("ps -q").unwrap().lines().map(inspect).collect()
}

#[test]
fn a_global_service_follows_the_nodes_that_are_eligible() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::hosts(3);
    cluster.init();
    cluster.join("h2", "worker");
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    h1.line(&format!("service create -d --name agent --mode global --constraint node.labels.skip!=yes {SERVER}")).unwrap();
    assert_eq!(nodes(&h1.wait_for_tasks("agent", 2)), ["h1", "h2"]);

    cluster.join("h3", "worker");
    assert_eq!(nodes(&h1.wait_for_tasks("agent", 3)), ["h1", "h2", "h3"]);
    h1.line("node update --label-add skip=yes h2").unwrap();
    assert_eq!(nodes(&h1.wait_for_tasks("agent", 2)), ["h1", "h3"]);
    h1.line("node update --availability drain --wait h3").unwrap();
    assert_eq!(nodes(&h1.wait_for_tasks("agent", 1)), ["h1"]);
}

#[test]
fn the_replicas_of_a_host_that_loses_power_return_elsewhere_and_stay_there() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(3);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    h1.line(&format!("service create -d --name web --replicas 3 -p 8080:80 --reschedule-after 5s {SERVER}")).unwrap();
    assert_eq!(nodes(&h1.wait_for_tasks("web", 3)), ["h1", "h2", "h3"]);

    cluster.lab.off("h3").unwrap();
    let moved = eventually("the task of h3 is replaced", || {
        let tasks = h1.running_tasks("web")?;
        ensure!(tasks.len() == 3 && !nodes(&tasks).contains(&"h3"), "{tasks:#?}");
        Ok(tasks)
    });
    for host in ["h1", "h2"].repeat(6) {
        assert_eq!(cluster.page(host).unwrap(), "a page");
    }

    cluster.lab.on("h3").unwrap();
    eventually("h3 publishes the service again", || cluster.page("h3"));
    assert_eq!(processes(&cluster, "h3"), BTreeSet::new());
    assert_eq!(h1.running_tasks("web").unwrap(), moved);
}

#[test]
fn a_change_of_leader_and_a_lost_quorum_move_no_task() {
    if !machine_can() {
        return;
    }
    let (cluster, hosts) = (Cluster::up(3), ["h1", "h2", "h3"]);
    cluster.import_image("h1");
    let h3 = cluster.rconctl("h3");
    h3.line(&format!("service create -d --name web --replicas 3 -p 8080:80 {SERVER}")).unwrap();
    let tasks = h3.wait_for_tasks("web", 3);
    let before = hosts.map(|host| processes(&cluster, host));
    for host in hosts {
        eventually("the service is published", || cluster.page(host));
    }

    h3.line(&format!("node transfer-leader {}", if h3.leader().unwrap() == "h2" { "h1" } else { "h2" })).unwrap();
    cluster.lab.kill("h1", None).unwrap();
    cluster.lab.kill("h2", None).unwrap();
    h3.fail(&["service", "scale", "-d", "web=3"]).unwrap();
    for host in hosts.repeat(3) {
        assert_eq!(cluster.page(host).unwrap(), "a page", "through {host}");
    }
    cluster.lab.start("h1").unwrap();
    cluster.lab.start("h2").unwrap();
    cluster.wait_until_whole(3);

    // Once this task runs, the new leader has planned.
    h3.line(&format!("service create -d --name later --mode replicated-job {IMAGE} true")).unwrap();
    wait_for_completions(&cluster, "later", 1);
    assert_eq!(h3.tasks("web").unwrap(), tasks);
    assert_eq!(hosts.map(|host| processes(&cluster, host)), before);
}

fn wait_for_completions(cluster: &Cluster, job: &str, count: usize) -> Vec<Task> {
    eventually(&format!("{count} tasks of {job} are complete"), || {
        let tasks = cluster.rconctl("h1").tasks(job)?;
        ensure!(tasks.iter().filter(|task| task.state == "Complete").count() == count, "{tasks:#?}");
        Ok(tasks)
    })
}

#[test]
fn a_job_runs_to_completion_and_again_only_when_forced() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    // A task fails if another one runs at the same time.
    let shared = cluster.lab.directory().join("job");
    std::fs::create_dir(&shared).unwrap();
    let script = "mkdir /job/lock && echo done >> /job/log && sleep 0.2 && rmdir /job/lock";
    // A bind would put all tasks on one node.
    let options = format!("volume-opt=type=none,volume-opt=o=bind,volume-opt=device={},volume-label=rcon.shared=true", shared.display());
    let flags = format!("--mode replicated-job --replicas 3 --max-concurrent 1 --mount src=job,dst=/job,{options}");
    h1.line(&format!("service create -q --name batch {flags} {IMAGE} sh -c '{script}'")).unwrap();
    assert_eq!(wait_for_completions(&cluster, "batch", 3).len(), 3);
    assert!(h1.line("service ls --format {{.Replicas}}").unwrap().ends_with("(3/3 completed)"));
    h1.line("service update -q --label-add owner=ops batch").unwrap();
    h1.line("service update -q --force batch").unwrap();
    assert_eq!(std::fs::read_to_string(shared.join("log")).unwrap().lines().count(), 6);

    h1.line(&format!("service create -q --name everywhere --mode global-job {IMAGE} true")).unwrap();
    assert_eq!(nodes(&wait_for_completions(&cluster, "everywhere", 2)), ["h1", "h2"]);
}

#[test]
fn a_slot_with_a_local_volume_stays_on_its_node() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(2);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    let flags = "--name db --stop-signal KILL --mount type=volume,src=data,dst=/data";
    h1.line(&format!("service create -d {flags} {IMAGE} sleep 1000")).unwrap();
    let home = h1.wait_for_tasks("db", 1).remove(0).node;
    h1.line("service exec db.1 sh -c 'echo kept > /data/file'").unwrap();

    h1.line(&format!("node update --availability drain {home}")).unwrap();
    assert_eq!(h1.wait_for_task_error("db", "it stays on the drained node").state, "Running");
    let other = if home == "h1" { "h2" } else { "h1" };
    assert_eq!(cluster.rconctl(other).line("volume ls -q").unwrap(), "");

    h1.line(&format!("node update --availability active {home}")).unwrap();
    assert_eq!(nodes(&h1.wait_for_tasks("db", 1)), [&home]);
    assert_eq!(eventually("the file is read", || h1.line("service exec db.1 cat /data/file")), "kept");
}

#[test]
fn tasks_beyond_a_subnet_say_why_they_wait_and_start_when_addresses_are_free() {
    if !machine_can() {
        return;
    }
    let cluster = Cluster::one_manager(1);
    cluster.import_image("h1");
    let h1 = cluster.rconctl("h1");
    // Five addresses beside the gateway's: two VIPs and three tasks.
    h1.line("network create --driver overlay --subnet 10.77.0.0/29 small").unwrap();
    h1.line(&format!("service create -d --name first --replicas 2 --network small {SERVER}")).unwrap();
    h1.wait_for_tasks("first", 2);
    h1.line(&format!("service create -d --name second --replicas 2 --network small {SERVER}")).unwrap();
    h1.wait_for_tasks("second", 1);
    let waiting = h1.wait_for_task_error("second", "small");
    assert!(waiting.state == "Pending" && waiting.error.contains("address"), "{waiting:?}");

    h1.line("service scale -d first=1").unwrap();
    h1.wait_for_tasks("second", 2);
}
