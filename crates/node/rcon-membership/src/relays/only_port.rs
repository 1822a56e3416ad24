//! Reports whether this worker depends on the relay port, so that the managers refuse to move it.

use std::time::Duration;

use rcon_rpc::{Address, Race};
use rcon_session::limits;
use tokio::time::{Instant, timeout};

use super::RelayUse;

/// How often a worker whose session uses the relay port tries the managers' other ports.
const PROBE_INTERVAL: Duration = Duration::from_secs(60);

impl RelayUse {
    /// Runs for ever. Without a session, the last report stands.
    pub(super) async fn report_only_port(&self) {
        let mut sets = self.networking.ledger.watch();
        let (mut used, mut due) = (0, Instant::now());
        loop {
            if let Some(port) = self.relay_port_of_session() {
                if port != used || port == 0 {
                    // Before the probes, which take seconds where they fail.
                    self.set_only_port(port);
                    (used, due) = (port, Instant::now());
                }
                if port != 0 && Instant::now() >= due {
                    self.set_only_port(if self.reaches_another_port(port).await { 0 } else { port });
                    due = Instant::now() + PROBE_INTERVAL;
                }
            }
            // A new session need not change the assignments.
            let _ = timeout(self.view.link.interval().duration(), sets.changed()).await;
        }
    }

    /// 0 if the session uses another port, or this node is a manager; `None` without a session.
    fn relay_port_of_session(&self) -> Option<u16> {
        let link = &self.view.link;
        let (manager, relay_port) = (link.current()?, self.networking.ledger.current().cluster.as_ref()?.relay_port);
        if relay_port == 0 || link.own().is_some() {
            return Some(0);
        }
        let port = link.addresses(&manager).ok()?.all().first()?.port();
        Some(if u32::from(port) == relay_port { port } else { 0 })
    }

    async fn reaches_another_port(&self, port: u16) -> bool {
        let (link, identity) = (&self.view.link, &*self.view.identity);
        let mut probes = Vec::new();
        for manager in link.candidates() {
            let (Some(node), Ok(addresses)) = (manager.node, link.addresses(&manager)) else { continue };
            let probe = |address: Address| (limits::HEAD_START.0, async move { rcon_rpc::probe(&address, identity, node).await });
            probes.extend(addresses.all().into_iter().filter(|address| address.port() != port).map(probe));
        }
        Race::new(probes).next_success().await.is_some()
    }

    pub(super) fn set_only_port(&self, port: impl Into<u32>) {
        let port = port.into();
        self.description.send_if_modified(|known| std::mem::replace(&mut known.only_port, port) != port);
    }
}
