//! Operations on volumes: what nodes report of them, and what operators decide. `claim` has what follows from tasks.

use std::collections::BTreeSet;

use rcon_proto::{
    binds::{MAX_PATH_BYTES, is_path},
    convert,
    v1::{self, NodeState, VolumeContent},
    volumes::MAX_REPORTED_VOLUMES,
};
use rcon_types::{NodeId, VolumeName};

use super::{Halt, Transition};
use crate::{
    Claimed, CopyState, ObjectKey,
    error::Refusal,
    limits::MAX_INVENTORY_CHANGES,
    volumes::{Inventory, Volumes},
};

impl Transition {
    pub(super) fn update_volume_inventory(&mut self, update: &v1::UpdateVolumeInventory) -> Result<(), Halt> {
        let node: NodeId = convert::id("node_id", &update.node_id)?;
        self.state.node(node).ok_or_else(|| Refusal::not_found(format!("there is no node {node}")))?;
        let (version, epoch) = self.state.volume_inventory(node).map_or((0, 0), |inventory| (inventory.version, inventory.epoch));
        if version != update.version {
            return Err(Refusal::conflict(format!("the volumes of node {node} were reported concurrently")).into());
        }
        if update.changed.len() + update.removed.len() > MAX_INVENTORY_CHANGES {
            return Err(Refusal::invalid(format!("an operation changes at most {MAX_INVENTORY_CHANGES} reported volumes")).into());
        }
        self.dirty.keys.insert(ObjectKey::Volumes);
        for name in &update.removed {
            self.state.workloads.volumes.write_reported(node, name, None);
            // What is gone after a restore may have been moved, and what is left out of a truncated report may be there.
            if !update.truncated && !(is_path(name) && self.state.has_slot_data()) {
                self.volume_disappeared(name, node, epoch == self.state.epoch());
            }
        }
        for volume in &update.changed {
            self.check_volume_name(&volume.name)?;
            let had_record = self.state.reported_volume(&volume.name, node).is_some_and(|old| old.created_ms != 0);
            self.note_emptied_directory(volume, node);
            self.state.workloads.volumes.write_reported(node, &volume.name, Some(volume.clone()));
            // A path keeps its entry when its directory, or the node's record of it, is removed.
            if is_path(&volume.name) && (volume.is_absent() || (had_record && volume.created_ms == 0)) {
                self.volume_disappeared(&volume.name, node, epoch == self.state.epoch());
            }
            if is_path(&volume.name) && volume.is_absent() {
                continue;
            }
            self.volume_reported(volume, node);
            let is_later = |used: &&v1::VolumeUse| {
                self.state.volume_claim(&used.service, used.slot, &volume.name).is_some_and(|claim| used.is_later_than(claim))
            };
            let nodes = volume
                .uses
                .iter()
                .filter(is_later)
                .filter_map(|used| self.state.volume_claim(&used.service, used.slot, &volume.name)?.node());
            self.decide_again(nodes.flat_map(|claimed| self.claimants(&volume.name, claimed)).collect());
        }
        if update.is_last {
            self.confirm_obsolete_copies(node);
            self.mark_cloned_copies(node);
        }
        let epoch = if update.is_last { self.state.epoch() } else { epoch };
        let inventory = self.state.workloads.volumes.inventories.entry(node).or_default();
        (inventory.version, inventory.epoch, inventory.truncated) = (self.index, epoch, update.truncated);
        if inventory.volumes.len() > MAX_REPORTED_VOLUMES {
            return Err(Refusal::exhausted(format!("a node reports at most {MAX_REPORTED_VOLUMES} volumes")).into());
        }
        Ok(())
    }

    pub(super) fn edit_volumes(&mut self, edit: &v1::EditVolumes) -> Result<(), Halt> {
        let Some(unpinned) = self.remove_migrated_pins(&edit.migrated_pins)? else { return Ok(()) };
        self.dirty.keys.insert(ObjectKey::Volumes);
        edit.removed_claims.iter().for_each(|claim| self.volumes_mut().remove_claim(claim));
        for copy in &edit.removed_copies {
            self.volumes_mut().write_copy(&copy.name, convert::id("copy.node_id", &copy.node_id)?, None);
        }
        let mut services: BTreeSet<String> = edit.claims.iter().chain(&edit.removed_claims).map(|claim| claim.service.clone()).collect();
        for copy in &edit.copies {
            self.check_volume_name(&copy.name)?;
            let node = convert::id("copy.node_id", &copy.node_id)?;
            // The inventory may have changed since the decision.
            let copy = self.observed(copy.clone());
            services.extend(self.state.claims_on(&copy.name, Some(node)).map(|claim| claim.service.clone()));
            self.volumes_mut().write_copy(&copy.name.clone(), node, Some(copy));
        }
        for claim in &edit.claims {
            self.check_volume_name(&claim.name)?;
            let claim = self.dated(claim.clone());
            self.volumes_mut().put_claim(claim);
        }
        for id in &edit.removed_replications {
            self.volumes_mut().replications.remove(id);
        }
        for record in &edit.replications {
            record.volumes.iter().try_for_each(|name| self.check_volume_name(name))?;
            let old = self.volumes_mut().replications.insert(record.id, record.clone().into());
            for record in old.as_deref().into_iter().chain([record]) {
                let Some(node) = record.primary() else { continue };
                services.extend(record.volumes.iter().flat_map(|name| self.claimants(name, node)));
            }
        }
        let edited = edit.copies.iter().chain(&edit.removed_copies).flat_map(|copy| self.state.claims_on(&copy.name, copy.node()));
        let is_bound = |claim: &v1::VolumeClaim| {
            claim.node().is_none_or(|node| self.state.volume_copy(&claim.name, node).is_some_and(v1::VolumeCopy::is_current))
        };
        if let Some(claim) = edited.chain(&edit.claims).find(|claim| !is_bound(claim)) {
            return Err(
                Refusal::invalid(format!("slot {} would claim a copy of `{}` that is not current", claim.slot_name(), claim.name)).into()
            );
        }
        self.decide_again(services);
        unpinned.into_iter().for_each(|service| self.pins_changed(service));
        Ok(())
    }

