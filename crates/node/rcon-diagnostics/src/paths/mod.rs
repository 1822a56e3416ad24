//! This node's path to each peer, for `network top`, the doctors, the metrics and the dashboard.

mod helpers;
mod sample;
mod verdict;

use std::{sync::Arc, time::Duration};

use rcon_membership::{members::Member, membership::Membership};
use rcon_networking::networking::Networking;
use rcon_peers::client::Peers;
use rcon_proto::{
    convert,
    reachability::are_behind_different_nats,
    v1::{self, missing_path::Cause, peer_path::Kind},
};
use rcon_rpc::{Channel, tonic::Status, v1::diagnosis_client::DiagnosisClient};

use self::verdict::Facts;

/// How long a relay's node may take to say whether its relay runs.
const RELAY_ANSWER: Duration = Duration::from_secs(2);

/// Reports the paths of this node.
#[derive(Clone)]
pub struct PathReporter {
    /// Has the assignments, the tunnel and the helper processes.
    pub networking: Arc<Networking>,
    /// Knows whether this node is behind NAT.
    pub membership: Arc<Membership>,
    /// The other nodes.
    pub peers: Peers,
}

impl PathReporter {
    /// What this node knows by itself.
    pub async fn report(&self) -> v1::HostPaths {
        let set = self.networking.ledger.current();
        verdict::paths(&set, &self.facts(&set).await)
    }

    /// The missing paths, as far as this node knows them without sending a packet.
    pub(crate) async fn missing(&self) -> Vec<v1::MissingPath> {
        let set = self.networking.ledger.current();
        // A node that finds a path blocked asks for relays, so without them only paths that are coming up are missing.
        if set.relays.is_none() {
            return Vec::new();
        }
        verdict::paths(&set, &self.local_facts(&set).await).missing
    }

    /// The same as `report` with `out_of_reach`. If no relay answers, their nodes are asked why.
    pub(crate) async fn explained(&self) -> v1::HostPaths {
        let set = self.networking.ledger.current();
        self.networking.tunnel.connect_idle(&set, || sample::sample(&set)).await;
        let facts = self.facts(&set).await;
        let mut report = verdict::paths(&set, &facts);
        let without_tunnel = report.missing.iter().filter(|missing| missing.cause() != Cause::PlainOverlay);
        report.out_of_reach = without_tunnel.map(|missing| missing.to.clone()).collect();
        if verdict::without_relay(&set, &facts).is_none() {
            return report;
        }
        let members = self.peers.members().all_or_last().await;
        let own = set.node.as_ref().and_then(|node| facts.public.get(&node.id)).copied();
        let has_path = |member: &Member| report.peers.iter().any(|path| is(member, &path.node_id) && path.kind() != Kind::None);
        let apart = members.iter().filter(|member| are_behind_different_nats(own, member.translated) && !has_path(member));
        report.out_of_reach.extend(apart.map(|member| member.hostname.clone()));
        if report.missing.iter().any(|missing| missing.cause() == Cause::RelayUnreachable)
            && let Some(failure) = self.failed_relay(&report.relays, &members).await
        {
            for missing in report.missing.iter_mut().filter(|missing| missing.cause() == Cause::RelayUnreachable) {
                missing.set_cause(Cause::RelayFailed);
                (missing.reason, missing.hint) = (failure.text.clone(), failure.hint.clone());
            }
        }
        report
    }

    /// Why this node's own relay does not run; `None` if it does, or need not.
    pub(crate) async fn relay_failure(&self) -> Option<v1::Trouble> {
        let failure = self.networking.tunnel.relays.relay_failure().await?;
        let set = self.networking.ledger.current();
        let own = &set.node.as_ref()?.description.as_ref()?.hostname;
        let why = std::iter::once(failure.message).chain(failure.causes).collect::<Vec<_>>().join(": ");
        let hint = failure.hint.unwrap_or_else(|| format!("see the log of rcond on {own}"));
        Some(v1::Trouble { text: format!("the relay on node {own} does not run: {why}"), hint })
    }

    async fn local_facts(&self, set: &v1::Assignments) -> Facts {
        let peers = self.networking.tunnel.all(set).await;
        let sessions = peers.iter().filter(|peer| peer.connected || peer.idle);
        let down = set.peers.iter().chain(&set.mesh_peers).filter(|peer| peer.state() == v1::NodeState::Down);
        let mut facts = Facts {
            behind_nat: self.membership.view().is_some_and(|view| view.link.is_behind_nat()),
            sessions: sessions.map(|peer| (convert::id_bytes(peer.node), peer.endpoint)).collect(),
            idle: peers.iter().filter(|peer| peer.idle).map(|peer| convert::id_bytes(peer.node)).collect(),
            down: down.map(|peer| peer.node_id.clone()).collect(),
            ..Default::default()
        };
        if let Some(relays) = &set.relays {
            let processes = &self.networking.tunnel.relays;
            let (paths, relay) = tokio::join!(processes.paths_status(), processes.relay_status());
            facts.helper_error = paths.as_ref().map_or_else(|| Some("it does not answer".to_owned()), |status| status.error.clone());
            facts.helpers = paths.map(|status| helpers::from_paths(status, &relays.nodes)).unwrap_or_default();
            facts.helpers.relay = relay.map(helpers::from_relay);
        }
        facts
    }

    async fn facts(&self, set: &v1::Assignments) -> Facts {
        let mut facts = self.local_facts(set).await;
        // Public addresses are not in the assignments, and only a node behind NAT has to compare them.
        if facts.behind_nat {
            for member in self.peers.members().all_or_last().await.iter() {
                facts.public.extend(member.translated.map(|address| (convert::id_bytes(member.id), address)));
                facts.down.extend((!member.is_ready).then(|| convert::id_bytes(member.id)));
            }
        }
        facts
    }

    /// The first failure that the node of one of these relays reports.
    async fn failed_relay(&self, relays: &[v1::RelayConnection], members: &[Member]) -> Option<v1::Trouble> {
        if let Some(own) = self.relay_failure().await {
            return Some(own);
        }
        let own = self.peers.members().own().map(|own| own.node_id());
        let is_relay = |member: &&Member| Some(member.id) != own && relays.iter().any(|relay| is(member, &relay.node_id));
        let mut answers = self.peers.call_all(members.iter().filter(is_relay).cloned().collect(), RELAY_ANSWER, relay_failure_of).await;
        answers.sort_by_key(|(member, _)| member.id);
        answers.into_iter().find_map(|(_, answer)| answer.ok()?)
    }
}

fn is(member: &Member, id: &[u8]) -> bool {
    member.id.to_bytes()[..] == *id
}

async fn relay_failure_of(channel: Channel) -> Result<Option<v1::Trouble>, Status> {
    Ok(DiagnosisClient::new(channel).check_relay(v1::CheckRelayRequest {}).await?.into_inner().failure)
}
