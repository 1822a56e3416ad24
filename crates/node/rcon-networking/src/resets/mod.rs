//! Resets the connections to tasks that were lost with their host, so that their clients reconnect.
//!
//! In: the assignments, after each reconciliation. The connections of this host are compared with them once at the start, and then only
//! where a task of another node has been lost or has ended. That happens beside the reconcile loop, which never waits for it.

mod liveness;

use std::{io, net::SocketAddr, sync::Arc};

use rcon_net::{HostNet, OpenConnections};
use rcon_session::ledger::{Ledger, Validity};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};
use tracing::{info, warn};

use self::liveness::{Liveness, Losses};
use crate::{
    attachments::Table,
    limits,
    reconcile::{Pass, Reconciler},
};

/// What the loop reads and acts on.
pub struct Resets {
    net: HostNet,
    ledger: Arc<Ledger>,
    tables: watch::Receiver<Table>,
    /// `None` until the first comparison.
    liveness: Option<Liveness>,
    /// Where connections have not been compared since a loss.
    losses: Losses,
}

impl Resets {
    /// For the network that the reconciler keeps.
    #[must_use]
    pub fn new(reconciler: &Reconciler) -> Self {
        let (net, ledger, tables) = (reconciler.net.clone(), reconciler.ledger.clone(), reconciler.attachments.watch());
        Self { net, ledger, tables, liveness: None, losses: Losses::default() }
    }

    /// Runs until the reconcile loop ends.
    pub async fn run(mut self, mut passes: watch::Receiver<Pass>) {
        let mut validity = self.ledger.validity();
        // The stored assignments may lack the newest tasks, to which there are connections.
        if validity.wait_for(|validity| *validity == Validity::Confirmed).await.is_err() {
            return;
        }
        loop {
            passes.mark_unchanged();
            let started = Instant::now();
            let compare = move || {
                self.compare();
                self
            };
            let Ok(resets) = rcon_spawn::blocking(compare).await else { return };
            self = resets;
            sleep(limits::RESET_PAUSE.max(started.elapsed() * limits::RESET_PAUSE_FACTOR)).await;
            if passes.changed().await.is_err() {
                return;
            }
        }
    }

    /// Brings `liveness` up to the latest assignments, and notes what they have lost.
    fn follow(&mut self) -> &Liveness {
        let set = self.ledger.current();
        let previous = self.liveness.take_if(|known| known.version != (set.epoch, set.revision));
        self.liveness.get_or_insert_with(|| {
            let next = Liveness::of(&set, previous.as_ref());
            next.add_losses(previous.as_ref(), &mut self.losses);
            next
        })
    }

    fn compare(&mut self) {
        self.follow();
        let Losses { networks, mesh } = std::mem::take(&mut self.losses);
        if mesh {
            let open = OpenConnections::of_router(&self.net.overlay_namespace());
            self.reset("the routing mesh", open, |liveness, _, backend| liveness.is_lost_in_mesh(backend));
        }
        if networks.is_empty() {
            return;
        }
        let table = self.tables.borrow().clone();
        for (id, held) in table.iter().filter(|(_, held)| held.attached.iter().any(|attached| networks.contains(&attached.network_id))) {
            let open = OpenConnections::of_container(&self.net.container_namespace(*id));
            self.reset(&held.name.to_string(), open, |liveness, local, peer| liveness.is_lost_on_overlay(local.ip(), peer.ip()));
        }
    }

    fn reset(&mut self, client: &str, open: io::Result<OpenConnections>, is_lost: fn(&Liveness, SocketAddr, SocketAddr) -> bool) {
        let liveness = self.follow();
        match open.and_then(|open| open.reset(|local, peer| is_lost(liveness, local, peer))) {
            Ok(0) => {}
            Ok(connections) => info!(client, connections, "reset the connections to lost tasks"),
            // The namespace does not exist, or not any more.
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::InvalidInput) => {}
            Err(error) => warn!(client, %error, "could not reset the connections to lost tasks; the kernel needs CONFIG_INET_DIAG_DESTROY"),
        }
    }
}
