//! Keeps the record of each copy in step with what nodes report: issues its id, and lets it follow a host that has joined again.

use rcon_proto::{binds::is_path, convert, v1};
use rcon_types::NodeId;
use sha2::{Digest, Sha256};

use super::Transition;
use crate::CopyState;

impl Transition {
    /// The record with what its node last reported of it, and with an id.
    pub(crate) fn observed(&self, mut copy: v1::VolumeCopy) -> v1::VolumeCopy {
        let state = &self.state;
        let reported = copy.node().and_then(|node| Some((node, state.reported_volume(&copy.name, node)?)));
        if !state.has_copy_ids() || CopyState::of(&copy) == CopyState::Incoming {
            reported.filter(|_| copy.is_current()).into_iter().for_each(|(_, volume)| copy.observe(volume));
            return copy;
        }
        if let Some((node, volume)) = reported {
            let is_same = state.is_same_copy(&copy, node, volume);
            // A backup replaces a copy that is missing. Older nodes do not say where the files come from.
            let is_restored = !is_same && copy.used && volume.has_files() && (volume.imported || !state.stores_copy_ids(node));
            if is_restored {
                (copy.id, copy.cloned, copy.moved_from) = (0, false, Default::default());
            }
            if copy.is_current() {
                (copy.exists, copy.external) = (true, volume.is_external());
            }
            if is_same || is_restored || (copy.is_current() && (!copy.used || copy.external)) {
                copy.created_ms = if volume.created_ms == 0 { copy.created_ms } else { volume.created_ms };
                // An empty directory may still have the id of what was in it.
                copy.stored_id = if volume.copy_id == copy.id || volume.has_data() { volume.copy_id } else { 0 };
                copy.had_files |= copy.used && volume.has_files() && !copy.may_be_empty;
                // A node that has marks for a path knows itself whether that has had files.
                copy.had_files &= !(is_path(&copy.name) && volume.copy_id != 0 && volume.copy_id == copy.id);
            }
        }
        if copy.id == 0 {
            copy.id = self.new_copy_id(&copy);
        }
        copy
    }

    pub(super) fn volume_reported(&mut self, volume: &v1::NodeVolume, node: NodeId) {
        let Some(old) = self.state.volume_copy(&volume.name, node).cloned() else { return self.unrecorded_volume_reported(volume, node) };
        let is_another_volume = match CopyState::of(&old) {
            CopyState::Obsolete => !self.state.is_same_copy(&old, node, volume) || (volume.imported && old.stored_id != 0),
            // The move was cancelled, and no attempt of it has made this volume.
            CopyState::Incoming => !old.incoming_move_ids.contains(&volume.created_ms) && !self.state.is_move_destination(&old),
            CopyState::Reserved | CopyState::Current | CopyState::Leaving { .. } => false,
        };
        if is_another_volume {
            self.volumes_mut().write_copy(&volume.name, node, None);
            return self.unrecorded_volume_reported(volume, node);
        }
        let mut copy = self.observed(old.clone());
        if CopyState::of(&copy) == CopyState::Obsolete && copy.created_ms == 0 {
            copy.created_ms = volume.created_ms;
        }
        if copy != old {
            self.store_copy(copy);
            self.decide_again(self.claimants(&volume.name, node).filter(|_| old.external != volume.is_external()).collect());
        }
    }

    /// For a node that has just reported: whichever other member has one of its ids is another host.
    pub(super) fn mark_cloned_copies(&mut self, node: NodeId) {
        for copy in self.state.copies_with_twins(node).cloned().collect::<Vec<_>>() {
            self.store_copy(v1::VolumeCopy { cloned: true, ..copy });
        }
    }

    /// Stores the copy of a node that was removed, under the new id of its host if that has joined again.
    pub(super) fn copy_left_behind(&mut self, node: NodeId, mut copy: v1::VolumeCopy) {
        let has_several_twins = self.state.twins(&copy).count() > 1;
        copy.cloned |= has_several_twins;
        self.volumes_mut().write_copy(&copy.name, node, Some(copy.clone()));
        let rejoined = self.state.reported_volumes(&copy.name).find(|(other, volume)| self.may_follow(&copy, *other, volume));
        rejoined.map(|(other, _)| other).into_iter().for_each(|other| self.rebind(&copy, other));
    }

