//! Nodes' inventories of volumes, the copies that the cluster has recorded, and the claims of slots on them, with their indexes.

mod identity;
mod paths;
mod replications;

use std::sync::Arc;

pub use identity::{Claimed, CopyState};
use imbl::{OrdMap, OrdSet};
pub use paths::PathWatch;
use rcon_proto::{
    binds::is_path,
    convert::{self, Malformed},
    v1::{self, VolumeContent},
};
use rcon_types::NodeId;

use crate::{
    State,
    index::{first, last},
    migrate::Rule,
};

/// The named volumes that one node has reported.
#[derive(Debug, Clone, Default)]
pub struct Inventory {
    /// The index of the entry that last wrote it.
    pub version: u64,
    /// The epoch in which it was last complete.
    pub epoch: u64,
    /// Whether the node has more volumes than these.
    pub truncated: bool,
    pub(crate) volumes: OrdMap<String, Arc<v1::NodeVolume>>,
}

impl Inventory {
    /// Its volumes, by name.
    pub fn volumes(&self) -> impl Iterator<Item = &v1::NodeVolume> {
        self.volumes.values().map(Arc::as_ref)
    }
}

/// A service's name, a slot, and a volume's name.
type ClaimKey = (String, u64, String);

#[derive(Debug, Clone, Default)]
pub(crate) struct Volumes {
    /// The index of the entry that last wrote a copy or a claim.
    pub(crate) version: u64,
    pub(crate) inventories: OrdMap<NodeId, Inventory>,
    copies: OrdMap<(String, NodeId), Arc<v1::VolumeCopy>>,
    claims: OrdMap<ClaimKey, Arc<v1::VolumeClaim>>,
    pub(crate) replications: OrdMap<u64, Arc<v1::Replication>>,
    pub(crate) index: VolumeIndex,
}

/// Derived from the objects alone; never in a snapshot.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct VolumeIndex {
    /// The nodes that report a volume.
    reported: OrdSet<(String, NodeId)>,
    /// The same by the ids that are stored with the volumes.
    reported_ids: OrdSet<(u64, String, NodeId)>,
    node_copies: OrdSet<(NodeId, String)>,
    /// A volume's name and node, then a service's name and a slot.
    copy_claims: OrdSet<(String, Option<NodeId>, String, u64)>,
}

impl Volumes {
    /// Stores or removes a volume of an inventory.
    pub(crate) fn write_reported(&mut self, node: NodeId, name: &str, volume: Option<v1::NodeVolume>) {
        let volumes = &mut self.inventories.entry(node).or_default().volumes;
        if let Some(old) = volumes.get(name) {
            self.index.reported_ids.remove(&(old.copy_id, name.to_owned(), node));
        }
        if let Some(volume) = volume {
            if volume.copy_id != 0 {
                self.index.reported_ids.insert((volume.copy_id, name.to_owned(), node));
            }
            volumes.insert(name.to_owned(), Arc::new(volume));
        } else {
            volumes.remove(name);
        }
        if volumes.get(name).is_some_and(|volume| !volume.is_absent()) {
            self.index.reported.insert((name.to_owned(), node));
        } else {
            self.index.reported.remove(&(name.to_owned(), node));
        }
    }

    /// Removes a node's inventory; false if it has none.
    pub(crate) fn remove_inventory(&mut self, node: NodeId) -> bool {
        let Some(inventory) = self.inventories.remove(&node) else { return false };
        for (name, volume) in &inventory.volumes {
            self.index.reported_ids.remove(&(volume.copy_id, name.clone(), node));
            self.index.reported.remove(&(name.clone(), node));
        }
        true
    }

    /// Stores or removes a copy.
    pub(crate) fn write_copy(&mut self, name: &str, node: NodeId, copy: Option<v1::VolumeCopy>) {
        if let Some(copy) = copy {
            self.copies.insert((name.to_owned(), node), Arc::new(copy));
            self.index.node_copies.insert((node, name.to_owned()));
        } else {
            self.copies.remove(&(name.to_owned(), node));
            self.index.node_copies.remove(&(node, name.to_owned()));
        }
    }

