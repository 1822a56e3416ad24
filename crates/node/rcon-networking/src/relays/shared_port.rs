//! Tells the reconcile loop which port the relay has, so that the proxy for routes gives up 443 only to a relay that can take it.

use std::{
    io,
    net::{Ipv4Addr, UdpSocket},
    time::Duration,
};

use rcon_proto::{relays::open_port, v1::Assignments};
use tokio::time::timeout;

use super::RelayHelpers;

/// How long a reconciliation waits for the relay to follow a change of its port.
const WAIT: Duration = Duration::from_secs(3);

/// What the relay's loop has last carried out.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Followed {
    revision: u64,
    port: Option<u16>,
    /// Whether the relay does not run, or another program has its UDP port. It would not take the port from the proxy then.
    is_blocked: bool,
}

impl RelayHelpers {
    /// The port that the operator has set, if this node's relay has it or waits only for its TCP side.
    ///
    /// Waits until the relay follows `set`. So the port is open when `swarm update` returns, and closed before the proxy binds it again.
    pub async fn shared_port(&self, set: &Assignments) -> Option<u16> {
        set.cluster.as_ref().filter(|cluster| cluster.relay_port != 0)?;
        let (port, mut changes) = (open_port(set), self.followed.subscribe());
        // A relay that is late is reported by its own loop.
        let _ = timeout(WAIT, changes.wait_for(|followed| followed.port == port || followed.revision >= set.revision)).await;
        port.filter(|_| !self.followed.borrow().is_blocked)
    }

    pub(super) async fn note_followed(&self, set: &Assignments) {
        let port = open_port(set);
        let is_taken = |port| UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port)).is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse);
        // Asked after that test, or a relay that has just bound the port would count as another program.
        let is_unbound = async { self.relay_status().await.is_some_and(|status| status.port.is_none()) };
        let is_missing = port.is_some() && self.relay.running().await.is_none();
        let is_blocked = is_missing || (port.is_some_and(is_taken) && is_unbound.await);
        if self.followed.send_replace(Followed { revision: set.revision, port, is_blocked }).is_blocked != is_blocked
            && set.ingress.is_some()
        {
            self.shared_port_changed.notify_one();
        }
    }
}
