//! The named volumes of services: a task runs where its data is, or says why it cannot.

mod archives;
mod binds;
mod changes_during_moves;
mod destinations;
mod host_writes;
mod identity;
mod mistakes;
mod moves;
mod one_writer;
mod placement;
mod protection;
mod replacing;
mod restores;
mod standby;

use anyhow::{Context, ensure};
use rcon_tests::{Cluster, IMAGE, Rconctl, eventually, machine_can};

/// Adds a line to `/data/starts`, and runs until it is stopped.
const SERVER: &str = "sh -c 'echo started >>/data/starts; exec sleep 1000'";
/// The size of a file that is still being read while the first part is on its way. The queues and windows between two nodes hold about 6 MB.
const LARGE_BYTES: u64 = 16_000_000;

/// The manager h1 and workers, each with the image.
fn cluster(hosts: usize) -> Option<Cluster> {
    let cluster = machine_can().then(|| Cluster::one_manager(hosts))?;
    (1..=hosts).for_each(|number| cluster.import_image(&format!("h{number}")));
    Some(cluster)
}

/// Creates a service that mounts the volume `data`.
fn create(manager: Rconctl<'_>, name: &str, flags: &str) {
    let common = "--detach --no-resolve-image --stop-signal KILL --restart-delay 100ms --reschedule-after 3s --mount src=data,dst=/data";
    manager.line(&format!("service create --name {name} {common} --update-monitor 1s {flags} {IMAGE} {SERVER}")).unwrap();
}

/// Runs the service `db` on h2, with nothing but its volume to keep it there.
fn create_on_h2(cluster: &Cluster, flags: &str) {
    let h1 = cluster.rconctl("h1");
    let others: Vec<String> = h1.nodes().unwrap().into_iter().map(|node| node.name).filter(|name| name != "h2").collect();
    let set = |availability: &str| {
        others.iter().for_each(|node| drop(h1.line(&format!("node update --availability {availability} {node}")).unwrap()))
    };
    set("pause");
    create(h1, "db", flags);
    wait_for_db(h1, "h2", 1);
    set("active");
}

/// Waits until `db` runs on a node, with a volume that has seen this many starts.
#[track_caller]
fn wait_for_db(manager: Rconctl<'_>, node: &str, starts: usize) {
    eventually(&format!("db runs on {node} after {starts} starts"), || {
        let tasks = manager.tasks("db")?;
        ensure!(tasks.iter().filter(|task| task.is_running()).map(|task| task.node.as_str()).eq([node]), "{tasks:#?}");
        let seen = manager.line("service exec db.1 cat /data/starts")?.lines().count();
        ensure!(seen == starts, "{seen} starts");
        Ok(())
    });
}

/// Waits until a pending or running task of `db` names a command that starts with these words, and returns it without `rconctl`.
#[track_caller]
fn advised(manager: Rconctl<'_>, start: &str) -> String {
    eventually(&format!("db advises `{start}`"), || {
        let tasks = manager.tasks("db")?;
        let mut commands = tasks.iter().filter(|task| task.state == "Pending" || task.is_running()).flat_map(|task| task.error.split('`'));
        commands
            .find_map(|text| text.strip_prefix("rconctl ").filter(|command| command.starts_with(start)))
            .map(str::to_owned)
            .with_context(|| format!("{tasks:#?}"))
    })
}

/// Waits until `volume ls --cluster` has these rows, as `NAME NODE SLOTS CONDITION`.
#[track_caller]
fn wait_for_volumes(manager: Rconctl<'_>, expected: &[&str]) {
    eventually("the volumes are as expected", || {
        let listed = manager.run(&["volume", "ls", "--cluster", "--format", "{{.Name}} {{.Node}} {{.Slots}} {{.Condition}}"])?;
        let rows: Vec<String> = listed.lines().map(|row| row.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
        ensure!(rows == expected, "{rows:#?}");
        Ok(())
    });
}

/// The path of a file in the lab's directory, which all hosts see.
fn lab_file(cluster: &Cluster, name: &str) -> String {
    cluster.lab.directory().join(name).display().to_string()
}
