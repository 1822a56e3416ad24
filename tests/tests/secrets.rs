//! Secrets and configs: their verbs, their files in tasks, their versions, and who never sees them.

mod confidentiality;
mod delivery;
mod verbs;
mod versions;

use anyhow::ensure;
use rcon_tests::{Cluster, IMAGE, eventually};

/// Ends at once on the stop signal.
const IDLE: &str = "trap 'exit 0' TERM; while :; do sleep 0.1; done";

/// A cluster whose manager is h1, with the image on every host.
fn cluster(hosts: usize) -> Cluster {
    let cluster = Cluster::one_manager(hosts);
    (1..=hosts).for_each(|number| cluster.import_image(&format!("h{number}")));
    cluster
}

/// Runs a line of shell on a host.
fn shell(cluster: &Cluster, host: &str, line: &str) -> anyhow::Result<String> {
    Ok(cluster.lab.run(host, &["sh", "-ec", line])?.success()?)
}

/// Runs `rconctl COMMAND -` on h1 with `data` on standard input.
fn put(cluster: &Cluster, command: &str, data: &str) -> anyhow::Result<String> {
    Ok(cluster.lab.run("h1", &["sh", "-c", &format!(r#"printf %s "$0" | rconctl {command} -"#), data])?.success()?)
}

/// Creates a service that runs `script`, without waiting for it. `flags` are separated by spaces.
fn create(cluster: &Cluster, name: &str, flags: &str, script: &str) {
    let line = format!("service create -d --no-resolve-image --update-monitor 0s --rollback-monitor 0s --name {name} {flags}");
    let flags: Vec<&str> = line.split_whitespace().collect();
    cluster.rconctl("h1").run(&[&flags[..], &[IMAGE, "sh", "-c", script]].concat()).unwrap();
}

/// What a line of shell prints in the running task of a slot.
fn inside(cluster: &Cluster, slot: &str, line: &str) -> anyhow::Result<String> {
    cluster.rconctl("h1").run(&["service", "exec", slot, "sh", "-c", line])
}

/// Waits until a host has this many tmpfs mounts of tasks.
#[track_caller]
fn wait_for_mounts(cluster: &Cluster, host: &str, count: usize) {
    eventually(&format!("{host} has the secrets of {count} tasks"), || {
        let mounts = shell(cluster, host, "cat /proc/mounts")?;
        ensure!(mounts.lines().filter(|line| line.starts_with("tmpfs /run/rcond/secrets/")).count() == count, "{mounts}");
        Ok(())
    });
}