    /// Forgets what a node that was removed has reported. Its copies stay recorded, unless it has joined again and they follow it.
    pub(super) fn remove_volume_inventory(&mut self, node: NodeId, hostname: &str) {
        self.record_wanted_volumes(node, hostname);
        if self.state.workloads.volumes.remove_inventory(node) {
            self.dirty.keys.insert(ObjectKey::Volumes);
        }
        for copy in self.state.volume_copies_on(node).cloned().collect::<Vec<_>>() {
            self.copy_left_behind(node, v1::VolumeCopy { hostname: hostname.to_owned(), ..copy });
        }
    }

    /// The copies and claims, for a change of them.
    pub(super) fn volumes_mut(&mut self) -> &mut Volumes {
        self.dirty.keys.insert(ObjectKey::Volumes);
        self.state.workloads.volumes.version = self.index;
        &mut self.state.workloads.volumes
    }

    pub(super) fn hostname(&self, node: NodeId) -> String {
        self.state.node(node).and_then(|node| node.description.as_ref()).map(|description| description.hostname.clone()).unwrap_or_default()
    }

    /// Records the volumes of a node that slots would find there, and have not claimed. Without its inventory they would start empty.
    fn record_wanted_volumes(&mut self, node: NodeId, hostname: &str) {
        let state = &self.state;
        let specs = state.services().filter_map(|(_, service)| service.spec.as_ref()).filter(|spec| !spec.mode().is_global());
        let mounts = specs.flat_map(|spec| spec.task.iter().flat_map(v1::TaskSpec::named_volumes));
        let is_local = |volume: &v1::VolumeMount| if state.has_copy_ids() { !volume.is_shared() } else { !volume.is_external() };
        let mounted: BTreeSet<&str> = mounts.filter(|(_, volume)| is_local(volume)).map(|(_, volume)| volume.name.as_str()).collect();
        let mut wanted = Vec::new();
        for volume in state.volume_inventory(node).into_iter().flat_map(Inventory::volumes).filter(|volume| state.may_have_data(volume)) {
            let name = volume.name.as_str();
            let others =
                || state.reported_volumes(name).filter(|(other, there)| *other != node && there.has_data()).map(|(_, there)| there);
            let is_recorded =
                |(other, copy): (NodeId, &v1::VolumeCopy)| other == node || (volume.copy_id != 0 && state.is_same_copy(copy, node, volume));
            let is_known = state.volume_copies(name).any(is_recorded) || state.is_known_under_other_node(volume, node, hostname);
            if is_known || self.has_stayed_empty(volume, hostname) {
                continue;
            }
            // By the slot's number alone, as its service may have had another name.
            let is_last = |used: &&v1::VolumeUse| {
                let nodes = state.volume_copies(name).map(|(other, _)| Some(other)).chain([None]);
                !nodes.flat_map(|other| state.claims_on(name, other)).any(|claim| claim.slot == used.slot && !used.is_later_than(claim))
                    && !others().flat_map(|there| &there.uses).any(|later| later.slot == used.slot && later.is_later_than(*used))
            };
            // A slot that has gone on with other files since the restore leaves those only by `adopt`.
            // A copy from before ids has no `had_files`.
            let has_gone_on = |used: &v1::VolumeUse| {
                let claim = state.volume_claim(&used.service, used.slot, name).filter(|claim| claim.epoch == state.epoch());
                claim.and_then(|claim| state.volume_copy(name, claim.node()?)).is_some_and(|copy| copy.had_files)
            };
            let uses: Vec<v1::VolumeUse> = volume.uses.iter().filter(is_last).filter(|used| !has_gone_on(used)).cloned().collect();
            let has_no_copy = !state.volume_copies(name).any(|(_, copy)| copy.is_current());
            let is_mounted = mounted.contains(name) || state.path_writers(name).next().is_some();
            if !uses.is_empty() || (has_no_copy && is_mounted && state.claims_on(name, None).next().is_none()) {
                wanted.push((volume.clone(), uses));
            }
        }
        for (volume, uses) in wanted {
            let (name, node_id, epoch) = (&volume.name, convert::id_bytes(node), self.state.epoch());
            let copy = self.observed(v1::VolumeCopy { name: name.clone(), node_id: node_id.clone(), used: true, ..Default::default() });
            self.volumes_mut().write_copy(name, node, Some(copy));
            for v1::VolumeUse { service, slot, claimed_ms, generation } in uses {
                let claim = v1::VolumeClaim { service, slot, claimed_ms, generation, epoch, started: true, ..v1::VolumeClaim::default() };
                self.volumes_mut().put_claim(v1::VolumeClaim { name: name.clone(), node_id: node_id.clone(), ..claim });
            }
            self.decide_again(self.claimants(name, node).collect());
        }
    }

