//! The leader's loops: pure decisions of other modules, carried out.

use std::{sync::Arc, time::Duration};

use rcon_proto::{convert, v1};
use rcon_state::{ObjectKey, State, migrate};
use rcon_types::{Failure, MutexExt};
use tokio::time::{sleep, timeout};

use super::membership::{Step, plan};
use crate::{
    limits::{BEAT, CLUSTER_TICK, LIVENESS_TICK, MEMBERSHIP_IDLE, MEMBERSHIP_TICK, OPS_PER_TXN, SCAN_PAUSE_PER_NODE, TOKENS_TICK},
    liveness::core::Decision,
    replica::{Change, heartbeat_interval},
    rotation,
    shared::Shared,
    tokens,
};

/// The least time between two scans of all nodes; nothing in a cluster of a few.
pub(super) fn scan_pause(state: &State) -> Duration {
    let pause = SCAN_PAUSE_PER_NODE.saturating_mul(u32::try_from(state.node_count()).unwrap_or(u32::MAX));
    Duration::from_millis(u64::try_from(pause.as_millis()).unwrap_or(u64::MAX))
}

/// Proposes READY and DOWN as the table says.
pub(super) async fn liveness(shared: Arc<Shared>) {
    loop {
        let state = shared.replica.state();
        let members = state.nodes().map(|(id, node)| (id, convert::node_state(node.state)));
        let now = shared.sessions.now();
        let decided = shared.liveness.locked().as_mut().map(|table| {
            table.set_interval(heartbeat_interval(&state));
            (table.decide(members, now), table.next_deadline(now))
        });
        let (decisions, deadline) = decided.unwrap_or_default();
        for some in decisions.chunks(OPS_PER_TXN) {
            let change = Change::new(some.iter().map(node_state).collect());
            match shared.replica.propose(change, &state).await {
                Ok(_) => some.iter().for_each(log),
                // A member may have been removed at this moment; the next round knows.
                Err(failure) => tracing::debug!(%failure, "could not store node states"),
            }
        }
        let pause = scan_pause(&state);
        drop(state);
        if !pause.is_zero() {
            sleep(pause).await;
        }
        let until_deadline = deadline.map_or(BEAT, |deadline| Duration::from_millis(deadline.since(shared.sessions.now())));
        let wait = if decisions.is_empty() { until_deadline } else { until_deadline.min(LIVENESS_TICK) };
        // Whichever comes first.
        let _ = timeout(wait, shared.liveness_changed.notified()).await;
    }
}

fn node_state(decision: &Decision) -> v1::op::Op {
    let (node, state, message) = match decision {
        Decision::Ready(node) => (*node, v1::NodeState::Ready, String::new()),
        Decision::Down { node, silent_ms: Some(ms) } => (*node, v1::NodeState::Down, format!("no heartbeat for {} ms", ms)),
        Decision::Down { node, silent_ms: None } => (*node, v1::NodeState::Down, "no heartbeat since the leader changed".to_owned()),
    };
    v1::op::Op::SetNodeState(v1::SetNodeState { node_id: convert::id_bytes(node), state: state.into(), message })
}

fn log(decision: &Decision) {
    match decision {
        Decision::Ready(node) => tracing::info!(%node, "a node is ready"),
        Decision::Down { node, silent_ms } => tracing::warn!(%node, ?silent_ms, "a node is down"),
    }
}

/// Keeps Raft's membership as the state wants it, a step at a time.
pub(super) async fn membership(shared: Arc<Shared>) {
    let mut complained = false;
    let mut revisions = shared.replica.revision();
    loop {
        revisions.mark_unchanged();
        let view = shared.replica.membership();
        let step = plan(&view, &shared.replica.state());
        // Without a learner, and with all managers reachable, only a write can call for a step.
        let is_settled = step.is_none() && view.participants.iter().all(|manager| manager.votes && manager.reachable);
        if let Some(step) = step {
            match carry_out(&shared, &step).await {
                Ok(()) => {
                    tracing::info!(?step, "Raft membership changed");
                    complained = false;
                }
                Err(failure) if complained => tracing::debug!(?step, %failure, "could not change the Raft membership"),
                Err(failure) => {
                    tracing::warn!(?step, %failure, "could not change the Raft membership; retrying");
                    complained = true;
                }
            }
        }
        sleep(MEMBERSHIP_TICK).await;
        if is_settled {
            let _ = timeout(MEMBERSHIP_IDLE, revisions.changed()).await;
        }
    }
}

async fn carry_out(shared: &Shared, step: &Step) -> Result<(), Failure> {
    let consensus = shared.replica.consensus();
    match step {
        Step::HandOver(node) => Ok(consensus.transfer_leader(*node).await?),
        Step::SetVoters(raft_ids) => Ok(consensus.set_voters(raft_ids.clone()).await?),
        Step::Remove(raft_id) => Ok(consensus.remove_learner(*raft_id).await?),
        Step::Clear(node) => Ok(consensus.clear_mark(*node).await?),
    }
}

/// Removes tokens whose time is over.
pub(super) async fn tokens(shared: Arc<Shared>) {
    loop {
        let state = shared.replica.state();
        let expired = tokens::expired(&state, shared.replica.consensus().now_ms());
        for some in expired.chunks(OPS_PER_TXN) {
            let change = some.iter().fold(Change::default(), |mut change, id| {
                change.ops.push(v1::op::Op::RemoveToken(convert::id_bytes(*id)));
                change.relying_on(ObjectKey::Token(*id))
            });
            if let Err(failure) = shared.replica.propose(change, &state).await {
                tracing::debug!(%failure, "expired join tokens could not be removed");
            }
        }
        sleep(TOKENS_TICK).await;
    }
}

/// Migrates the state to the current format, and drops a root that nobody needs any more.
pub(super) async fn cluster(shared: Arc<Shared>) {
    let mut seen = None;
    let mut revisions = shared.replica.revision();
    loop {
        let state = shared.replica.state();
        // Whatever both depend on is in the state.
        if seen != Some(state.revision()) {
            seen = Some(state.revision());
            let dropped = rotation::finish(&state).unwrap_or_else(|failure| {
                tracing::error!(%failure, "could not read the cluster's root CA");
                None
            });
            let migration =
                migrate::next(&state).map(|cluster| Change::new(vec![v1::op::Op::PutCluster(cluster)]).relying_on(ObjectKey::Cluster));
            for (what, change) in
                [("has migrated its state to the current format", migration), ("has completed its root CA rotation", dropped)]
            {
                let Some(change) = change else { continue };
                match shared.replica.propose(change, &state).await {
                    Ok(_) => tracing::info!("the cluster {what}"),
                    Err(failure) => {
                        tracing::debug!(%failure, "could not update the cluster; retrying");
                        seen = None;
                    }
                }
            }
        }
        let pause = CLUSTER_TICK.max(scan_pause(&state));
        drop(state);
        sleep(pause).await;
        if revisions.wait_for(|revision| seen != Some(*revision)).await.is_err() {
            return;
        }
    }
}

const _: () =
    assert!(LIVENESS_TICK.as_millis() <= Duration::from_secs(1).as_millis(), "a silence of three beats is noticed within the fourth");
