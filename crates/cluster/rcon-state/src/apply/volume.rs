//! Operations on volumes: what nodes report of them, and what operators decide. `claim` has what follows from tasks.

use std::collections::BTreeSet;

use rcon_proto::{
    convert,
    v1::{self, NodeState, VolumeContent, VolumeCopyState},
    volumes::MAX_REPORTED_VOLUMES,
};
use rcon_types::{NodeId, ServiceId, VolumeName};

use super::{Halt, Transition};
use crate::{
    ObjectKey,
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
            if !update.truncated {
                self.volume_disappeared(name, node, epoch == self.state.epoch());
            }
        }
        for volume in &update.changed {
            check_name(&volume.name)?;
            self.state.workloads.volumes.write_reported(node, &volume.name, Some(volume.clone()));
            self.volume_reported(volume, node);
            let is_later = |used: &&v1::VolumeUse| {
                self.state.volume_claim(&used.service, used.slot, &volume.name).is_some_and(|claim| claim.claimed_ms < used.claimed_ms)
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
        let mut pins: Vec<(ServiceId, u64)> = Vec::new();
        for pin in &edit.migrated_pins {
            let service = convert::id("pin.service_id", &pin.service_id)?;
            if self.state.pin(service, pin.slot) != Some(convert::id("pin.node_id", &pin.node_id)?) {
                return Ok(());
            }
            pins.push((service, pin.slot));
        }
        for pin in &pins {
            self.state.workloads.pins.remove(pin);
        }
        self.dirty.keys.insert(ObjectKey::Volumes);
        edit.removed_claims.iter().for_each(|claim| self.volumes_mut().remove_claim(claim));
        for copy in &edit.removed_copies {
            self.volumes_mut().write_copy(&copy.name, convert::id("copy.node_id", &copy.node_id)?, None);
        }
        let mut services: BTreeSet<String> = edit.claims.iter().chain(&edit.removed_claims).map(|claim| claim.service.clone()).collect();
        for copy in &edit.copies {
            check_name(&copy.name)?;
            let node = convert::id("copy.node_id", &copy.node_id)?;
            let mut copy = copy.clone();
            // The inventory may have changed since the decision.
            self.state.reported_volume(&copy.name, node).filter(|_| copy.is_current()).into_iter().for_each(|volume| copy.observe(volume));
            services.extend(self.state.claims_on(&copy.name, Some(node)).map(|claim| claim.service.clone()));
            self.volumes_mut().write_copy(&copy.name.clone(), node, Some(copy));
        }
        for claim in &edit.claims {
            check_name(&claim.name)?;
            let claim = self.dated(claim.clone());
            self.volumes_mut().put_claim(claim);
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
        pins.iter().map(|(service, _)| *service).collect::<BTreeSet<_>>().into_iter().for_each(|service| self.pins_changed(service));
        Ok(())
    }

    /// Forgets what a node that was removed has reported. Its copies stay recorded, unless it has joined again and they follow it.
    pub(super) fn remove_volume_inventory(&mut self, node: NodeId, hostname: &str) {
        self.record_wanted_volumes(node, hostname);
        if self.state.workloads.volumes.remove_inventory(node) {
            self.dirty.keys.insert(ObjectKey::Volumes);
        }
        for copy in self.state.volume_copies_on(node).cloned().collect::<Vec<_>>() {
            let copy = v1::VolumeCopy { hostname: hostname.to_owned(), ..copy };
            self.volumes_mut().write_copy(&copy.name, node, Some(copy.clone()));
            let is_same = |(other, volume): &(NodeId, &v1::NodeVolume)| self.is_same_volume(&copy, *other, volume);
            let rejoined = self.state.reported_volumes(&copy.name).find(is_same).map(|(other, _)| other);
            rejoined.into_iter().for_each(|other| self.rebind(&copy, other));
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
        let mounted: BTreeSet<&str> = mounts.filter(|(_, volume)| !volume.is_external()).map(|(_, volume)| volume.name.as_str()).collect();
        let mut wanted = Vec::new();
        for volume in state.volume_inventory(node).into_iter().flat_map(Inventory::volumes).filter(|volume| volume.has_data()) {
            let name = volume.name.as_str();
            let others =
                || state.reported_volumes(name).filter(|(other, there)| *other != node && there.has_data()).map(|(_, there)| there);
            let is_known = state.volume_copies(name).any(|(other, copy)| other == node || copy.created_ms == volume.created_ms)
                || others().any(|there| there.created_ms == volume.created_ms);
            if is_known || self.has_stayed_empty(volume, hostname) {
                continue;
            }
            // By the slot's number alone, as its service may have had another name.
            let is_last = |used: &&v1::VolumeUse| {
                let nodes = state.volume_copies(name).map(|(other, _)| Some(other)).chain([None]);
                !nodes
                    .flat_map(|other| state.claims_on(name, other))
                    .any(|claim| claim.slot == used.slot && claim.claimed_ms >= used.claimed_ms)
                    && !others().flat_map(|there| &there.uses).any(|later| later.slot == used.slot && later.claimed_ms > used.claimed_ms)
            };
            let uses: Vec<v1::VolumeUse> = volume.uses.iter().filter(is_last).cloned().collect();
            let has_no_copy = !state.volume_copies(name).any(|(_, copy)| copy.is_current());
            if !uses.is_empty() || (has_no_copy && mounted.contains(name) && state.claims_on(name, None).next().is_none()) {
                wanted.push((volume.clone(), uses));
            }
        }
        for (volume, uses) in wanted {
            let (name, node_id, epoch) = (&volume.name, convert::id_bytes(node), self.state.epoch());
            let mut copy = v1::VolumeCopy { name: name.clone(), node_id: node_id.clone(), used: true, ..v1::VolumeCopy::default() };
            copy.observe(&volume);
            self.volumes_mut().write_copy(name, node, Some(copy));
            for v1::VolumeUse { service, slot, claimed_ms } in uses {
                let claim = v1::VolumeClaim { service, slot, claimed_ms, epoch, started: true, ..v1::VolumeClaim::default() };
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
            let task = state.service_by_name(&used.service).and_then(|id| state.service(id)?.spec.as_ref()?.task.as_ref());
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

    fn volume_reported(&mut self, volume: &v1::NodeVolume, node: NodeId) {
        let Some(old) = self.state.volume_copy(&volume.name, node).cloned() else {
            let is_left_behind =
                |(old, copy): &(NodeId, &v1::VolumeCopy)| self.state.node(*old).is_none() && self.is_same_volume(copy, node, volume);
            let left_behind = self.state.volume_copies(&volume.name).find(is_left_behind).map(|(_, copy)| copy.clone());
            return match left_behind {
                Some(copy) => self.rebind(&copy, node),
                None => self.keep_obsolete(volume, node),
            };
        };
        let mut copy = old.clone();
        match old.state() {
            VolumeCopyState::Current => copy.observe(volume),
            // It was removed, and this is another volume of its name.
            VolumeCopyState::Obsolete if ![0, volume.created_ms].contains(&old.created_ms) && volume.created_ms != 0 => {
                return self.report_in_place_of_copy(volume, node);
            }
            // The move was cancelled, and no attempt of it has made this volume.
            VolumeCopyState::Incoming if !old.incoming_move_ids.contains(&volume.created_ms) && !self.state.is_move_destination(&old) => {
                return self.report_in_place_of_copy(volume, node);
            }
            VolumeCopyState::Obsolete if old.created_ms == 0 => copy.created_ms = volume.created_ms,
            VolumeCopyState::Obsolete | VolumeCopyState::Incoming => {}
        }
        if copy != old {
            self.volumes_mut().write_copy(&volume.name, node, Some(copy));
            self.decide_again(self.claimants(&volume.name, node).filter(|_| old.external != volume.is_external()).collect());
        }
    }

    /// The volume is not the one that is recorded for its node. It may be recorded under an earlier id of its host.
    fn report_in_place_of_copy(&mut self, volume: &v1::NodeVolume, node: NodeId) {
        self.volumes_mut().write_copy(&volume.name, node, None);
        self.volume_reported(volume, node);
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

    /// A volume that is removed `on_purpose` after its services is forgotten. The slots of a service that exists keep waiting for it.
    fn volume_disappeared(&mut self, name: &str, node: NodeId, on_purpose: bool) {
        let Some(copy) = self.state.volume_copy(name, node) else { return };
        let is_forgotten = match copy.state() {
            VolumeCopyState::Obsolete => true,
            VolumeCopyState::Incoming => !self.state.is_move_destination(copy),
            VolumeCopyState::Current => {
                on_purpose
                    && copy.is_mountable()
                    && self.claimants(name, node).all(|service| self.state.service_by_name(&service).is_none())
            }
        };
        if is_forgotten {
            for claim in self.state.claims_on(name, Some(node)).cloned().collect::<Vec<_>>() {
                self.volumes_mut().remove_claim(&claim);
            }
            self.volumes_mut().write_copy(name, node, None);
        }
    }

    /// Whether a node's unrecorded volume is the copy of a removed node: the same host has joined again.
    fn is_same_volume(&self, copy: &v1::VolumeCopy, node: NodeId, volume: &v1::NodeVolume) -> bool {
        let is_same = if copy.created_ms == 0 {
            copy.hostname == self.hostname(node) && volume.has_data()
        } else {
            // The volumes of replicas may be created in the same millisecond. Then only the host's name tells them apart.
            let is_twin = |(_, other): (NodeId, &v1::VolumeCopy)| other.created_ms == copy.created_ms && other.hostname != copy.hostname;
            copy.created_ms == volume.created_ms
                && (copy.hostname == self.hostname(node) || !self.state.volume_copies(&copy.name).any(is_twin))
        };
        is_same && copy.state() != VolumeCopyState::Incoming && self.state.volume_copy(&copy.name, node).is_none()
    }

    /// Records an obsolete copy also under the new id of its host, if that has joined again before its old node was removed.
    fn keep_obsolete(&mut self, volume: &v1::NodeVolume, node: NodeId) {
        let is_given_up = |(other, copy): &(NodeId, &v1::VolumeCopy)| {
            copy.state() == VolumeCopyState::Obsolete
                && self.hostname(*other) == self.hostname(node)
                && self.is_same_volume(copy, node, volume)
        };
        let given_up = self.state.volume_copies(&volume.name).find(is_given_up).map(|(_, copy)| copy);
        let Some(old) = given_up.or_else(|| self.unidentified_copy(volume, node)).cloned() else { return };
        let (node_id, hostname) = (convert::id_bytes(node), self.hostname(node));
        let copy = v1::VolumeCopy { node_id, hostname, created_ms: volume.created_ms, moved_generation: None, ..old };
        self.volumes_mut().write_copy(&volume.name, node, Some(copy));
    }

    /// An obsolete copy that a volume may be, which its host has brought along when it joined.
    ///
    /// The pin of a node that was removed before the upgrade has neither a host name nor a creation time by which to recognise its volume.
    fn unidentified_copy(&self, volume: &v1::NodeVolume, node: NodeId) -> Option<&v1::VolumeCopy> {
        let copies = || self.state.volume_copies(&volume.name).map(|(_, copy)| copy);
        let is_first_report = self.state.volume_inventory(node).is_none_or(|inventory| inventory.epoch == 0);
        let is_unknown = volume.has_data() && volume.uses.is_empty() && !copies().any(|copy| self.is_same_volume(copy, node, volume));
        let is_unidentified =
            |copy: &&v1::VolumeCopy| copy.state() == VolumeCopyState::Obsolete && copy.hostname.is_empty() && copy.created_ms == 0;
        copies().find(is_unidentified).filter(|_| is_first_report && is_unknown)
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
        self.volumes_mut().write_copy(&old.name, node, Some(copy));
        self.decide_again(self.claimants(&old.name, node).collect());
    }

    fn claimants<'a>(&'a self, name: &str, node: NodeId) -> impl Iterator<Item = String> + use<'a> {
        self.state.claims_on(name, Some(node)).map(|claim| claim.service.clone())
    }

    /// Has the leader decide about all slots of these services again.
    fn decide_again(&mut self, services: BTreeSet<String>) {
        for name in services {
            self.state.service_by_name(&name).into_iter().for_each(|id| self.pins_changed(id));
        }
    }
}

fn check_name(name: &str) -> Result<(), Refusal> {
    name.parse::<VolumeName>().map(drop).map_err(|error| Refusal::invalid(error.to_string()))
}
