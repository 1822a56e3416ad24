//! What the nodes' volumes say about claims that the cluster has lost by a restore or a recovery.
//!
//! A node stores with each volume which slots it has started with it, and the time of their claims. A later claim replaces an earlier one.

use rcon_proto::v1;
use rcon_state::State;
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
pub(super) fn replacement(state: &State, name: &str, claimed: NodeId) -> Option<NodeId> {
    state.claims_on(name, Some(claimed)).find_map(|claim| later_node(state, claim))
}

/// The node on which a slot has run last, if that was under a claim that has replaced this one.
pub(super) fn later_node(state: &State, claim: &v1::VolumeClaim) -> Option<NodeId> {
    // Only a restore or a recovery loses claims, and each raises the epoch.
    if state.epoch() <= 1 || !claim.pattern.is_empty() {
        return None;
    }
    let (claimed_ms, node) = last_use(state, &claim.name, |used| used.slot == claim.slot && used.service == claim.service)?;
    let is_same_copy = claim.node().is_some_and(|claimed| claimed == node || former_node(state, &claim.name, node) == Some(claimed));
    (claimed_ms > claim.claimed_ms && !is_same_copy).then_some(node)
}

/// The node on which a slot has run last. The same slot of a service that does not exist counts too, as the service may have been created
/// again under another name.
pub(super) fn last_node(state: &State, name: &str, service: &str, slot: u64) -> Option<NodeId> {
    let is_meant = |used: &v1::VolumeUse| used.slot == slot && (used.service == service || state.service_by_name(&used.service).is_none());
    last_use(state, name, is_meant).map(|(_, node)| node)
}

/// The time and the node of the last matching use of a volume that has data.
fn last_use(state: &State, name: &str, matches: impl Fn(&v1::VolumeUse) -> bool) -> Option<(u64, NodeId)> {
    let with_data = state.reported_volumes(name).filter(|(_, volume)| volume.has_data());
    let uses = with_data.flat_map(|(node, volume)| volume.uses.iter().map(move |used| (used, node)));
    uses.filter(|(used, _)| matches(used)).map(|(used, node)| (used.claimed_ms, node)).max()
}
