//! Reports whether this node needs relays, and passes its credentials on to the helpers that use them.
//!
//! It needs them behind NAT, and from the moment that a peer is found blocked until all its paths have been direct for ten minutes.
//! So does a manager whose public address has changed.

mod blocked;
mod locator;
mod only_port;

use std::{collections::BTreeMap, net::SocketAddr, sync::Arc};

use rcon_networking::{networking::Networking, relays::Access};
use rcon_peer_paths::control::Path;
use rcon_proto::{convert, relays::is_managed, v1};
use rcon_rpc::{batches::collect, tonic::Response};
use rcon_types::NodeId;
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};
use tracing::{info, warn};

use self::blocked::{BlockedPeers, Sample};
use crate::{limits, view::View};

/// Runs for as long as the node is a member.
pub struct RelayUse {
    view: View,
    networking: Arc<Networking>,
    description: watch::Sender<v1::NodeDescription>,
    /// Whether a peer was found blocked.
    blocked: watch::Sender<bool>,
}

impl RelayUse {
    /// Starts from what the node reported last, which holds until it knows better. Call it before the session opens.
    pub fn new(view: View, networking: Arc<Networking>, description: watch::Sender<v1::NodeDescription>) -> Self {
        let node = networking.ledger.current().node.clone().unwrap_or_default();
        view.link.set_behind_nat(node.is_behind_nat());
        let relays = Self { view, networking, description, blocked: watch::Sender::new(node.needs_relay() && !node.is_behind_nat()) };
        relays.describe();
        relays.set_only_port(node.description.map_or(0, |known| known.only_port));
        relays
    }

    /// Follows the node's address, certificate, membership and paths.
    pub async fn run(self) {
        self.adopt_locations().await;
        let watch_paths = async {
            loop {
                if !*self.blocked.borrow() {
                    self.until_a_peer_is_blocked().await;
                    self.blocked.send_replace(true);
                }
                self.until_all_paths_are_direct().await;
                info!("all paths to other nodes are direct again");
                self.blocked.send_replace(false);
            }
        };
        tokio::select! {
            () = self.report() => {}
            () = watch_paths => {}
            () = Box::pin(self.report_only_port()) => {}
            () = Box::pin(self.follow_locations()) => {}
        }
    }

    async fn report(&self) {
        let (mut behind_nat, mut blocked) = (self.view.link.watch_behind_nat(), self.blocked.subscribe());
        let (mut removed, mut passed) = (self.view.removed.clone(), None);
        let mut has_warned = false;
        loop {
            self.describe();
            if !has_warned && self.has_moved() {
                has_warned = true;
                warn!(
                    "this manager was reached at another public address than it advertises. If the advertised one is gone, only encrypted \
                     overlays reach this node: join it again with a DNS name as --advertise-addr"
                );
            }
            let now = (*removed.borrow_and_update(), self.view.identity.replaced());
            if passed.replace(now) != Some(now) {
                let access = if now.0 { Access::Removed } else { Access::Member(self.view.identity.credentials()) };
                self.networking.tunnel.relays.set_access(access);
            }
            tokio::select! {
                Ok(()) = behind_nat.changed() => {}
                Ok(()) = blocked.changed() => {}
                Ok(()) = removed.changed() => {}
                () = sleep(rcon_session::limits::BEAT) => {}
            }
        }
    }

    fn has_moved(&self) -> bool {
        self.networking.ledger.current().node.as_ref().is_some_and(has_another_public_address)
    }

    fn describe(&self) {
        let behind_nat = self.view.link.is_behind_nat();
        let flags = (behind_nat, behind_nat || self.has_moved() || *self.blocked.borrow());
        self.description.send_if_modified(|known| {
            let before = (known.behind_nat, known.needs_relay);
            (known.behind_nat, known.needs_relay) = flags;
            before != flags
        });
    }

    /// Sleeps for a heartbeat interval, which grows with the cluster, and returns its seconds.
    async fn next_sample(&self) -> u32 {
        let interval = self.view.link.interval();
        sleep(interval.duration()).await;
        interval.seconds()
    }

    async fn until_a_peer_is_blocked(&self) {
        let mut peers = BlockedPeers::default();
        loop {
            let elapsed_s = self.next_sample().await;
            let set = self.networking.ledger.current();
            let samples = self.samples(&set).await;
            if let Some(peer) = self.peer_elsewhere(&set, &samples) {
                return info!(peer, "a node cannot be reached at its data address; this node now looks for other paths");
            }
            if !peers.observe(&samples, elapsed_s, set.revision) {
                continue;
            }
            let applied = self.applied_revisions().await;
            if let Some(node) = peers.check(|node| applied.get(&node).copied().unwrap_or(0)) {
                let peer = by_id(&set).get(&node).map(|peer| peer.hostname.clone()).unwrap_or_default();
                return warn!(peer, "WireGuard gets no answer from a node that is up; this node now uses relays where it has to");
            }
        }
    }

