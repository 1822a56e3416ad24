//! Starts, configures and stops `rcond peer-paths`, as a step of the network's reconciliation.

use std::{path::Path, sync::Arc};

use rcon_net::TunnelTables;
use rcon_netplan::{EncryptedBackend, names::OVERLAY_NAMESPACE};
use rcon_peer_paths::control::{self, Backend, Tables};
use rcon_proto::v1::Assignments;
use rcon_types::Failure;
use tokio::net::UnixStream;

use super::{Access, Locations, RelayHelpers, http_proxy, tables};
use crate::helpers::{Helper, process_of};

/// What the reconcile loop knows of `rcond peer-paths`.
pub struct PathsControl {
    helpers: Arc<RelayHelpers>,
    backend: Backend,
    /// The addresses of the HTTP proxy in the latest tables.
    proxy_addresses: Vec<std::net::SocketAddr>,
    /// The access with which the latest reconciliation has left the process running.
    running: Option<Access>,
    /// The tables that a process has taken, and its pid.
    sent: Option<(Tables, i32)>,
    /// What the latest tables were made with.
    locations: Locations,
}

impl PathsControl {
    /// For a host with this WireGuard. `tunnel_socket` is that of `rcond tunnel`.
    #[must_use]
    pub fn new(helpers: Arc<RelayHelpers>, backend: EncryptedBackend, run_dir: &Path, tunnel_socket: &Path) -> Self {
        let backend = match backend {
            EncryptedBackend::Userspace => Backend::Userspace { socket: tunnel_socket.to_owned() },
            EncryptedBackend::Kernel => Backend::Kernel { namespace: run_dir.join("netns").join(OVERLAY_NAMESPACE) },
        };
        Self { helpers, backend, proxy_addresses: Vec::new(), running: None, sent: None, locations: Locations::default() }
    }

    pub(crate) fn helpers(&self) -> &RelayHelpers {
        &self.helpers
    }

    /// The tables for these assignments and the tunnel's tables; `None` if the process need not run.
    #[must_use]
    pub(crate) fn tables(&mut self, set: &Assignments, tunnel: Option<&TunnelTables>) -> Option<Tables> {
        self.locations.clone_from(&self.helpers.locations.borrow());
        tables::paths(set, tunnel?, &self.backend, &self.locations)
    }

    /// Makes the process follow [`PathsControl::tables`]. WireGuard must have its peers by now.
    ///
    /// # Errors
    /// When the process does not start or answer.
    pub(crate) async fn reconcile(&mut self, tables: Option<Tables>) -> Result<(), Failure> {
        let (helper, before) = (&self.helpers.paths, self.sent.take());
        self.running = None;
        let Some(mut tables) = tables else {
            let Some(mut stream) = helper.running().await else { return Ok(()) };
            return control::stop(&mut stream).await;
        };
        self.proxy_addresses = self.helpers.proxy_addresses.borrow().to_vec();
        tables.proxies = http_proxy::tunnels(&tables.relays, &self.proxy_addresses, &self.locations);
        let access = self.helpers.access.borrow().clone();
        if let Access::Member(credentials) = &access {
            tables.credentials = Some(credentials.clone());
        }
        // Tables without credentials would end the relay connections that have outlived the previous daemon.
        let has_relays = async { self.helpers.paths_status().await.is_some_and(|status| !status.peers.is_empty()) };
        if access != Access::Unknown || !has_relays.await {
            let stream = helper.connect().await?;
            let mut pid = process_of(&stream);
            if before.is_none_or(|(sent, to)| sent != tables || Some(to) != pid) {
                pid = send(helper, stream, &tables, helper.connect()).await?;
            }
            self.sent = pid.map(|pid| (tables, pid));
        }
        self.running = Some(access);
        Ok(())
    }

    /// Waits until the process needs another [`PathsControl::reconcile`]: it is outdated, or credentials or addresses have changed.
    pub(crate) async fn outdated(&self) {
        let Some(used) = &self.running else { return std::future::pending().await };
        let mut proxy = self.helpers.proxy_addresses.subscribe();
        let (mut access, mut locations) = (self.helpers.access.subscribe(), self.helpers.locations.subscribe());
        tokio::select! {
            _ = proxy.wait_for(|addresses| *addresses != self.proxy_addresses) => {}
            () = self.helpers.paths.outdated() => {}
            _ = access.wait_for(|access| access != used) => {}
            _ = locations.wait_for(|locations| *locations != self.locations) => {}
        }
    }
}

/// Returns the pid of the process that has taken the tables. `restart` is awaited only if the first process ends over them, as it does when
/// its broker is confined to another WireGuard backend.
async fn send(
    helper: &Helper,
    mut stream: UnixStream,
    tables: &Tables,
    restart: impl Future<Output = Result<UnixStream, Failure>>,
) -> Result<Option<i32>, Failure> {
    if let Err(failure) = control::set_tables(&mut stream, tables.clone()).await {
        if helper.answers().await {
            return Err(failure);
        }
        stream = restart.await?;
        control::set_tables(&mut stream, tables.clone()).await?;
    }
    Ok(process_of(&stream))
}

#[cfg(test)]
mod tests {
    use std::{cell::Cell, time::Duration};

    use tokio::time::{sleep, timeout};

    use super::*;
    use crate::helpers::Supervisor;

    #[tokio::test]
    async fn tables_go_to_a_new_process_only_if_the_old_one_ends_over_them() {
        let run = tempfile::tempdir().unwrap();
        let (helper, starts) = (Supervisor::new(run.path(), run.path(), true, false).peer_paths, Cell::new(0));
        let start = async || {
            starts.set(starts.get() + 1);
            let options = rcon_peer_paths::Options { socket: helper.socket().to_owned() };
            tokio::task::spawn_local(rcon_peer_paths::run(options, std::future::pending()));
            while !helper.answers().await {
                sleep(Duration::from_millis(5)).await;
            }
            Ok::<_, Failure>(helper.running().await.unwrap())
        };
        let daemon = async {
            start().await.unwrap();
            let backends =
                [Backend::Userspace { socket: run.path().join("tunnel.sock") }, Backend::Kernel { namespace: run.path().join("netns") }];
            for (backend, expected_starts) in backends.into_iter().zip([1, 2]) {
                let tables = Tables {
                    node: rcon_types::NodeId::from_bytes([1; 16]),
                    vtep: [10, 0, 0, 1].into(),
                    behind_nat: false,
                    private_key_file: run.path().join("missing.key"),
                    wireguard_port: 0,
                    backend,
                    peers: Vec::new(),
                    relays: Vec::new(),
                    credentials: None,
                    proxies: Vec::new(),
                };
                // Only a process that accepts the backend gets as far as the key.
                let refusal = send(&helper, helper.running().await.unwrap(), &tables, start()).await.unwrap_err().to_string();
                assert!(refusal.contains("private key") && !refusal.contains("backend"), "{refusal}");
                assert_eq!(starts.get(), expected_starts);
            }
        };
        timeout(Duration::from_secs(60), tokio::task::LocalSet::new().run_until(daemon)).await.unwrap();
    }
}
