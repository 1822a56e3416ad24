//! A node's side of tasks: their containers, their statuses, and what happens to them when the node or the managers are in trouble.

mod drain;
mod life_cycle;
mod lost_records;
mod node;
mod privileges;
mod trouble;

use anyhow::{Context, ensure};
use rcon_proto::v1::{self, TaskState};
use rcon_rpc::v1::services_client::ServicesClient;
use rcon_tests::{Cluster, IMAGE, eventually};

/// Ends at once on the stop signal, and with 7 when the file `/crash` appears.
const SERVER: &str = "trap 'exit 0' TERM; echo started; while ! rm /crash 2>/dev/null; do sleep 0.1; done; exit 7";

/// A cluster whose manager is h1, with the image on every host.
fn cluster(hosts: usize) -> Cluster {
    let cluster = Cluster::one_manager(hosts);
    (1..=hosts).for_each(|number| cluster.import_image(&format!("h{number}")));
    cluster
}

/// Creates a service that runs `script`, without waiting for it. `flags` are separated by spaces.
fn create(cluster: &Cluster, name: &str, flags: &str, script: &str) {
    let flags: Vec<&str> = flags.split_whitespace().collect();
    let create = ["service", "create", "--detach", "--no-resolve-image", "--name", name];
    cluster.rconctl("h1").run(&[&create[..], &flags, &[IMAGE, "sh", "-c", script]].concat()).unwrap();
}

/// A task as the manager lists it.
#[derive(Debug, Clone)]
struct Task {
    sequence: u64,
    node: String,
    container: String,
    status: v1::TaskStatus,
}

/// The tasks of a service, by slot and newest first.
fn tasks(cluster: &Cluster, service: &str) -> anyhow::Result<Vec<Task>> {
    let request = v1::ListTasksRequest { services: vec![service.to_owned()], ..Default::default() };
    cluster.with_channel("h1", async |channel| {
        let mut batches = ServicesClient::new(channel).list_tasks(request).await?.into_inner();
        let mut tasks = Vec::new();
        while let Some(batch) = batches.message().await? {
            tasks.extend(batch.tasks.into_iter().map(|view| {
                let v1::Task { sequence, status, .. } = view.task.unwrap_or_default();
                Task { sequence, node: view.node_hostname, container: view.container_id, status: status.unwrap_or_default() }
            }));
        }
        Ok(tasks)
    })
}

/// Waits until the task at this position of a service's only slot is in `state`.
#[track_caller]
fn task_in(cluster: &Cluster, service: &str, sequence: u64, state: TaskState) -> Task {
    eventually(&format!("task {sequence} of {service} is {state:?}"), || {
        let tasks = tasks(cluster, service)?;
        let found = tasks.iter().find(|task| task.sequence == sequence && task.status.state() == state);
        found.cloned().with_context(|| format!("{tasks:?}"))
    })
}

/// A field of a task's container, such as `.State.Pid`.
fn field(cluster: &Cluster, task: &Task, path: &str) -> anyhow::Result<String> {
    cluster.rconctl(&task.node).run(&["container", "inspect", "--format", &format!("{{{{{path}}}}}"), &task.container])
}

/// Waits until the container of a task has this status.
#[track_caller]
fn container_is(cluster: &Cluster, task: &Task, status: &str) {
    eventually(&format!("the task's container is {status}"), || {
        let found = field(cluster, task, ".State.Status")?;
        ensure!(found == status, "{found}");
        Ok(())
    });
}

/// Waits until a command prints nothing.
#[track_caller]
fn becomes_empty(cluster: &Cluster, host: &str, command: &[&str]) {
    eventually(&format!("`{}` on {host} lists nothing", command.join(" ")), || {
        let listed = cluster.rconctl(host).run(command)?;
        ensure!(listed.is_empty(), "{listed}");
        Ok(())
    });
}

fn exec(cluster: &Cluster, task: &Task, script: &str) -> anyhow::Result<String> {
    cluster.rconctl(&task.node).run(&["exec", &task.container, "sh", "-c", script])
}

/// Makes a task that runs [`SERVER`] exit with 7.
fn crash(cluster: &Cluster, task: &Task) {
    // The container may end before the command has.
    cluster.rconctl(&task.node).finish(&["exec", &task.container, "touch", "/crash"]).unwrap();
}
