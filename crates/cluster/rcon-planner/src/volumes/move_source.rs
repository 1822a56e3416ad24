//! Which copy a `volume move` means. After the commit that is the one on the destination, so that the command can be repeated.
//!
//! Each replica has its own volume of a name, so a copy on the destination need not have come from the source.

use rcon_proto::{convert::id_bytes, v1};
use rcon_state::{Slot, State};
use rcon_types::{Failure, NodeId};

use super::{
    commands::{copy_on, current_copies, several},
    mounts,
};

/// The recorded copy that is meant. `None` if the move concerns no slot.
pub(super) fn source<'a>(state: &'a State, name: &str, from: &str, to: NodeId) -> Result<Option<&'a v1::VolumeCopy>, Failure> {
    let copies: Vec<&v1::VolumeCopy> = current_copies(state, name).filter(|copy| !copy.external).collect();
    let arrived = copies.iter().copied().find(|copy| copy.node() == Some(to));
    if from.is_empty() {
        let is_unfinished = |arrived: &&v1::VolumeCopy| !arrived.is_mountable() || node_of_original(state, arrived).is_some();
        return match copies.iter().copied().find(|copy| copy.destination() == Some(to)).or(arrived.filter(is_unfinished)) {
            None if copies.len() > 1 => Err(several(state, name, &copies)),
            meant => Ok(meant.or(copies.first().copied())),
        };
    }
    Ok(match copy_on(state, name, from)?.filter(|copy| !copy.external) {
        Some(copy) if copy.is_current() => Some(copy),
        Some(old) => arrived.filter(|copy| is_original_of(state, old, copy) || has_handed_over(state, old, copy)),
        None => {
            let origin = state.node_by_reference(from).ok().map(|(node, _)| node);
            let vacated = origin.filter(|node| state.reported_volume(name, *node).is_none());
            let may_infer = state.unrecorded_volumes(name).next().is_none() && state.replication_of(name, to).is_none();
            let has_come_from = |copy: &v1::VolumeCopy, node: NodeId| {
                copy.moved_from == id_bytes(node) || (may_infer && is_inferred_successor(state, copy, node))
            };
            arrived.filter(|copy| vacated.is_some_and(|node| has_come_from(copy, node)))
        }
    })
}

/// The member of the cluster that still holds the original of a moved copy.
pub(super) fn node_of_original(state: &State, copy: &v1::VolumeCopy) -> Option<NodeId> {
    state
        .volume_copies(&copy.name)
        .find(|(node, old)| state.node(*node).is_some() && is_original_of(state, old, copy))
        .map(|(node, _)| node)
}

/// Whether a move has made `copy` of `old`, so that it may remove that.
pub(super) fn is_original_of(state: &State, old: &v1::VolumeCopy, copy: &v1::VolumeCopy) -> bool {
    old.moved_generation.is_some()
        && match old.successor_created_ms {
            0 => old.node().is_some_and(|node| is_inferred_successor(state, copy, node)),
            created_ms => created_ms == copy.created_ms,
        }
}

/// A hand-over leaves an obsolete copy on its source, and makes that the standby.
fn has_handed_over(state: &State, old: &v1::VolumeCopy, copy: &v1::VolumeCopy) -> bool {
    let standby = copy.node().and_then(|node| state.replication_of(&copy.name, node)?.standby());
    copy.moved_from == old.node_id && standby == old.node()
}

/// For moves without a record, as below feature level 7: whether this is the only copy that can have come from a node. Among several,
/// the finished tasks of their slots decide.
fn is_inferred_successor(state: &State, copy: &v1::VolumeCopy, node: NodeId) -> bool {
    let mut candidates: Vec<&v1::VolumeCopy> = current_copies(state, &copy.name).filter(|other| !other.external).collect();
    if candidates.len() > 1 {
        candidates.retain(|other| state.claims_on(&other.name, other.node()).any(|claim| has_mounted(state, claim, node)));
    }
    copy.moved_from.is_empty() && candidates == [copy]
}

/// Whether a task of the claim's slot has run with a volume of that name on a node.
fn has_mounted(state: &State, claim: &v1::VolumeClaim, node: NodeId) -> bool {
    let tasks = state.service_by_name(&claim.service).into_iter().flat_map(|id| state.tasks_of_slot(id, Slot::Number(claim.slot)));
    let mut there = tasks.map(|(_, task)| task).filter(|task| task.node() == Some(node) && task.running_ms != 0);
    there.any(|task| mounts::of_task(state, task).iter().any(|volume| volume.name == claim.name))
}
