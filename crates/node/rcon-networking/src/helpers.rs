//! The supervisor of the six helper processes: it starts them when they are needed, finds them again, and replaces them.
//!
//! They outlive the agent. Each serves a unix socket in the run directory; whoever answers there is the running one. A helper is
//! started in a session of its own with its output appended to a file, so that nothing of the agent is held by it.
//!
//! One that runs another program than the agent is from before an upgrade. It gets a successor, which takes its sockets over. If that
//! fails, the old one goes on, and the handover is retried with backoff.

mod helper;
mod launcher;
mod watchdog;

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use rcon_netplan::{dns::SNAPSHOT_FILE, names::OVERLAY_NAMESPACE};
use rcon_types::Failure;

pub use self::helper::Helper;
use self::launcher::Launcher;
pub(crate) use self::launcher::process_of;

/// All helpers of a host.
pub struct Supervisor {
    /// The process `rcond tunnel`.
    pub tunnel: Arc<Helper>,
    /// The process `rcond dns`.
    pub dns: Arc<Helper>,
    /// The process `rcond relay`.
    pub relay: Arc<Helper>,
    /// The process `rcond ingress`.
    pub ingress: Arc<Helper>,
    pub(crate) peer_relay: Arc<Helper>,
    pub(crate) peer_paths: Arc<Helper>,
}

impl Supervisor {
    /// Nothing is started yet.
    #[must_use]
    pub fn new(data_dir: &Path, run_dir: &Path, batch_cipher: bool, access_log: bool) -> Self {
        let flag = |name: &str, path: &Path| format!("--{name}={}", path.display());
        let helper = |role, mut arguments: Vec<String>, anchors| {
            let socket = run_dir.join(format!("{role}.sock"));
            arguments.insert(0, flag("socket", &socket));
            Arc::new(Helper::new(Launcher { role, arguments, anchors, socket, log: run_dir.join(format!("{role}.log")) }))
        };
        let (keys, snapshot) = (data_dir.join("identity"), data_dir.join(SNAPSHOT_FILE));
        let overlay = run_dir.join("netns").join(OVERLAY_NAMESPACE);
        let mut tunnel = vec![flag("state", &tunnel_state(data_dir)), flag("namespace", &overlay), flag("keys", &keys)];
        tunnel.extend((!batch_cipher).then(|| "--no-batch-cipher".to_owned()));
        let mut ingress = vec![flag("namespace", &overlay)];
        ingress.extend(access_log.then(|| flag("access-log", &data_dir.join("ingress"))));
        Self {
            tunnel: helper("tunnel", tunnel, vec![keys, data_dir.join("disk-reserve")]),
            dns: helper("dns", vec![flag("snapshot", &snapshot)], vec![snapshot.with_file_name(".")]),
            relay: helper("relay", Vec::new(), Vec::new()),
            ingress: helper("ingress", ingress, vec![overlay]),
            peer_relay: helper("peer-relay", Vec::new(), Vec::new()),
            peer_paths: helper("peer-paths", Vec::new(), Vec::new()),
        }
    }

    /// Probes all helpers for hangs. Never returns.
    pub async fn watch(self: Arc<Self>) {
        futures::future::join_all(self.all().map(Helper::watch)).await;
    }

    /// A warning for each process that hangs, and for each outdated one that still runs because its successor failed.
    pub async fn warnings(&self) -> Vec<Failure> {
        let mut failures = Vec::new();
        for helper in self.all() {
            failures.extend(helper.warnings().await);
        }
        failures
    }

    /// A failure for each process that hangs now.
    #[must_use]
    pub fn hangs(&self) -> Vec<Failure> {
        self.all().into_iter().filter_map(|helper| helper.watchdog.warning()).collect()
    }

    /// A failure for each process that was killed within the last minute, because it hung.
    #[must_use]
    pub fn recent_kills(&self) -> Vec<Failure> {
        self.all().into_iter().filter_map(|helper| helper.watchdog.recent_kill()).collect()
    }

    fn all(&self) -> [&Helper; 6] {
        [&self.tunnel, &self.dns, &self.relay, &self.ingress, &self.peer_relay, &self.peer_paths]
    }
}

/// Where the tunnel keeps the tables in force.
pub fn tunnel_state(data_dir: &Path) -> PathBuf {
    data_dir.join("tunnel/tables.json")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tunnel_is_outdated_when_the_disk_reserve_is_created_after_its_start() {
        let data = tempfile::tempdir().unwrap();
        let tunnel = Supervisor::new(data.path(), data.path(), true, false).tunnel;
        let replenished = || rcon_disk::Reserve::of(data.path()).replenish().map(|()| tunnel.launcher.command_line()).unwrap();
        let (without, with) = (tunnel.launcher.command_line(), replenished());
        assert_ne!(without, with);
        assert_eq!(replenished(), with);
    }

    #[test]
    fn the_sockets_have_the_names_that_the_protocols_state() {
        let helpers = Supervisor::new(Path::new("data"), Path::new("run"), true, false);
        assert_eq!(helpers.dns.socket(), Path::new("run").join(rcon_netplan::dns::SOCKET_FILE));
        assert_eq!(helpers.relay.socket(), Path::new("run").join(rcon_netplan::relay::SOCKET_FILE));
    }
}
