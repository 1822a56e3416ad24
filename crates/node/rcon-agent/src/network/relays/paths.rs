//! Starts, configures and stops `rcond peer-paths`, as a step of the network's reconciliation.

use std::{path::Path, sync::Arc};

use rcon_net::TunnelTables;
use rcon_netplan::{EncryptedBackend, names::OVERLAY_NAMESPACE};
use rcon_peer_paths::control::{self, Backend, Tables};
use rcon_proto::v1::Assignments;
use rcon_types::Failure;

use super::{Access, RelayHelpers, tables};
use crate::network::helpers::process_of;

/// What the reconcile loop knows of `rcond peer-paths`.
pub struct PathsControl {
    helpers: Arc<RelayHelpers>,
    backend: Backend,
    /// The access with which the latest reconciliation has left the process running.
    running: Option<Access>,
    /// The tables that a process has taken, and its pid.
    sent: Option<(Tables, i32)>,
}

impl PathsControl {
    /// For a host with this WireGuard. `tunnel_socket` is that of `rcond tunnel`.
    #[must_use]
    pub fn new(helpers: Arc<RelayHelpers>, backend: EncryptedBackend, run_dir: &Path, tunnel_socket: &Path) -> Self {
        let backend = match backend {
            EncryptedBackend::Userspace => Backend::Userspace { socket: tunnel_socket.to_owned() },
            EncryptedBackend::Kernel => Backend::Kernel { namespace: run_dir.join("netns").join(OVERLAY_NAMESPACE) },
        };
        Self { helpers, backend, running: None, sent: None }
    }

    /// The tables for these assignments and the tunnel's tables; `None` if the process need not run.
    #[must_use]
    pub fn tables(&self, set: &Assignments, tunnel: Option<&TunnelTables>) -> Option<Tables> {
        tables::paths(set, tunnel?, &self.backend)
    }

    /// Makes the process follow [`PathsControl::tables`]. WireGuard must have its peers by now.
    ///
    /// # Errors
    /// When the process does not start or answer.
    pub async fn reconcile(&mut self, tables: Option<Tables>) -> Result<(), Failure> {
        let (helper, before) = (&self.helpers.paths, self.sent.take());
        self.running = None;
        let Some(mut tables) = tables else {
            let Some(mut stream) = helper.running().await else { return Ok(()) };
            return control::stop(&mut stream).await;
        };
        let access = self.helpers.access.borrow().clone();
        if let Access::Member(credentials) = &access {
            tables.credentials = Some(credentials.clone());
        }
        // Tables without credentials would end the relay connections that have outlived the previous daemon.
        let has_relays = async { self.helpers.paths_status().await.is_some_and(|status| !status.peers.is_empty()) };
        if access != Access::Unknown || !has_relays.await {
            let mut stream = helper.connect().await?;
            let sent = process_of(&stream).map(|pid| (tables.clone(), pid));
            let is_new = sent.is_none() || sent != before;
            if is_new && let Err(failure) = control::set_tables(&mut stream, tables.clone()).await {
                if helper.answers().await {
                    return Err(failure);
                }
                // It has ended, as it does when its broker is confined to another WireGuard backend.
                control::set_tables(&mut helper.connect().await?, tables).await?;
            } else {
                self.sent = sent;
            }
        }
        self.running = Some(access);
        Ok(())
    }

    /// Waits until the process needs another [`PathsControl::reconcile`]: it is outdated, or the node's credentials have changed.
    pub async fn outdated(&self) {
        let Some(used) = &self.running else { return std::future::pending().await };
        let mut access = self.helpers.access.subscribe();
        tokio::select! {
            () = self.helpers.paths.outdated() => {}
            _ = access.wait_for(|access| access != used) => {}
        }
    }
}