    /// Whether a volume that a removed node last reported as in use has got no files since: only readers have mounted it, or its host has
    /// joined again and reports none. Recording it would bind its slots to an empty volume, whatever data other nodes have.
    fn has_stayed_empty(&self, volume: &v1::NodeVolume, hostname: &str) -> bool {
        let state = &self.state;
        let is_reader = |used: &v1::VolumeUse| {
            let task = state.spec_named(&used.service).and_then(|spec| spec.task.as_ref());
            let mounts = || task.into_iter().flat_map(v1::TaskSpec::named_volumes).filter(|(_, mounted)| mounted.name == volume.name);
            mounts().next().is_some() && mounts().all(|(mount, _)| mount.read_only)
        };
        let is_empty_now = |(node, there): (NodeId, &v1::NodeVolume)| {
            matches!(there.content(), VolumeContent::Empty | VolumeContent::Unused)
                && there.created_ms == volume.created_ms
                && self.hostname(node) == hostname
                && state.node(node).is_some_and(|node| node.state() == NodeState::Ready)
        };
        let has_only_readers = !volume.uses.is_empty() && volume.uses.iter().all(is_reader);
        volume.content() == VolumeContent::InUse && (has_only_readers || state.reported_volumes(&volume.name).any(is_empty_now))
    }

    /// From the second report on, the inventory tells whether the node has these copies. A node makes a report only after its last one
    /// was answered, so the second is newer than the end of their tasks.
    fn confirm_obsolete_copies(&mut self, node: NodeId) {
        for copy in self.state.copies_awaiting_report(node).cloned().collect::<Vec<_>>() {
            let is_first = !copy.has_earlier_report;
            let copy = v1::VolumeCopy { awaits_report: is_first, has_earlier_report: is_first, ..copy };
            self.volumes_mut().write_copy(&copy.name.clone(), node, Some(copy));
        }
    }

    /// Before a report is stored: a directory that has lost its files and is still the same one was emptied, and not unmounted.
    fn note_emptied_directory(&mut self, volume: &v1::NodeVolume, node: NodeId) {
        let was_filled = |old: &v1::NodeVolume| old.has_files() && old.directory_id != 0 && old.directory_id == volume.directory_id;
        if volume.content() == VolumeContent::Empty
            && self.state.reported_volume(&volume.name, node).is_some_and(was_filled)
            && let Some(copy) = self.state.volume_copy(&volume.name, node).filter(|copy| copy.had_files).cloned()
        {
            self.volumes_mut().write_copy(&volume.name, node, Some(v1::VolumeCopy { had_files: false, ..copy }));
        }
    }

    /// A volume that is removed `on_purpose` after its services is forgotten. The slots of a service that exists keep waiting for it.
    fn volume_disappeared(&mut self, name: &str, node: NodeId, on_purpose: bool) {
        let Some(copy) = self.state.volume_copy(name, node) else { return };
        let is_forgotten = match CopyState::of(copy) {
            CopyState::Obsolete => true,
            CopyState::Leaving { .. } => false,
            CopyState::Incoming => !self.state.is_move_destination(copy),
            CopyState::Reserved | CopyState::Current => {
                on_purpose && self.claimants(name, node).all(|service| self.state.service_by_name(&service).is_none())
            }
        };
        if is_forgotten {
            for claim in self.state.claims_on(name, Some(node)).cloned().collect::<Vec<_>>() {
                self.volumes_mut().remove_claim(&claim);
            }
            self.volumes_mut().write_copy(name, node, None);
        }
    }

    pub(super) fn claimants<'a>(&'a self, name: &str, node: NodeId) -> impl Iterator<Item = String> + use<'a> {
        self.state.claims_on(name, Some(node)).map(|claim| claim.service.clone())
    }

    /// Has the leader decide about all slots of these services again.
    pub(super) fn decide_again(&mut self, services: BTreeSet<String>) {
        for name in services {
            self.state.service_by_name(&name).into_iter().for_each(|id| self.pins_changed(id));
        }
    }

    pub(super) fn check_volume_name(&self, name: &str) -> Result<(), Refusal> {
        if self.state.has_slot_data() && is_path(name) && name.len() <= MAX_PATH_BYTES {
            return Ok(());
        }
        name.parse::<VolumeName>().map(drop).map_err(|error| Refusal::invalid(error.to_string()))
    }
}