    /// Stores a claim, in place of the slot's earlier one on that name.
    pub(crate) fn put_claim(&mut self, claim: v1::VolumeClaim) {
        self.remove_claim(&claim);
        self.index.copy_claims.insert((claim.name.clone(), claim.node(), claim.service.clone(), claim.slot));
        self.claims.insert((claim.service.clone(), claim.slot, claim.name.clone()), Arc::new(claim));
    }

    /// Removes the claim of this one's slot on its name, whichever node that has.
    pub(crate) fn remove_claim(&mut self, claim: &v1::VolumeClaim) {
        if let Some(old) = self.claims.remove(&(claim.service.clone(), claim.slot, claim.name.clone())) {
            self.index.copy_claims.remove(&(old.name.clone(), old.node(), old.service.clone(), old.slot));
        }
    }

    /// None while nothing was ever stored, as in the snapshots from before claims, whose digests must not change.
    pub(crate) fn snapshot(&self) -> Option<v1::VolumesSnapshot> {
        let inventory = |(node, inventory): (&NodeId, &Inventory)| v1::VolumeInventory {
            node_id: convert::id_bytes(*node),
            version: inventory.version,
            epoch: inventory.epoch,
            truncated: inventory.truncated,
            volumes: inventory.volumes().cloned().collect(),
        };
        let snapshot = v1::VolumesSnapshot {
            version: self.version,
            inventories: self.inventories.iter().map(inventory).collect(),
            copies: self.copies.values().map(|copy| copy.as_ref().clone()).collect(),
            claims: self.claims.values().map(|claim| claim.as_ref().clone()).collect(),
            replications: self.replications.values().map(|record| record.as_ref().clone()).collect(),
        };
        (snapshot != v1::VolumesSnapshot::default()).then_some(snapshot)
    }

    pub(crate) fn from_snapshot(snapshot: v1::VolumesSnapshot) -> Result<Self, Malformed> {
        let mut stored = Self { version: snapshot.version, ..Self::default() };
        for v1::VolumeInventory { node_id, version, epoch, truncated, volumes } in snapshot.inventories {
            let node = convert::id("inventory.node_id", &node_id)?;
            stored.inventories.insert(node, Inventory { version, epoch, truncated, volumes: OrdMap::new() });
            volumes.into_iter().for_each(|volume| stored.write_reported(node, &volume.name.clone(), Some(volume)));
        }
        for copy in snapshot.copies {
            stored.write_copy(&copy.name.clone(), convert::id("copy.node_id", &copy.node_id)?, Some(copy));
        }
        snapshot.claims.into_iter().for_each(|claim| stored.put_claim(claim));
        stored.replications = snapshot.replications.into_iter().map(|record| (record.id, Arc::new(record))).collect();
        Ok(stored)
    }
}

impl State {
    /// What a node has last reported of its volumes.
    #[must_use]
    pub fn volume_inventory(&self, node: NodeId) -> Option<&Inventory> {
        self.workloads.volumes.inventories.get(&node)
    }

    /// The nodes that are able to report their volumes, and have not done so since they joined or the cluster was recovered or restored.
    pub fn nodes_without_inventory(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.nodes().filter(move |(id, node)| Rule::Claims.is_known_to(node) && self.current_inventory(*id).is_none()).map(|(id, _)| id)
    }

    /// A volume as its node has last reported it. A path at which the node has nothing is none.
    #[must_use]
    pub fn reported_volume(&self, name: &str, node: NodeId) -> Option<&v1::NodeVolume> {
        self.reported_path(name, node).filter(|volume| !volume.is_absent())
    }

