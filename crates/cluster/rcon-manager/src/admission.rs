//! Checks of a node's hello before its session begins, so that a node which this manager cannot serve is not shown as ready.
//!
//! Three things are looked for: a node whose program is too old, a node that has seen more than the managers have, because their disks were
//! restored from an older snapshot, and a second host with a member's identity, because a disk was cloned.

use std::{collections::BTreeMap, net::IpAddr, sync::Mutex};

use rcon_proto::v1;
use rcon_raft::MembershipView;
use rcon_state::{ObjectKey, State, migrate};
use rcon_types::{Failure, FailureKind, MutexExt, NodeId};
use tokio::time::{Instant, sleep};

use crate::{
    limits::{BEAT, DUPLICATE_POLL, DUPLICATE_SILENCE, EPOCH_LEAD, EPOCH_PAUSE, REFUSAL_SHOWN},
    replica::Change,
    reports::heard_of,
    shared::{ManagerGate, Shared},
};

/// What this manager remembers of refused sessions.
#[derive(Debug, Default)]
pub struct Admission {
    /// The last refusal of each node, for [`REFUSAL_SHOWN`].
    refusals: Mutex<BTreeMap<NodeId, Refusal>>,
    /// When this manager last raised the epoch.
    epoch_raised: Mutex<Option<Instant>>,
}

#[derive(Debug)]
struct Refusal {
    at: Instant,
    failure: Failure,
    /// The node's epoch, if it was refused for being ahead of this manager.
    ahead_in: Option<u64>,
}

impl Admission {
    /// Why a session of this node was refused lately, in one line.
    pub fn warning(&self, node: NodeId) -> Option<String> {
        let refusals = self.refusals.locked();
        let refusal = refusals.get(&node).filter(|refusal| refusal.at.elapsed() < REFUSAL_SHOWN)?;
        Some(refusal.failure.to_string().replace("\n ", ";"))
    }

    fn refuse(&self, node: NodeId, failure: Failure, ahead_in: Option<u64>) -> Failure {
        let mut refusals = self.refusals.locked();
        refusals.retain(|_, refusal| refusal.at.elapsed() < REFUSAL_SHOWN);
        if refusals.insert(node, Refusal { at: Instant::now(), failure: failure.clone(), ahead_in }).is_none() {
            tracing::error!(%node, %failure, "refused a node's session");
        }
        failure
    }

    /// Limits how often nodes can make this manager send full sets to all.
    fn may_raise_epoch(&self) -> bool {
        self.epoch_raised.locked().is_none_or(|at| at.elapsed() >= EPOCH_PAUSE)
    }
}

impl ManagerGate {
    /// The highest epoch among the nodes that are refused for being ahead of this manager. A recovery has to go beyond it.
    #[must_use]
    pub fn epoch_of_nodes_ahead(&self) -> Option<u64> {
        let shared = self.shared().ok()?;
        let refusals = shared.admission.refusals.locked();
        refusals.values().filter(|refusal| refusal.at.elapsed() < REFUSAL_SHOWN).filter_map(|refusal| refusal.ahead_in).max()
    }
}

/// Returns when the node may have its session.
pub(crate) async fn admit(shared: &Shared, node: NodeId, hello: &v1::Hello, source: Option<IpAddr>) -> Result<(), Failure> {
    hello.description.iter().try_for_each(migrate::check_session).map_err(|failure| shared.admission.refuse(node, failure, None))?;
    catch_up(shared, node, hello).await?;
    if is_duplicate(shared, node, hello, source).await {
        let new = hello.description.as_ref().map_or("", |description| &description.control_address);
        let failure = Failure::new(FailureKind::AlreadyExists, format!("the host at {new} has the identity of a node that runs elsewhere"))
            .hint("its data directory is a copy: run `rconctl swarm leave --force` there, and join it as a new node");
        return Err(shared.admission.refuse(node, failure, None));
    }
    // A session of the original says nothing about its copy.
    shared.admission.refusals.locked().retain(|refused, refusal| *refused != node || refusal.failure.kind == FailureKind::AlreadyExists);
    Ok(())
}

