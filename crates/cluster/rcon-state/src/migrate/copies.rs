//! Guesses for copies whose node has stored no id: those of pins, of nodes of feature level 6, and of nodes that are down since the upgrade.
//!
//! What these functions answer at level 6 never changes: log entries of that level are applied with them.

use rcon_proto::v1::{self, VolumeCopyState};
use rcon_types::NodeId;

use crate::{State, apply::Transition};

impl State {
    /// Whether a volume has the host name and the creation time of a copy on another node. Cloned hosts may share both.
    #[must_use]
    pub fn resembles_copy(&self, copy: &v1::VolumeCopy, node: NodeId, volume: &v1::NodeVolume) -> bool {
        let hostname = copy.node().and_then(|node| self.hostname_of(node)).unwrap_or(&copy.hostname);
        let is_up = copy.node().and_then(|node| self.node(node)).is_some_and(|node| node.state() != v1::NodeState::Down);
        let has_same_time = if copy.created_ms == 0 { volume.has_data() && !is_up } else { copy.created_ms == volume.created_ms };
        has_same_time && self.hostname_of(node) == Some(hostname)
    }

    pub(crate) fn is_same_copy_without_id(&self, copy: &v1::VolumeCopy, node: NodeId, volume: &v1::NodeVolume) -> bool {
        if self.has_copy_ids() {
            return self.resembles_copy(copy, node, volume);
        }
        let has_hostname = copy.hostname == self.hostname_of(node).unwrap_or_default();
        if copy.created_ms == 0 {
            return has_hostname && volume.has_data();
        }
        // The volumes of replicas may be created in the same millisecond. Then only the host's name tells them apart.
        let is_twin = |(_, other): (NodeId, &v1::VolumeCopy)| other.created_ms == copy.created_ms && other.hostname != copy.hostname;
        copy.created_ms == volume.created_ms && (has_hostname || !self.volume_copies(&copy.name).any(is_twin))
    }

    /// Whether the volume of a removed node is recorded or reported under another id of its host.
    pub(crate) fn is_known_under_other_node(&self, volume: &v1::NodeVolume, node: NodeId, hostname: &str) -> bool {
        let is_same =
            |created_ms: u64, host: Option<&str>| created_ms == volume.created_ms && (!self.has_copy_ids() || host == Some(hostname));
        let mut others = self.reported_volumes(&volume.name).filter(|(other, there)| *other != node && there.has_data());
        self.volume_copies(&volume.name).any(|(_, copy)| is_same(copy.created_ms, Some(&copy.hostname)))
            || others.any(|(other, there)| is_same(there.created_ms, self.hostname_of(other)))
    }

    /// An obsolete copy that a volume may be, which its host has brought along when it joined.
    ///
    /// The pin of a node that was removed before the upgrade has neither a host name nor a creation time by which to recognise its volume.
    pub(crate) fn unidentified_copy(&self, volume: &v1::NodeVolume, node: NodeId) -> Option<&v1::VolumeCopy> {
        let copies = || self.volume_copies(&volume.name).map(|(_, copy)| copy);
        let is_first_report = self.volume_inventory(node).is_none_or(|inventory| inventory.epoch == 0);
        let is_recognised = copies().any(|copy| copy.state() != VolumeCopyState::Incoming && self.is_same_copy(copy, node, volume));
        let is_unknown = volume.has_data() && volume.uses.is_empty() && volume.copy_id == 0 && !is_recognised;
        let is_unidentified =
            |copy: &&v1::VolumeCopy| copy.state() == VolumeCopyState::Obsolete && copy.hostname.is_empty() && copy.created_ms == 0;
        copies().find(is_unidentified).filter(|_| is_first_report && is_unknown)
    }

    fn hostname_of(&self, node: NodeId) -> Option<&str> {
        Some(&self.node(node)?.description.as_ref()?.hostname)
    }
}

impl Transition {
    /// Gives the recorded copies their ids. Each node stores its ids after its next report, so no task restarts.
    pub(super) fn issue_copy_ids(&mut self) {
        for copy in self.state.all_volume_copies().map(|(_, copy)| self.observed(copy.clone())).collect::<Vec<_>>() {
            self.store_copy(copy);
        }
    }
}