    /// The volumes of a name that nodes have reported, in order of the nodes' ids.
    pub fn reported_volumes<'a>(&'a self, name: &str) -> impl Iterator<Item = (NodeId, &'a v1::NodeVolume)> + use<'a> {
        let nodes = self.workloads.volumes.index.reported.range((name.to_owned(), first())..=(name.to_owned(), last()));
        nodes.filter_map(|(name, node)| Some((*node, self.reported_volume(name, *node)?)))
    }

    /// The nodes that have data in a volume of this name, of which the cluster has recorded no copy.
    pub fn unrecorded_volumes<'a>(&'a self, name: &str) -> impl Iterator<Item = NodeId> + use<'a> {
        let with_data = self.reported_volumes(name).filter(|(_, volume)| self.may_have_data(volume));
        with_data.filter(|(node, volume)| self.volume_copy(&volume.name, *node).is_none()).map(|(node, _)| node)
    }

    /// The recorded copy of a volume on a node.
    #[must_use]
    pub fn volume_copy(&self, name: &str, node: NodeId) -> Option<&v1::VolumeCopy> {
        self.workloads.volumes.copies.get(&(name.to_owned(), node)).map(Arc::as_ref)
    }

    /// The recorded copies of a volume, in order of their nodes' ids.
    pub fn volume_copies<'a>(&'a self, name: &str) -> impl Iterator<Item = (NodeId, &'a v1::VolumeCopy)> + use<'a> {
        let copies = self.workloads.volumes.copies.range((name.to_owned(), first())..=(name.to_owned(), last()));
        copies.map(|((_, node), copy)| (*node, copy.as_ref()))
    }

    /// All recorded copies, by name and node.
    pub fn all_volume_copies(&self) -> impl Iterator<Item = (NodeId, &v1::VolumeCopy)> {
        self.workloads.volumes.copies.iter().map(|((_, node), copy)| (*node, copy.as_ref()))
    }

    /// The recorded copies on a node, by name.
    pub fn volume_copies_on(&self, node: NodeId) -> impl Iterator<Item = &v1::VolumeCopy> {
        let names = self.workloads.volumes.index.node_copies.range((node, String::new())..).take_while(move |(other, _)| *other == node);
        names.filter_map(|(node, name)| self.volume_copy(name, *node))
    }

    /// A slot's claim on a volume.
    #[must_use]
    pub fn volume_claim(&self, service: &str, slot: u64, name: &str) -> Option<&v1::VolumeClaim> {
        self.workloads.volumes.claims.get(&(service.to_owned(), slot, name.to_owned())).map(Arc::as_ref)
    }

    /// The claims of a slot, by the volumes' names.
    pub fn claims_of_slot<'a>(&'a self, service: &str, slot: u64) -> impl Iterator<Item = &'a v1::VolumeClaim> + use<'a> {
        let bound = |slot: u64| (service.to_owned(), slot, String::new());
        self.workloads.volumes.claims.range(bound(slot)..bound(slot.saturating_add(1))).map(|(_, claim)| claim.as_ref())
    }

    /// The claims of all slots of a service.
    pub fn claims_of_service<'a>(&'a self, service: &'a str) -> impl Iterator<Item = &'a v1::VolumeClaim> {
        let later = self.workloads.volumes.claims.range((service.to_owned(), 0, String::new())..).map(|(_, claim)| claim.as_ref());
        later.take_while(move |claim| claim.service == service)
    }

    /// The claims on the anonymous volumes that a task of the template mounts in a slot.
    pub fn anonymous_claims<'a>(&'a self, template: &'a v1::Template, slot: u64) -> impl Iterator<Item = &'a v1::VolumeClaim> {
        let is_mounted = move |target: &str| !target.is_empty() && template.task.iter().all(|task| !task.has_other_mount_at(target));
        self.claims_of_slot(&template.service_name, slot).filter(move |claim| is_mounted(&claim.target))
    }

    /// The claims on a volume of one node, or with `None`, those that wait for a new volume of that name.
    pub fn claims_on<'a>(&'a self, name: &str, node: Option<NodeId>) -> impl Iterator<Item = &'a v1::VolumeClaim> + use<'a> {
        let name = name.to_owned();
        let keys = self.workloads.volumes.index.copy_claims.range((name.clone(), node, String::new(), 0)..);
        let keys = keys.take_while(move |key| key.0 == name && key.1 == node);
        keys.filter_map(|(name, _, service, slot)| self.volume_claim(service, *slot, name))
    }

    /// Whether a claim belongs to a slot that is gone: its service was removed, or has fewer replicas and no task in it.
    #[must_use]
    pub fn is_claim_idle(&self, claim: &v1::VolumeClaim) -> bool {
        let Some(id) = self.service_by_name(&claim.service) else { return true };
        let replicas = self.service(id).and_then(|service| service.spec.as_ref()?.replicas).unwrap_or(1);
        claim.slot > replicas && self.tasks_of_slot(id, crate::Slot::Number(claim.slot)).next().is_none()
    }

    /// Whether a copy is known to be gone from its node, to have lost its files, or to have been replaced by another volume.
    #[must_use]
    pub fn is_copy_missing(&self, copy: &v1::VolumeCopy) -> bool {
        let Some((node, inventory)) = copy.node().and_then(|node| Some((node, self.current_inventory(node)?))) else { return false };
        let must_exist = copy.used && copy.exists;
        match self.reported_volume(&copy.name, node) {
            None if is_path(&copy.name) => copy.had_files && inventory.volumes.contains_key(&copy.name),
            None => must_exist && !inventory.truncated,
            Some(volume) if must_exist => !self.is_intact_copy(copy, node, volume),
            Some(volume) => volume.content() == VolumeContent::Lost && copy.id != 0 && volume.copy_id == copy.id && !copy.may_be_empty,
        }
    }

    /// Whether no slot may mount a volume of this name on the copy's node: it is being moved, or its files must not be used.
    #[must_use]
    pub fn is_copy_closed(&self, copy: &v1::VolumeCopy) -> bool {
        let inventory = copy.node().and_then(|node| self.current_inventory(node));
        let is_in_the_way = |volume: &Arc<v1::NodeVolume>| {
            let is_being_filled = copy.incoming_move_ids.contains(&volume.created_ms) || self.is_copy_mounted(copy);
            !self.has_copy_ids() || self.may_have_data(volume) || volume.is_external() || is_being_filled
        };
        match CopyState::of(copy) {
            CopyState::Reserved | CopyState::Current => false,
            CopyState::Leaving { .. } => true,
            CopyState::Incoming | CopyState::Obsolete => {
                inventory.is_none_or(|inventory| inventory.truncated || inventory.volumes.get(&copy.name).is_some_and(is_in_the_way))
                    || copy.awaits_report
                    || self.is_move_destination(copy)
            }
        }
    }

    /// The obsolete copies that the node's next report settles, as no unfinished task can create them any more.
    pub fn copies_awaiting_report(&self, node: NodeId) -> impl Iterator<Item = &v1::VolumeCopy> {
        self.volume_copies_on(node).filter(move |copy| copy.awaits_report && !self.is_copy_mounted(copy))
    }

    fn is_copy_mounted(&self, copy: &v1::VolumeCopy) -> bool {
        let mut tasks = copy.node().into_iter().flat_map(|node| self.tasks_of_node(node));
        tasks.any(|(_, task)| task.is_active() && task.volumes.iter().any(|volume| volume.name == copy.name))
    }

    /// Whether a volume of this name is being moved to the copy's node.
    #[must_use]
    pub fn is_move_destination(&self, copy: &v1::VolumeCopy) -> bool {
        self.volume_copies(&copy.name).any(|(_, source)| source.move_to == copy.node_id)
    }

    /// How many current or unrecorded copies of a volume there are that keep a slot of this service from getting a new one.
    #[must_use]
    pub fn foreign_copies(&self, name: &str, service: &str) -> u32 {
        let recorded = self.volume_copies(name).filter(|(_, copy)| copy.is_current() && !self.may_copy_again(copy, service));
        u32::try_from(recorded.count() + self.unrecorded_volumes(name).count()).unwrap_or(u32::MAX)
    }

    fn current_inventory(&self, node: NodeId) -> Option<&Inventory> {
        self.volume_inventory(node).filter(|inventory| inventory.epoch == self.epoch())
    }
}
