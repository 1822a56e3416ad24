//! Members as people see them: what the state says, who leads, and what is heard of them now.

use std::collections::BTreeMap;

use rcon_proto::{convert, relays, v1};
use rcon_raft::{MembershipView, Participant};
use rcon_state::State;
use rcon_types::{Failure, NodeId, NodeState};

use crate::{
    admission::Admission,
    liveness::core::Heard,
    reachability::Reachability,
    reports::{heard_everywhere, heard_of},
    shared::Shared,
};

/// What a view is made of besides the state.
struct Sight<'a> {
    admission: &'a Admission,
    membership: MembershipView,
    heard: BTreeMap<NodeId, Heard>,
    own: NodeId,
}

impl<'a> Sight<'a> {
    fn of(shared: &'a Shared, heard: BTreeMap<NodeId, Heard>) -> Self {
        Self { admission: &shared.admission, membership: shared.replica.membership(), heard, own: shared.identity.node_id() }
    }

    fn view(&self, state: &State, id: NodeId, node: &v1::Node) -> v1::NodeView {
        let heard = self.heard.get(&id);
        let participant = self.membership.participants.iter().find(|p| p.node_id == id);
        v1::NodeView {
            node: Some(node.clone()),
            rank: participant.map_or(v1::ManagerRank::None, |p| rank(p, node, self.membership.from_leader)).into(),
            applied_revision: heard.map_or(0, |h| h.applied_revision),
            is_self: id == self.own,
            last_beat_ms: heard.map_or(0, |h| h.silent_ms.max(1)),
            translated_address: heard.and_then(|h| h.translated).map(convert::ip_bytes).unwrap_or_default(),
            out_of_reach: Vec::new(),
            warning: self.admission.warning(id).unwrap_or_default(),
            relay_port: state.cluster().filter(|_| state.relay_nodes().any(|(relay, _)| relay == id)).map_or(0, relays::port),
        }
    }
}

/// What a manager is in Raft.
fn rank(participant: &Participant, node: &v1::Node, from_leader: bool) -> v1::ManagerRank {
    match (participant.leads, participant.votes) {
        (true, _) => v1::ManagerRank::Leader,
        _ if !lives(participant, node, from_leader) => v1::ManagerRank::Unreachable,
        (false, true) => v1::ManagerRank::Reachable,
        (false, false) => v1::ManagerRank::Learner,
    }
}

/// Whether a manager answers: the leader knows at once, others go by what the leader has noted in the state.
pub(super) fn lives(participant: &Participant, node: &v1::Node, from_leader: bool) -> bool {
    match from_leader {
        true => participant.leads || participant.reachable,
        false => participant.leads || convert::node_state(node.state) == NodeState::Ready,
    }
}

pub(crate) async fn list(shared: &Shared, stale: bool) -> Result<v1::ListNodesResponse, Failure> {
    let state = if stale { shared.replica.state() } else { shared.replica.read().await? };
    let sight = Sight::of(shared, heard_everywhere(shared).await);
    let mut nodes: Vec<v1::NodeView> = state.nodes().map(|(id, node)| sight.view(&state, id, node)).collect();
    nodes.sort_by(|a, b| hostname(a).cmp(hostname(b)));
    Ok(v1::ListNodesResponse { nodes, stale })
}

fn hostname(view: &v1::NodeView) -> &str {
    view.node.as_ref().and_then(|n| n.description.as_ref()).map_or("", |d| d.hostname.as_str())
}

pub(crate) async fn inspect(shared: &Shared, reference: &str) -> Result<v1::NodeView, Failure> {
    let state = shared.replica.read().await?;
    let id = find(shared, &state, reference)?;
    view(shared, &state, id).await
}

pub(super) async fn view(shared: &Shared, state: &State, id: NodeId) -> Result<v1::NodeView, Failure> {
    let heard = match heard_of(shared, id).await {
        // Only a node behind NAT can have others out of reach.
        Some(heard) if heard.translated.is_some() => heard_everywhere(shared).await,
        alone => alone.map(|heard| (id, heard)).into_iter().collect(),
    };
    let sight = Sight::of(shared, heard);
    let node = state.node(id).ok_or_else(|| gone(id))?;
    Ok(v1::NodeView { out_of_reach: Reachability::new(state, &sight.heard).out_of_reach(id), ..sight.view(state, id, node) })
}

fn gone(id: NodeId) -> Failure {
    Failure::new(rcon_types::FailureKind::NotFound, format!("node {id} was removed meanwhile"))
}

/// The node of a reference; `self` is the node that answers.
pub(crate) fn find(shared: &Shared, state: &State, reference: &str) -> Result<NodeId, Failure> {
    match reference {
        "self" => Ok(shared.identity.node_id()),
        _ => state.node_by_reference(reference).map(|(id, _)| id),
    }
}