/// Makes sure that this manager is not behind what the node has seen: a node never goes back.
///
/// A node that is ahead of a linearizable read has seen a history that the managers have lost. The leader then begins a new epoch, which
/// is ahead at any revision, and every node takes a full set.
async fn catch_up(shared: &Shared, node: NodeId, hello: &v1::Hello) -> Result<(), Failure> {
    let is_behind = |state: &State| (state.epoch(), state.revision().0) < (hello.epoch, hello.held_revision.max(hello.last_revision));
    if !is_behind(&shared.replica.state()) {
        return Ok(());
    }
    let try_another = || {
        Failure::new(FailureKind::Unavailable, "this manager's state is older than the node's")
            .hint("the node tries another manager automatically")
    };
    let state = shared.replica.read().await.map_err(|_| try_another())?;
    if !is_behind(&state) {
        return Ok(());
    }
    let membership = shared.replica.membership();
    if !membership.from_leader || hello.epoch > state.epoch().saturating_add(EPOCH_LEAD) || !shared.admission.may_raise_epoch() {
        return Err(try_another());
    }
    if !all_follow(&hello.manager_ids, &membership) {
        let failure = Failure::new(
            FailureKind::FailedPrecondition,
            "the node has seen a newer state than this manager has, and knows other managers that may still have it",
        );
        let hint = "this manager was restored from an older snapshot: bring the others back, or run `rconctl swarm recover` on it to continue without them";
        return Err(shared.admission.refuse(node, failure.hint(hint), Some(hello.epoch)));
    }
    let raise = |state: &State| {
        let cluster = state.cluster().filter(|_| is_behind(state));
        let raised = cluster.map(|cluster| v1::Cluster { epoch: hello.epoch + 1, ..cluster.clone() });
        Ok(raised.map(|cluster| Change::new(vec![v1::op::Op::PutCluster(cluster)]).relying_on(ObjectKey::Cluster)))
    };
    if shared.replica.change(raise).await.map_err(|_| try_another())?.applied.is_some() {
        *shared.admission.epoch_raised.locked() = Some(Instant::now());
        tracing::warn!(%node, epoch = hello.epoch + 1, "the managers were restored from an older snapshot; all nodes go back to its state");
    }
    Ok(())
}

/// Whether every manager that a node knows follows this leader, so that none can be running the newer history. If it names none, all must follow.
fn all_follow(known: &[rcon_proto::Bytes], membership: &MembershipView) -> bool {
    let follows = |id: &[u8]| membership.participants.iter().any(|manager| manager.reachable && manager.node_id.to_bytes()[..] == *id);
    if known.is_empty() { membership.unreachable().is_empty() } else { known.iter().all(|id| follows(id)) }
}

/// Whether the hello comes from other addresses than the node's, while the node goes on sending heartbeats.
///
/// A node has one session at a time. So after a move its heartbeats have stopped, and one from after the hello is another host's.
async fn is_duplicate(shared: &Shared, node: NodeId, hello: &v1::Hello, source: Option<IpAddr>) -> bool {
    let is_elsewhere = |(recorded, said): (&v1::NodeDescription, &v1::NodeDescription)| {
        recorded.control_address != said.control_address || recorded.data_address != said.data_address
    };
    let state = shared.replica.state();
    let says_so = state.node(node).and_then(|node| node.description.as_ref()).zip(hello.description.as_ref()).is_some_and(is_elsewhere);
    drop(state);
    // A clone names the original's addresses until it has noticed its own, and the record lags behind both.
    let is_seen_so = shared.sessions.source(node).zip(source).is_some_and(|(current, new)| current != new);
    if !says_so && !is_seen_so {
        return false;
    }
    let since = Instant::now();
    loop {
        let silent = heard_of(shared, node).await.and_then(|heard| {
            let silent = std::time::Duration::from_millis(heard.silent_ms);
            (silent < DUPLICATE_SILENCE - BEAT + heard.interval.duration()).then_some(silent)
        });
        match silent {
            None => return false,
            // One interval is the margin for a report that was slow to reach the leader.
            Some(silent) if silent + BEAT < since.elapsed() => return true,
            Some(_) => sleep(DUPLICATE_POLL).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use rcon_proto::convert;
    use rcon_raft::Participant;

    use super::*;

    #[test]
    fn a_rollback_is_accepted_only_when_all_managers_that_the_node_knows_share_it() {
        let id = |number: u8| NodeId::from_bytes([number; 16]);
        let accepts = |known: &[u8], managers: &[(u8, bool)]| {
            let participant = |&(number, reachable): &(u8, bool)| Participant {
                raft_id: number.into(),
                node_id: id(number),
                votes: true,
                leads: number == 1,
                caught_up: true,
                reachable,
            };
            let membership = MembershipView { participants: managers.iter().map(participant).collect(), from_leader: true, joint: false };
            all_follow(&known.iter().map(|number| convert::id_bytes(id(*number))).collect::<Vec<_>>(), &membership)
        };
        assert!(accepts(&[1], &[(1, true)]));
        assert!(accepts(&[1, 2, 3], &[(1, true), (2, true), (3, true)]));
        assert!(!accepts(&[1, 2, 3], &[(1, true)]), "the snapshot is from before the others joined");
        assert!(!accepts(&[3], &[(1, true), (2, true), (3, false)]), "the cluster was recovered on the third");
        assert!(accepts(&[], &[(1, true)]) && !accepts(&[], &[(1, true), (2, false)]));
    }
}
