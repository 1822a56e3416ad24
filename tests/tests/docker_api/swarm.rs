//! Swarm, nodes, services, tasks, secrets and configs.

mod discovery;
mod membership;
mod services;

use rcon_tests::{Client, Cluster, Docker, machine_can};

/// `docker service create` for the tests' image, without its name and command.
const CREATE: &str = "docker service create --no-resolve-image --stop-grace-period 0s --update-monitor 100ms --rollback-monitor 100ms";

/// The current CLI, if this machine can run a lab.
fn cli() -> Option<std::path::PathBuf> {
    machine_can().then(|| Client::CurrentCli.find_or_skip()).flatten()
}

/// A manager h1 and workers, all with the image.
fn cluster(hosts: usize) -> Cluster {
    let cluster = Cluster::one_manager(hosts);
    (1..=hosts).for_each(|number| cluster.import_image(&format!("h{number}")));
    cluster
}

/// What a script that must fail prints on standard error.
#[track_caller]
fn refusal(docker: &Docker<'_>, script: &str) -> String {
    let finished = docker.finish(script).unwrap();
    assert!(!finished.status.success(), "`{script}` succeeded: {}", finished.stdout);
    finished.stderr
}

fn restart_daemon(cluster: &Cluster, host: &str) {
    cluster.lab.kill(host, None).unwrap();
    cluster.lab.start(host).unwrap();
}
