//! Which copy a slot gets of a volume that it has no claim on: a table of rules, in the order of the one in `docs/service-volumes.md`.

use std::collections::BTreeSet;

use rcon_proto::{
    binds::is_path,
    v1::{self, VolumeContent},
};
use rcon_state::State;
use rcon_types::NodeId;

use super::{
    binds, lost_history,
    mounts::{self, SlotVolume},
    needs::{Effect, Obstacle, Place},
    resolver::Placed,
    survey::{Survey, former_node},
    tasks::is_down,
};
use crate::constraint;

pub(super) struct FirstClaim<'a> {
    pub state: &'a State,
    pub template: &'a v1::Template,
    pub slot: u64,
    pub volume: &'a SlotVolume,
    pub name: &'a str,
    pub survey: &'a Survey,
    /// The nodes that have not reported their volumes in this epoch.
    pub unreported: &'a [NodeId],
    /// The nodes of the slot's earlier tasks.
    pub tried: BTreeSet<NodeId>,
    /// The service forbids creating the volume.
    pub must_exist: bool,
}

impl FirstClaim<'_> {
    /// The answer of the first rule that applies.
    pub fn place(&self) -> Placed {
        let rules = [
            Self::unknown_so_far,
            Self::not_local,
            Self::used_before,
            Self::pinned_apart,
            Self::has_data,
            Self::may_exist_elsewhere,
            Self::used_by_other_replicas,
            Self::emptied,
            Self::required,
        ];
        rules.iter().find_map(|rule| rule(self)).unwrap_or_else(|| Ok(self.new_volume()))
    }

    fn unknown_so_far(&self) -> Option<Placed> {
        let is_recorded = self.state.volume_copies(self.name).any(|(_, copy)| copy.is_current());
        self.wait_for_reports(|_| !is_recorded)
    }

    fn not_local(&self) -> Option<Placed> {
        let Survey { copies, external, was_external, .. } = self.survey;
        if (!was_external && external.is_empty()) || copies.values().any(|copy| copy.is_recorded) {
            None
        } else if copies.is_empty() || *was_external {
            Some(Ok((Place::External(external.clone()), Effect::Nobody)))
        } else {
            Some(Err(Obstacle::Ambiguous { name: self.name.to_owned(), nodes: copies.keys().chain(external).copied().collect() }))
        }
    }

    /// A node says that it has started this slot with the volume, and the cluster has lost that claim.
    fn used_before(&self) -> Option<Placed> {
        let Self { state, survey, name, slot, .. } = *self;
        let service = &self.template.service_name;
        let last = lost_history::last_node(state, name, service, slot)?;
        let node = former_node(state, name, last).unwrap_or(last);
        let copy = survey.copies.get(&node)?;
        // The cluster has found this data, and so does not know whose it is.
        let is_found = state.volume_copy(name, node).is_none_or(|copy| copy.creator.is_empty());
        // The claim on a copy that was made for another slot is lost if the backup is older than this slot's first task.
        let is_borrowed = (!copy.is_own || state.epoch() > 1) && lost_history::own_last_node(state, name, service, slot) == Some(last);
        let has_better = !self.has_files(last) && survey.nodes(|copy| !copy.is_own).into_iter().any(|other| self.has_files(other));
        if has_better || !(is_found || is_borrowed) {
            return None;
        }
        let place = (Place::Among { nodes: [node].into(), most: 1 }, Effect::AllSlots);
        if self.is_apart(node) {
            return Some(Ok(place));
        }
        lost_history::is_latest(state, name, slot, node).map(|is_latest| is_latest.then_some(place)).transpose()
    }

    /// Constraints keep the service from the copies of the others, and its own node has files or a directory to bind.
    fn pinned_apart(&self) -> Option<Placed> {
        let survey = self.survey;
        if survey.copies.values().all(|copy| copy.foreign_slots.is_empty()) || survey.copies.values().any(|copy| copy.is_own) {
            return None;
        }
        let mut nodes = survey.nodes(|copy| copy.foreign_slots.is_empty());
        nodes.retain(|node| self.has_files(*node) && self.is_apart(*node));
        if !nodes.is_empty() {
            return Some(Ok((self.one_of(nodes), Effect::AllSlots)));
        }
        (self.volume.is_bind && self.state.nodes().any(|(node, _)| self.is_apart(node))).then(|| Ok(self.new_volume()))
    }

    /// The copy of the same slot of a removed service. Otherwise, for the first replica, any that other services use, or files that no
    /// slot has.
    fn has_data(&self) -> Option<Placed> {
        let Self { state, survey, slot, .. } = *self;
        let mut nodes = survey.nodes(|copy| copy.removed_slots.contains(&slot));
        let effect = if nodes.len() == 1 { Effect::OtherServices } else { Effect::AllSlots };
        // Readers may have been given the same files on many nodes. A volume that `forget` has started afresh has other files.
        let resets: BTreeSet<u64> = survey.copies.values().map(|copy| copy.reset).collect();
        let is_reader = !self.volume.writable && !self.template.mode().is_job();
        if nodes.is_empty() && is_reader && resets.len() == 1 && !is_path(self.name) && !mounts::is_written(state, self.name) {
            let with_files = survey.nodes(|_| true).into_iter().filter(|node| self.has_files(*node)).collect::<BTreeSet<_>>();
            if with_files.len() > 1 {
                return Some(Ok((Place::Among { nodes: with_files, most: usize::MAX }, effect)));
            }
        }
        if nodes.is_empty() && !survey.copies.values().any(|copy| copy.is_own) {
            let is_shared = survey.copies.values().any(|copy| !copy.foreign_slots.is_empty());
            nodes = survey.nodes(|copy| !is_shared || !copy.foreign_slots.is_empty());
        }
        // The empty volume that `forget` has given another service is no alternative to files, even if only its node fits.
        if nodes.iter().any(|node| self.has_files(*node)) {
            let afresh = survey.nodes(|copy| copy.reset != 0 && copy.removed_slots.is_empty());
            let has_no_data =
                |node: &NodeId| !self.has_files(*node) && self.state.volume_copy(self.name, *node).is_some_and(|copy| !copy.had_files);
            nodes.retain(|node| !(afresh.contains(node) && has_no_data(node)));
        }
        if let Some(origin) = self.origin().filter(|origin| nodes.contains(origin) && !survey.copies.values().any(|copy| copy.is_recorded))
        {
            nodes = [origin].into();
        }
        (!nodes.is_empty()).then(|| Ok((self.one_of(nodes), effect)))
    }

    /// A node that has never reported is new, and cannot have a further replica's copy of a recorded volume. After a restore any may.
    fn may_exist_elsewhere(&self) -> Option<Placed> {
        let state = self.state;
        self.wait_for_reports(|node| state.volume_inventory(node).is_some() || (state.epoch() > 1 && is_down(state, node)))
    }

    /// Replicas see the same files.
    fn used_by_other_replicas(&self) -> Option<Placed> {
        let nodes = self.survey.nodes(|copy| copy.is_own);
        (!nodes.is_empty()).then(|| Ok((self.one_of(nodes), Effect::Nobody)))
    }

    /// Only its node knows that the slot had files in it.
    fn emptied(&self) -> Option<Placed> {
        if (self.volume.may_be_empty && !is_path(self.name)) || self.state.volume_copies(self.name).next().is_some() {
            return None;
        }
        let is_own = |used: &v1::VolumeUse| used.slot == self.slot && used.service == self.template.service_name;
        let mut volumes = self.state.reported_volumes(self.name);
        let (node, _) = volumes.find(|(_, volume)| volume.content() == VolumeContent::Lost && volume.uses.iter().any(is_own))?;
        Some(Err(Obstacle::Missing { name: self.name.to_owned(), node }))
    }

    fn required(&self) -> Option<Placed> {
        let (open, effect) = self.must_exist.then(|| self.new_volume())?;
        let existing = self.state.reported_volumes(self.name).filter(|(_, volume)| volume.content() != VolumeContent::Lost);
        let nodes: BTreeSet<NodeId> = existing.map(|(node, _)| node).filter(|node| open.allows(*node)).collect();
        if nodes.is_empty() {
            return Some(Err(Obstacle::Absent { name: self.name.to_owned() }));
        }
        Some(Ok((Place::Among { nodes, most: usize::MAX }, effect)))
    }

    fn new_volume(&self) -> (Place, Effect) {
        let survey = self.survey;
        // A directory that only some nodes have may have been prepared, with an owner or a disk of its own.
        let origin = self.origin().filter(|origin| survey.empty.is_empty() || survey.empty.contains(origin));
        let preferred = origin.map_or_else(|| survey.empty.clone(), |origin| [origin].into());
        let excluded = survey.closed.iter().chain(&survey.external).chain(survey.copies.keys()).copied().collect();
        (Place::New { excluded, preferred: preferred.difference(&self.tried).copied().collect() }, Effect::AllSlots)
    }

    /// Any of these copies, if there is no doubt which. The nodes that see one and the same directory count as one.
    fn one_of(&self, nodes: BTreeSet<NodeId>) -> Place {
        let Self { state, survey, name, .. } = *self;
        let ids: BTreeSet<u64> =
            nodes.iter().map(|node| state.reported_volume(name, *node).map_or(0, |there| there.directory_id)).collect();
        let Some(id) = ids.first().copied().filter(|id| *id != 0 && ids.len() == 1) else { return Place::Among { nodes, most: 1 } };
        let same = state.reported_volumes(name).filter(|(node, there)| there.directory_id == id && !survey.closed.contains(node));
        Place::Among { nodes: same.map(|(node, _)| node).chain(nodes).collect(), most: usize::MAX }
    }

    /// Of a path: the node on which the stack was deployed, if the constraints allow it.
    fn origin(&self) -> Option<NodeId> {
        binds::origin(self.state, self.template).filter(|_| is_path(self.name))
    }

    /// Whether constraints allow this service, and no other user of the volume, on the node, and keep it from all their copies.
    fn is_apart(&self, node: NodeId) -> bool {
        let Self { state, template, name, .. } = *self;
        let allows =
            |template: &v1::Template, id: NodeId| state.node(id).is_some_and(|node| constraint::satisfied(template.task.as_ref(), node));
        let claims = state.volume_copies(name).flat_map(|(other, _)| state.claims_on(name, Some(other)).map(move |claim| (other, claim)));
        let mut foreign = claims.filter(|(_, claim)| claim.service != template.service_name).peekable();
        allows(template, node)
            && foreign.peek().is_some()
            && foreign.all(|(other, claim)| {
                state.node(other).is_some()
                    && !allows(template, other)
                    && mounts::current_template(state, &claim.service).is_some_and(|theirs| !allows(theirs, node))
            })
    }

    fn wait_for_reports(&self, may_have_it: impl Fn(NodeId) -> bool) -> Option<Placed> {
        let nodes: Vec<NodeId> = self.unreported.iter().copied().filter(|node| may_have_it(*node)).collect();
        (!nodes.is_empty()).then(|| Err(Obstacle::Unreported { name: self.name.to_owned(), nodes }))
    }

    fn has_files(&self, node: NodeId) -> bool {
        self.state.reported_volume(self.name, node).is_some_and(v1::NodeVolume::has_files)
    }
}
