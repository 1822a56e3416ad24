//! What state a copy is in, whether a node's volume is that copy, and which of two claims is the later one.
//!
//! The state machine issues an id for each copy and a generation for each claim, and nodes store both with the files. `migrate` answers
//! for the copies whose node has stored no id.

use std::cmp::Ordering;

use rcon_proto::v1::{self, VolumeContent, VolumeCopyState};
use rcon_types::NodeId;

use crate::{
    State,
    index::{first, last},
};

/// The state of a recorded copy. The record spreads it over several fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CopyState {
    /// Slots have claimed it, and none is known to have started with it. Its node may create it.
    Reserved,
    /// Slots mount it, and it has to exist.
    Current,
    /// It is being moved, and its slots are stopped.
    Leaving {
        /// The destination.
        to: NodeId,
    },
    /// The destination of a move that has not been committed.
    Incoming,
    /// It was replaced or given up.
    Obsolete,
}

impl CopyState {
    /// The state of a record.
    #[must_use]
    pub fn of(copy: &v1::VolumeCopy) -> Self {
        match (copy.state(), copy.destination()) {
            (VolumeCopyState::Obsolete, _) => Self::Obsolete,
            (VolumeCopyState::Incoming, _) => Self::Incoming,
            (VolumeCopyState::Current, Some(to)) => Self::Leaving { to },
            (VolumeCopyState::Current, None) if copy.used && copy.exists => Self::Current,
            (VolumeCopyState::Current, None) => Self::Reserved,
        }
    }
}

/// A claim, as the cluster or a node has stored it.
pub trait Claimed {
    /// Its generation, and the time that stands in for that in a claim without one.
    fn generation(&self) -> (Option<v1::ClaimGeneration>, u64);

    /// The order in which the two were made.
    fn order(&self, other: &impl Claimed) -> Ordering {
        match (self.generation(), other.generation()) {
            ((Some(own), _), (Some(other), _)) => (own.epoch, own.index).cmp(&(other.epoch, other.index)),
            ((_, own_ms), (_, other_ms)) => own_ms.cmp(&other_ms),
        }
    }

    /// Whether it was made after the other.
    fn is_later_than(&self, other: &impl Claimed) -> bool {
        self.order(other).is_gt()
    }
}

impl Claimed for v1::VolumeClaim {
    fn generation(&self) -> (Option<v1::ClaimGeneration>, u64) {
        (self.generation, self.claimed_ms)
    }
}

impl Claimed for v1::VolumeUse {
    fn generation(&self) -> (Option<v1::ClaimGeneration>, u64) {
        (self.generation, self.claimed_ms)
    }
}

impl State {
    /// Whether a node's volume is a recorded copy, with or without its files.
    #[must_use]
    pub fn is_same_copy(&self, copy: &v1::VolumeCopy, node: NodeId, volume: &v1::NodeVolume) -> bool {
        if volume.copy_id != 0 && [copy.id, copy.stored_id].contains(&volume.copy_id) {
            true
        } else if copy.node() == Some(node) {
            v1::CopyIdentity::from(copy).matches(volume)
        } else {
            copy.stored_id == 0 && self.is_same_copy_without_id(copy, node, volume)
        }
    }

    /// Whether a node's volume is a recorded copy, and has files if that had some.
    #[must_use]
    pub fn is_intact_copy(&self, copy: &v1::VolumeCopy, node: NodeId, volume: &v1::NodeVolume) -> bool {
        let is_emptied = volume.content() == VolumeContent::Lost || (copy.had_files && !volume.has_files() && !volume.is_external());
        (copy.may_be_empty || !is_emptied) && self.is_same_copy(copy, node, volume)
    }

    /// Whether a volume has files, or a slot may have written some since it was reported.
    #[must_use]
    pub fn may_have_data(&self, volume: &v1::NodeVolume) -> bool {
        volume.has_files() || (volume.has_data() && !(self.has_copy_ids() && volume.uses.is_empty()))
    }

    /// The ids that a node has yet to store, with the names of their volumes.
    pub fn unstored_copy_ids(&self, node: NodeId) -> impl Iterator<Item = (&str, v1::CopyIdentity)> {
        self.volume_copies_on(node).filter(move |copy| copy.id != copy.stored_id && self.stores_copy_ids(node)).filter_map(move |copy| {
            let volume = self.reported_volume(&copy.name, node)?;
            let can_store = volume.created_ms != 0 && !volume.is_external() && self.is_intact_copy(copy, node, volume);
            Some((copy.name.as_str(), copy.identity().filter(|_| can_store)?))
        })
    }

    /// Whether a report of the node changes a record even if its volumes are unchanged.
    #[must_use]
    pub fn awaits_volume_report(&self, node: NodeId) -> bool {
        self.copies_awaiting_report(node).chain(self.copies_with_twins(node)).next().is_some()
    }

    /// The node's copies whose id another member reports too. That is a clone if this node still reports, or else its host under a new id.
    pub(crate) fn copies_with_twins(&self, node: NodeId) -> impl Iterator<Item = &v1::VolumeCopy> {
        self.volume_copies_on(node).filter(move |copy| copy.is_current() && !copy.cloned && self.twins(copy).next().is_some())
    }

    /// The nodes that are up and report the id of a copy, but have no record of it.
    pub(crate) fn twins<'a>(&'a self, copy: &'a v1::VolumeCopy) -> impl Iterator<Item = NodeId> + 'a {
        let key = |node: NodeId| (copy.id, copy.name.clone(), node);
        let nodes = self.workloads.volumes.index.reported_ids.range(key(first())..=key(last()));
        nodes.map(|(.., node)| *node).filter(move |node| {
            self.volume_copy(&copy.name, *node).is_none() && self.node(*node).is_some_and(|node| node.state() == v1::NodeState::Ready)
        })
    }
}
