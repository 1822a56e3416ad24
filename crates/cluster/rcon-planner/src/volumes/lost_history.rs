//! What the nodes' volumes say about claims that the cluster has lost by a restore or a recovery.
//!
//! A node stores with each volume which slots it has started with it, and the generations of their claims. A later claim replaces an earlier one.

use rcon_proto::v1;
use rcon_state::{Claimed, State};
use rcon_types::NodeId;

use super::{needs::Obstacle, survey::former_node, tasks::is_down};

/// Holds a slot back while its claim is from before a restore, and another copy has or may have replaced it since.
///
/// Nodes that are down are not waited for: a cluster is restored because nodes were lost. If one returns with a later copy, the slot stops.
pub(super) fn check_claim(state: &State, claim: &v1::VolumeClaim, claimed: NodeId) -> Result<(), Obstacle> {
    if let Some(later) = replacement(state, &claim.name, claimed) {
        return Err(Obstacle::Outdated { name: claim.name.clone(), claimed: Some(claimed), later });
    }
    if claim.epoch == state.epoch() {
        return Ok(());
    }
    let nodes: Vec<NodeId> = state.nodes_without_inventory().filter(|node| !is_down(state, *node)).collect();
    if nodes.is_empty() { Ok(()) } else { Err(Obstacle::Unconfirmed { name: claim.name.clone(), claimed, nodes }) }
}

/// The node whose copy has replaced the claimed one. The slots that shared a copy got the next one together, whether or not each has run.
pub(crate) fn replacement(state: &State, name: &str, claimed: NodeId) -> Option<NodeId> {
    state.claims_on(name, Some(claimed)).find_map(|claim| later_node(state, claim))
}

/// The node on which a slot has run last, if that was under a claim that has replaced this one.
pub(super) fn later_node(state: &State, claim: &v1::VolumeClaim) -> Option<NodeId> {
    // Only a restore or a recovery loses claims, and each raises the epoch.
    if state.epoch() <= 1 || !claim.pattern.is_empty() {
        return None;
    }
    let (used, node) = last_use(state, &claim.name, |used| used.slot == claim.slot && used.service == claim.service)?;
    let is_same_copy = claim.node().is_some_and(|claimed| claimed == node || former_node(state, &claim.name, node) == Some(claimed));
    (used.is_later_than(claim) && !is_same_copy).then_some(node)
}

/// The node on which a slot has run last. The same slot of a service that does not exist counts too, as the service may have been created
/// again under another name.
pub(super) fn last_node(state: &State, name: &str, service: &str, slot: u64) -> Option<NodeId> {
    let is_meant = |used: &v1::VolumeUse| used.slot == slot && (used.service == service || state.service_by_name(&used.service).is_none());
    last_use(state, name, is_meant).map(|(_, node)| node)
}

/// The node on which a slot has run last under this name of its service.
pub(super) fn own_last_node(state: &State, name: &str, service: &str, slot: u64) -> Option<NodeId> {
    last_use(state, name, |used| used.slot == slot && used.service == service).map(|(_, node)| node)
}

/// Whether a slot may have the volume on which it has run last. Not if the slots that it shared it with have got another copy since.
///
/// While the same slot of another service has claimed another copy, nothing tells whether the two were kept apart or one copy has replaced
/// the other. That service may also be this one under an earlier name, which would go back to its claim if it were created again.
pub(super) fn is_latest(state: &State, name: &str, slot: u64, found: NodeId) -> Result<bool, Obstacle> {
    let Some(volume) = state.reported_volume(name, found).filter(|_| state.volume_copy(name, found).is_none()) else { return Ok(true) };
    let uses = || volume.uses.iter().filter(|used| used.slot == slot);
    let others = state.volume_copies(name).filter(|(_, copy)| !copy.external);
    let claims = others.flat_map(|(node, _)| state.claims_on(name, Some(node)).map(move |claim| (node, claim)));
    let Some((claimed, claim)) = claims.filter(|(_, claim)| claim.slot == slot).max_by(|one, other| one.1.order(other.1)) else {
        return Ok(true);
    };
    let was_shared = uses().any(|used| state.volume_claim(&used.service, slot, name).is_some_and(|other| other.node() == Some(claimed)));
    if state.epoch() > 1 && uses().any(|used| used.is_later_than(claim)) {
        Err(Obstacle::Outdated { name: name.to_owned(), claimed: Some(claimed), later: found })
    } else if was_shared {
        Ok(false)
    } else {
        Err(Obstacle::Ambiguous { name: name.to_owned(), nodes: [claimed, found].into() })
    }
}

/// Holds a slot back from sharing a copy while the claims on it are in doubt after a restore.
///
/// That includes a copy which a task of the backup was about to create, until that task has ended: the data may be on another node.
pub(super) fn check_shared(state: &State, copy: &v1::VolumeCopy) -> Result<(), Obstacle> {
    let oldest = state.claims_on(&copy.name, copy.node()).min_by_key(|claim| claim.epoch);
    let Some((claim, node)) = oldest.zip(copy.node()) else { return Ok(()) };
    let is_stopping =
        |task: &v1::Task| task.is_active() && task.is_meant_to_stop() && task.volumes.iter().any(|volume| volume.name == copy.name);
    if !copy.used && claim.epoch < state.epoch() && state.tasks_of_node(node).any(|(_, task)| is_stopping(task)) {
        return Err(Obstacle::InUse { name: copy.name.clone(), node });
    }
    check_claim(state, claim, node)
}

/// The last matching use of a volume that has data, with its node.
fn last_use<'a>(state: &'a State, name: &str, matches: impl Fn(&v1::VolumeUse) -> bool) -> Option<(&'a v1::VolumeUse, NodeId)> {
    let with_data = state.reported_volumes(name).filter(|(_, volume)| volume.has_data());
    let uses = with_data.flat_map(|(node, volume)| volume.uses.iter().map(move |used| (used, node)));
    uses.filter(|(used, _)| matches(used)).max_by(|one, other| one.0.order(other.0))
}
