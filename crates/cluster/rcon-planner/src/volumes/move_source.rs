//! Which copy a `volume move` means. After the commit that is the one on the destination, so that the command can be repeated.
//!
//! Each replica has its own volume of a name, so a copy on the destination need not have come from the source.

use rcon_proto::{convert::id_bytes, v1};
use rcon_state::State;
use rcon_types::{Failure, NodeId};

use super::commands::{copy_on, current_copies, several};

/// The recorded copy that is meant. `None` if the move concerns no slot.
pub(super) fn source<'a>(state: &'a State, name: &str, from: &str, to: NodeId) -> Result<Option<&'a v1::VolumeCopy>, Failure> {
    let copies: Vec<&v1::VolumeCopy> = current_copies(state, name).filter(|copy| !copy.external).collect();
    let arrived = copies.iter().copied().find(|copy| copy.node() == Some(to));
    if from.is_empty() {
        let has_moved = |arrived: &&v1::VolumeCopy| !arrived.is_mountable() || node_of_original(state, arrived).is_some();
        return match copies.iter().copied().find(|copy| copy.destination() == Some(to)).or(arrived.filter(has_moved)) {
            None if copies.len() > 1 => Err(several(state, name, &copies)),
            meant => Ok(meant.or(copies.first().copied())),
        };
    }
    Ok(match copy_on(state, name, from)?.filter(|copy| !copy.external) {
        Some(copy) if copy.is_current() => Some(copy),
        Some(old) => arrived.filter(|copy| is_original_of(old, copy) || has_handed_over(state, old, copy)),
        None => {
            let origin = state.node_by_reference(from).ok().map(|(node, _)| node);
            let vacated = origin.filter(|node| state.reported_volume(name, *node).is_none());
            // Without a record of a move, only the sole volume of the name can have come from there.
            let is_sole = copies.len() == 1 && state.unrecorded_volumes(name).next().is_none() && state.replication_of(name, to).is_none();
            let has_come_from =
                |copy: &v1::VolumeCopy, node: NodeId| copy.moved_from == id_bytes(node) || (is_sole && copy.moved_from.is_empty());
            arrived.filter(|copy| vacated.is_some_and(|node| has_come_from(copy, node)))
        }
    })
}

/// The member of the cluster that still holds the original of a moved copy.
pub(super) fn node_of_original(state: &State, copy: &v1::VolumeCopy) -> Option<NodeId> {
    state.volume_copies(&copy.name).find(|(node, old)| state.node(*node).is_some() && is_original_of(old, copy)).map(|(node, _)| node)
}

/// Whether a move has made `copy` of `old`.
pub(super) fn is_original_of(old: &v1::VolumeCopy, copy: &v1::VolumeCopy) -> bool {
    old.moved_generation.is_some() && old.successor_created_ms != 0 && old.successor_created_ms == copy.created_ms
}

/// A hand-over leaves an obsolete copy on its source, and makes that the standby.
fn has_handed_over(state: &State, old: &v1::VolumeCopy, copy: &v1::VolumeCopy) -> bool {
    let standby = copy.node().and_then(|node| state.replication_of(&copy.name, node)?.standby());
    copy.moved_from == old.node_id && standby == old.node()
}
