//! `volume promote --from-node`: promotes each volume of a node, and releases its writers on shared storage.
//!
//! A volume that cannot be promoted holds no other back. What is done is not done again, so the command may be repeated.

use rcon_clock::now_ms;
use rcon_planner::volumes::{node_name, only_copies, release_writers, services_needing, standby::Started};
use rcon_proto::v1;
use rcon_state::State;
use rcon_types::{Failure, FailureKind, NodeId};
use tokio::time::timeout;

use super::{
    all_reports,
    commands::{complete, start},
    standbys,
};
use crate::{
    limits::{CONFLICT_RETRIES, HOST_OFF_PATIENCE},
    shared::Shared,
};

/// Returns when the slots can start on the new primaries.
pub async fn promote(shared: &Shared, request: &v1::PromoteNodeVolumesRequest) -> Result<v1::NodePromotion, Failure> {
    if request.host_is_off {
        wait_until_down(shared, &request.from_node).await?;
    }
    let (reports, state) = (all_reports(shared).await?, shared.replica.read().await?);
    let (node, requests) = standbys(&state, &reports).promotions_from(request)?;
    let (mut plan, mut accepted) = (v1::NodePromotion::default(), Vec::new());
    for one in requests {
        match standbys(&state, &reports).catch_up_or_promote(&v1::PromoteVolumeRequest { dry_run: true, ..one.clone() }) {
            Ok(decision) => {
                plan.changes.push(decision.answer.change);
                accepted.push(one);
            }
            Err(failure) => plan.refusals.push(refusal(&one.volume, failure)),
        }
    }
    if is_lost(&state, node) {
        plan.released_slots = release_writers(&state, node, now_ms()).0;
    }
    plan.needs_confirmation = !plan.released_slots.is_empty() || plan.changes.iter().any(|change| change.needs_confirmation);
    drop((reports, state));
    if !request.dry_run {
        if plan.needs_confirmation && !request.host_is_off {
            let message = format!("node `{}` does not answer, and may still be writing to its volumes", request.from_node);
            return Err(
                Failure::new(FailureKind::FailedPrecondition, message).hint("make sure that its host is off, then add --host-is-off")
            );
        }
        (plan.changes, plan.released_slots) = (Vec::new(), Vec::new());
        Box::pin(carry_out(shared, node, &accepted, request.host_is_off, &mut plan)).await;
    }
    plan.refusals.extend(without_standby(&shared.replica.state(), node));
    Ok(plan)
}

/// The writes are made in turn, as they would conflict. The nodes then work on all volumes at once.
async fn carry_out(shared: &Shared, node: NodeId, requests: &[v1::PromoteVolumeRequest], host_is_off: bool, done: &mut v1::NodePromotion) {
    let mut begun = Vec::new();
    for request in requests {
        match begin(shared, request).await {
            Ok(started) => begun.push((request, started)),
            // It has failed over by itself meanwhile.
            Err(_) if shared.replica.state().replication_of(&request.volume, node).is_none() => {}
            Err(failure) => done.refusals.push(refusal(&request.volume, failure)),
        }
    }
    let state = shared.replica.state();
    if host_is_off && is_lost(&state, node) {
        let (slots, ops) = release_writers(&state, node, now_ms());
        match shared.replica.propose_in_batches(ops, &state).await {
            Ok(_) => done.released_slots = slots,
            Err(failure) => done.refusals.push(format!("{} still wait: {}; run the command again", slots.join(", "), failure.message)),
        }
        tracing::info!(%node, released = ?done.released_slots, "an operator has confirmed that a host is off");
    }
    drop(state);
    for (request, started) in begun {
        match complete(shared, request, started).await {
            Ok(change) => done.changes.push(change),
            Err(failure) => done.refusals.push(refusal(&request.volume, failure)),
        }
    }
}

/// The leader is writing the next steps of the earlier volumes, so conflicts are more frequent than for one command.
async fn begin(shared: &Shared, request: &v1::PromoteVolumeRequest) -> Result<Started, Failure> {
    let mut attempts = 1;
    loop {
        match start(shared, false, |standbys| standbys.catch_up_or_promote(request)).await {
            Err(failure) if failure.kind == FailureKind::Conflict && attempts < CONFLICT_RETRIES => attempts += 1,
            outcome => return outcome,
        }
    }
}

/// A host that was powered off a moment ago still counts as up.
async fn wait_until_down(shared: &Shared, reference: &str) -> Result<(), Failure> {
    let Ok(node) = shared.replica.read().await?.node_by_reference(reference).map(|(id, _)| id) else { return Ok(()) };
    let mut revisions = shared.replica.revision();
    let _ = timeout(HOST_OFF_PATIENCE, revisions.wait_for(|_| is_lost(&shared.replica.state(), node))).await;
    if is_lost(&shared.replica.state(), node) {
        return Ok(());
    }
    let failure = Failure::new(FailureKind::FailedPrecondition, format!("node `{reference}` still answers, so its host is not off"));
    Err(failure.hint("check its name; without --host-is-off it hands its volumes over, and loses nothing"))
}

fn is_lost(state: &State, node: NodeId) -> bool {
    state.node(node).is_none_or(|node| node.state() == v1::NodeState::Down)
}

/// A refusal for each volume on the node that services need, and that has no standby.
fn without_standby(state: &State, node: NodeId) -> Vec<String> {
    let names = only_copies(state, node).into_iter().map(|view| view.name);
    let has_standby = |name: &str| state.replication_of(name, node).is_some_and(v1::Replication::wants_standby);
    let plain = names.filter(|name| !has_standby(name) && !services_needing(state, name, node).is_empty());
    let sentence = |name: String| {
        let remedy = if is_lost(state, node) {
            let by_hand = || format!("restore a backup on another and run `rconctl volume adopt {name} NODE`");
            format!("bring that node back, or {}", rcon_planner::volumes::restore_advice(state, &name, node).unwrap_or_else(by_hand))
        } else {
            format!("move it with `rconctl volume move {name} NODE`")
        };
        format!("volume `{name}` has no standby, and stays on node {}; {remedy}", node_name(state, &name, node))
    };
    plain.map(sentence).collect()
}

fn refusal(volume: &str, failure: Failure) -> String {
    let hint = failure.hint.unwrap_or_else(|| "run the command again".to_owned());
    format!("volume `{volume}` was not promoted: {}; {hint}", [vec![failure.message], failure.causes].concat().join(": "))
}
