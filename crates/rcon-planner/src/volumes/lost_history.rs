//! What the nodes' volumes say about claims that the cluster has lost by a restore or a recovery.
//!
//! A node stores with each volume which slots it has started with it, and the time of their claims. A later claim replaces an earlier one.

use rcon_proto::v1;
use rcon_state::State;
use rcon_types::NodeId;

use super::{needs::Obstacle, survey::former_node, tasks::is_down};

/// Holds a slot back while its claim is from before a restore, and another copy has or may have replaced it since.
///
/// Nodes that are down are not waited for: a cluster is restored because nodes were lost.
pub(super) fn check_claim(state: &State, claim: &v1::VolumeClaim, claimed: NodeId) -> Result<(), Obstacle> {
    if claim.epoch == state.epoch() {
        return Ok(());
    }
    // The slots that shared the copy were given the next one together, whether or not each has run there.
    if let Some(later) = state.claims_on(&claim.name, Some(claimed)).find_map(|claim| later_node(state, claim)) {
        return Err(Obstacle::Outdated { name: claim.name.clone(), claimed: Some(claimed), later });
    }
    let nodes: Vec<NodeId> = state.nodes_without_inventory().filter(|node| !is_down(state, *node)).collect();
    if nodes.is_empty() { Ok(()) } else { Err(Obstacle::Unconfirmed { name: claim.name.clone(), claimed, nodes }) }
}

/// The node on which a slot has run last, if that was under a claim that has replaced this one.
pub(super) fn later_node(state: &State, claim: &v1::VolumeClaim) -> Option<NodeId> {
    if claim.epoch == state.epoch() {
        return None;
    }
    let (claimed_ms, node) = last_use(state, &claim.name, &claim.service, claim.slot)?;
    let is_same_copy = claim.node().is_some_and(|claimed| claimed == node || former_node(state, &claim.name, node) == Some(claimed));
    (claimed_ms > claim.claimed_ms && !is_same_copy).then_some(node)
}

/// The time of the last claim under which a slot has run with a volume that has data, and the node. The same slot of a service that
/// does not exist counts too, as the service may have been created again under another name.
pub(super) fn last_use(state: &State, name: &str, service: &str, slot: u64) -> Option<(u64, NodeId)> {
    let is_meant = |used: &&v1::VolumeUse| used.slot == slot && (used.service == service || state.service_by_name(&used.service).is_none());
    let with_data = state.reported_volumes(name).filter(|(_, volume)| volume.has_data());
    with_data.flat_map(|(node, volume)| volume.uses.iter().filter(is_meant).map(move |used| (used.claimed_ms, node))).max()
}