    /// The volume may be recorded under an earlier id of its host, or be a clone of another host's.
    fn unrecorded_volume_reported(&mut self, volume: &v1::NodeVolume, node: NodeId) {
        let (state, hostname) = (&self.state, self.hostname(node));
        let has_id = |copy: &v1::VolumeCopy| volume.copy_id != 0 && copy.id == volume.copy_id;
        let mut matches: Vec<_> = state.volume_copies(&volume.name).filter(|(_, copy)| self.may_follow(copy, node, volume)).collect();
        if state.volume_copies(&volume.name).any(|(_, copy)| has_id(copy)) {
            matches.retain(|(_, copy)| has_id(copy));
        }
        if let Some(copy) = matches.iter().find(|(old, _)| state.node(*old).is_none()).map(|(_, copy)| (*copy).clone()) {
            return self.rebind(&copy, node);
        }
        let given_up = matches.iter().find(|(old, copy)| !copy.is_current() && (has_id(copy) || self.hostname(*old) == hostname));
        if let Some(old) = given_up.map(|(_, copy)| *copy).or_else(|| state.unidentified_copy(volume, node)) {
            let node_id = convert::id_bytes(node);
            let copy = v1::VolumeCopy { node_id, hostname, created_ms: volume.created_ms, moved_generation: None, ..old.clone() };
            return self.store_copy(self.observed(copy));
        }
        let original = matches.iter().find(|(old, _)| volume.copy_id != 0 && self.hostname(*old) != hostname);
        if let Some(copy) = original.map(|(_, copy)| v1::VolumeCopy { cloned: true, ..(*copy).clone() }) {
            self.store_copy(copy);
        }
    }

    /// Whether the record may go to another node without an operator's command.
    fn may_follow(&self, copy: &v1::VolumeCopy, node: NodeId, volume: &v1::NodeVolume) -> bool {
        let is_safe = match CopyState::of(copy) {
            CopyState::Incoming => false,
            CopyState::Obsolete => true,
            CopyState::Reserved | CopyState::Current | CopyState::Leaving { .. } => !copy.cloned && (volume.has_files() || !copy.had_files),
        };
        is_safe && self.state.volume_copy(&copy.name, node).is_none() && self.state.is_same_copy(copy, node, volume)
    }

    /// Records a copy and its claims under the id that its host has now.
    fn rebind(&mut self, old: &v1::VolumeCopy, node: NodeId) {
        let Some(old_node) = old.node() else { return };
        let mut copy = v1::VolumeCopy { node_id: convert::id_bytes(node), hostname: self.hostname(node), ..old.clone() };
        self.state.reported_volume(&old.name, node).into_iter().for_each(|volume| copy.observe(volume));
        for claim in self.state.claims_on(&old.name, Some(old_node)).cloned().collect::<Vec<_>>() {
            self.volumes_mut().put_claim(v1::VolumeClaim { node_id: copy.node_id.clone(), ..claim });
        }
        self.volumes_mut().write_copy(&old.name, old_node, None);
        self.store_copy(self.observed(copy));
        self.decide_again(self.claimants(&old.name, node).collect());
    }

    pub(crate) fn store_copy(&mut self, copy: v1::VolumeCopy) {
        if let Some(node) = copy.node() {
            self.volumes_mut().write_copy(&copy.name.clone(), node, Some(copy));
        }
    }

    /// The node's id is random, so clusters issue different ids. The time does the same for two restores of one backup.
    fn new_copy_id(&self, copy: &v1::VolumeCopy) -> u64 {
        let entry = [self.state.epoch(), self.index, self.time_ms].map(u64::to_be_bytes).concat();
        let digest = Sha256::new().chain_update(entry).chain_update(&copy.node_id).chain_update(&copy.name).finalize();
        digest.iter().take(8).fold(0_u64, |id, byte| (id << 8) | u64::from(*byte)).max(1)
    }
}
