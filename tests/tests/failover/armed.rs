//! What the tests of `failover: auto` on three managers share. The service is `db`, and its volume `data`.

use anyhow::{Context, ensure};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use rcon_lab::process::{self, ProcessId};
use rcon_tests::{Cluster, Database, eventually, eventually_within};

pub const MANAGERS: [&str; 3] = ["h1", "h2", "h3"];
pub const MAX_LOSS_S: u64 = 30;

/// The option of `service create` that mounts the volume.
pub fn mount(target: &str) -> String {
    let labels = ["=1", ".size=256M", ".interval=1s", ".failover=auto", ".failover-after=5s", &format!(".max-loss={MAX_LOSS_S}s")];
    format!("--mount src=data,dst={target},{}", labels.map(|label| format!("volume-label=rcon.standby{label}")).join(","))
}

/// Waits until the volume on `primary` is armed, and returns the host of its standby. The recovery point must be newer than this call,
/// so that no report from before a fault counts.
#[track_caller]
pub fn wait_until_armed(cluster: &Cluster, primary: &str) -> String {
    let began_ms = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as u64;
    eventually_within(Database::DEADLINE, &format!("the volume on {primary} is armed"), || {
        let view = replication(cluster, primary)?;
        ensure!(view["Armed"] == true && view["RecoveryPointMs"].as_u64() > Some(began_ms), "{view:#}");
        view["Standby"].as_str().map(str::to_owned).context("it has no standby")
    })
}

/// The replication of the volume on `primary`, as that host reports it.
pub fn replication(cluster: &Cluster, primary: &str) -> anyhow::Result<serde_json::Value> {
    let rows = cluster.rconctl(primary).rows(&["volume", "ls", "--cluster"])?;
    let row = rows.iter().find(|row| row["Name"] == "data" && row["Node"] == primary && row["Replication"]["Primary"] == primary);
    row.map(|row| row["Replication"].clone()).with_context(|| format!("{rows:#?}"))
}

/// Transfers the leadership to a host, unless it has it.
#[track_caller]
pub fn elect(cluster: &Cluster, host: &str) {
    let manager = cluster.rconctl(host);
    eventually(&format!("{host} leads"), || {
        if manager.leader()? != host {
            manager.line(&format!("node transfer-leader {host}"))?;
        }
        ensure!(manager.leader()? == host, "another manager leads");
        Ok(())
    });
}

/// Stops and starts the daemon of a host, as an upgrade does.
#[track_caller]
pub fn restart_daemon(cluster: &Cluster, host: &str) {
    stop_daemon(cluster, host, Signal::SIGTERM);
    cluster.lab.start(host).unwrap();
}

/// Sends a signal to the daemon of a host, and waits until it has exited.
#[track_caller]
pub fn stop_daemon(cluster: &Cluster, host: &str, signal: Signal) {
    let init = cluster.lab.status().unwrap().hosts.into_iter().find(|known| known.name == host).unwrap().pid.unwrap();
    let pid = process::in_pid_namespace_of(init).unwrap().into_iter().find(|one| one.pid != init && one.is_called("rcond")).unwrap().pid;
    let daemon = ProcessId::of(pid).unwrap();
    kill(Pid::from_raw(pid), signal).unwrap();
    eventually_within(Database::DEADLINE, &format!("rcond on {host} has exited"), || {
        ensure!(!daemon.is_alive(), "it runs");
        Ok(())
    });
}