    /// The name of a peer for which there is no need to wait until WireGuard's handshakes go unanswered.
    fn peer_elsewhere(&self, set: &v1::Assignments, samples: &[Sample]) -> Option<String> {
        let (peers, known) = (by_id(set), self.locations());
        // A session that such a manager has opened would last only until its address changes.
        let is_at_fallback = |node: NodeId| peers.get(&node).is_some_and(|peer| known.is_at_fallback(node, peer));
        let mut doubtful = samples.iter().filter(|sample| !sample.connected || is_at_fallback(sample.node)).peekable();
        doubtful.peek().filter(|_| self.view.unreachable.borrow().is_none())?;
        let mut own: Vec<_> = crate::addresses::own_interfaces().ok()?.into_values().flatten().collect();
        own.push(self.view.settings.borrow().data_address);
        let peer = doubtful.find_map(|sample| peers.get(&sample.node).filter(|peer| known.is_elsewhere(sample.node, peer, &own)))?;
        Some(peer.hostname.clone())
    }

    /// None while the fault may be this node's own, or no relay could help.
    async fn samples(&self, set: &v1::Assignments) -> Vec<Sample> {
        let is_well = self.view.link.current().is_some() && {
            let pass = self.networking.passes.borrow();
            pass.applied && pass.tunnel_listens
        };
        let Some(own) = set.node.as_ref().filter(|own| is_well && !own.needs_relay()) else { return Vec::new() };
        let mut watched = by_id(set);
        watched.retain(|_, peer| peer.state() == v1::NodeState::Ready && !is_managed(own, peer));
        let peers = self.networking.tunnel.active(set).await.into_iter().filter(|peer| watched.contains_key(&peer.node));
        peers
            .map(|peer| Sample {
                node: peer.node,
                connected: peer.connected,
                rx_bytes: peer.rx_bytes,
                tx_bytes: peer.tx_bytes,
                handshake_ms: peer.last_handshake_ms,
            })
            .collect()
    }

    /// Empty if no manager answers.
    async fn applied_revisions(&self) -> BTreeMap<NodeId, u64> {
        let asking = self.view.link.ask("for the member list", v1::ListMembersRequest::default(), |mut manager, request| async move {
            collect(manager.stream_members(request)).await.map(Response::new)
        });
        let members =
            timeout(rcon_session::limits::MANAGER_ATTEMPT, Box::pin(asking)).await.ok().and_then(Result::ok).unwrap_or_default().members;
        members.iter().filter_map(|member| Some((NodeId::from_slice(&member.node_id).ok()?, member.applied_revision))).collect()
    }

    /// Paths to nodes that are down or behind NAT say nothing of this node.
    async fn until_all_paths_are_direct(&self) {
        let mut direct_s = 0;
        while direct_s < limits::RELAY_WITHDRAWAL.as_secs() {
            let elapsed_s = self.next_sample().await;
            let mut paths = self.networking.tunnel.relays.paths_status().await.unwrap_or_default().peers;
            let set = self.networking.ledger.current();
            let peers = by_id(&set);
            paths.retain(|path| peers.get(&path.node).is_some_and(|peer| peer.state() == v1::NodeState::Ready && !peer.behind_nat));
            // Without path choice, WireGuard knows only the data address.
            let is_plain = |node: NodeId, path: Path| matches!(path, Path::Direct { address } if convert::ip_bytes(address.ip()) == peers[&node].data_address);
            if paths.iter().any(|peer| !is_plain(peer.node, peer.path)) {
                direct_s = 0;
            } else {
                direct_s += u64::from(elapsed_s);
            }
        }
    }
}

impl Drop for RelayUse {
    /// The key of a membership that has ended must not stay in memory, nor reach the helpers of the next one.
    fn drop(&mut self) {
        self.networking.tunnel.relays.set_access(Access::Unknown);
    }
}

/// Whether a manager behind 1:1 NAT, with no name to follow, was last found at an address that it neither has nor advertises. Its data
/// address is then probably stale, which its peers would need half a minute to notice.
fn has_another_public_address(node: &v1::Node) -> bool {
    let Some(own) = node.description.as_ref().filter(|own| !own.local_address.is_empty() && own.advertised_name.is_empty()) else {
        return false;
    };
    let mut reached = node.reached_addresses.iter().filter_map(|address| Some(convert::ip_bytes(address.parse::<SocketAddr>().ok()?.ip())));
    reached.find(|ip| ip.len() == own.data_address.len()).is_some_and(|ip| ip != own.data_address && ip != own.local_address)
}

fn by_id(set: &v1::Assignments) -> BTreeMap<NodeId, &v1::Peer> {
    set.peers.iter().chain(&set.mesh_peers).filter_map(|peer| Some((NodeId::from_slice(&peer.node_id).ok()?, peer))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_foreign_address_of_the_same_family_shows_that_a_nameless_manager_has_moved() {
        let own = v1::NodeDescription {
            data_address: vec![203, 0, 113, 1].into(),
            local_address: vec![10, 0, 0, 1].into(),
            ..Default::default()
        };
        let has_moved = |own: &v1::NodeDescription, reached: &str| {
            has_another_public_address(&v1::Node {
                description: Some(own.clone()),
                reached_addresses: vec![reached.into()],
                ..Default::default()
            })
        };
        assert!(has_moved(&own, "203.0.113.2:1"));
        assert!(!["203.0.113.1:9", "10.0.0.1:1", "[fd00::1]:1", "name:1"].iter().any(|reached| has_moved(&own, reached)));
        assert!(!has_moved(&v1::NodeDescription { advertised_name: "name:1".into(), ..own }, "203.0.113.2:1"));
    }
}
