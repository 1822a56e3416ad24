//! Everything that the state knows of the volumes of one name, as one service sees it.

use std::collections::{BTreeMap, BTreeSet};

use rcon_proto::v1::{self, VolumeContent};
use rcon_state::State;
use rcon_types::NodeId;

#[derive(Default)]
pub(super) struct Survey {
    /// The local volumes that have the right data for some slot, or data that no slot has claimed.
    pub copies: BTreeMap<NodeId, Candidate>,
    /// The nodes on which it is an external volume.
    pub external: BTreeSet<NodeId>,
    /// Whether a slot has used it as an external volume.
    pub was_external: bool,
    /// The nodes on which somebody has created it, without files.
    pub empty: BTreeSet<NodeId>,
    /// The nodes on which no slot may mount it.
    pub closed: BTreeSet<NodeId>,
}

#[derive(Default)]
pub(super) struct Candidate {
    pub is_recorded: bool,
    /// As in the copy's record.
    pub reset: u64,
    /// Whether a slot of the service has it.
    pub is_own: bool,
    /// The slots of other services that have claimed it.
    pub foreign_slots: BTreeSet<u64>,
    /// Those of them whose service was removed.
    pub removed_slots: BTreeSet<u64>,
}

impl Survey {
    pub fn of(state: &State, name: &str, service: &str) -> Self {
        let mut survey = Self::default();
        for (node, copy) in state.volume_copies(name) {
            if state.is_copy_closed(copy) {
                survey.closed.insert(node);
            }
            if !copy.is_current() || copy.external {
                survey.was_external |= copy.is_current();
                continue;
            }
            let mut candidate = Candidate { is_recorded: true, reset: copy.reset, ..Candidate::default() };
            for claim in state.claims_on(name, Some(node)) {
                if claim.service != service {
                    candidate.foreign_slots.insert(claim.slot);
                    candidate.removed_slots.extend(state.service_by_name(&claim.service).is_none().then_some(claim.slot));
                } else if !state.is_claim_idle(claim) {
                    candidate.is_own = true;
                }
            }
            survey.copies.insert(node, candidate);
        }
        // A node that has never reported may be the host of an obsolete copy, under a new id.
        if state.volume_copies(name).any(|(_, copy)| !copy.is_current()) {
            survey.closed.extend(state.nodes_without_inventory().filter(|node| state.volume_inventory(*node).is_none()));
        }
        let is_recorded_elsewhere =
            |(node, volume): &(NodeId, &v1::NodeVolume)| former_node(state, name, *node).is_some() || is_left_by_move(state, *node, volume);
        survey.closed.extend(state.reported_volumes(name).filter(is_recorded_elsewhere).map(|(node, _)| node));
        for (node, volume) in state.reported_volumes(name).filter(|(node, _)| !survey.closed.contains(node)) {
            match volume.content() {
                VolumeContent::External => drop(survey.external.insert(node)),
                _ if survey.copies.contains_key(&node) => {}
                _ if state.may_have_data(volume) => drop(survey.copies.insert(node, Candidate::default())),
                VolumeContent::Unused | VolumeContent::Lost => {}
                _ => drop(survey.empty.insert(node)),
            }
        }
        survey
    }

    /// The nodes of the copies that match.
    pub fn nodes(&self, matches: impl Fn(&Candidate) -> bool) -> BTreeSet<NodeId> {
        self.copies.iter().filter(|(_, candidate)| matches(candidate)).map(|(node, _)| *node).collect()
    }
}

/// The node under which an unrecorded volume is or may be recorded: its host has joined again, or is a clone. No slot takes such a volume.
pub(super) fn former_node(state: &State, name: &str, node: NodeId) -> Option<NodeId> {
    let volume = state.reported_volume(name, node).filter(|volume| !volume.is_external() && state.volume_copy(name, node).is_none())?;
    let is_same = |(_, copy): &(NodeId, &v1::VolumeCopy)| {
        let has_its_id = volume.copy_id != 0 && state.is_intact_copy(copy, node, volume);
        copy.is_current() && (has_its_id || (state.may_have_data(volume) && state.resembles_copy(copy, node, volume)))
    };
    state.volume_copies(name).find(is_same).map(|(old, _)| old)
}

/// Whether an unrecorded volume was made by a move that never committed, to a host that has joined again since.
fn is_left_by_move(state: &State, node: NodeId, volume: &v1::NodeVolume) -> bool {
    let has_made_it = |(_, copy): (NodeId, &v1::VolumeCopy)| !copy.is_current() && copy.incoming_move_ids.contains(&volume.created_ms);
    state.volume_copy(&volume.name, node).is_none() && state.volume_copies(&volume.name).any(has_made_it)
}
