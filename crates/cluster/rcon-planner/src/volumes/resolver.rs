//! Decides which copy of each of its volumes a slot gets.
//!
//! A slot keeps the copy that it has claimed, unless a restore has lost a later claim. `first_claim` decides for a slot without one.

use std::collections::{BTreeMap, BTreeSet};

use rcon_proto::{binds::is_path, v1};
use rcon_state::{Claimed, Slot, State};
use rcon_types::{NodeId, ServiceId};

use super::{
    binds,
    first_claim::FirstClaim,
    lost_history,
    mounts::{self, SlotVolume},
    needs::{Effect, Need, Needs, Obstacle, Place},
    sole_writer,
    survey::Survey,
    tasks,
};
use crate::{constraint, sidecars::Primaries};

/// Works out the needs of the slots of one template. It remembers what all of them share, and so serves for one state only.
pub(crate) struct Resolver<'a> {
    state: &'a State,
    template: &'a v1::Template,
    /// The service, and those of its name that were removed and still have tasks.
    namesakes: BTreeSet<ServiceId>,
    surveys: BTreeMap<String, Survey>,
    unreported: Option<Vec<NodeId>>,
    /// By the path of a bind that ties nothing, and the origin that counts.
    suiting: BTreeMap<(String, Option<NodeId>), Suiting>,
}

type Suiting = Result<Option<BTreeSet<NodeId>>, Obstacle>;

pub(super) type Placed = Result<(Place, Effect), Obstacle>;

impl<'a> Resolver<'a> {
    pub fn new(state: &'a State, template: &'a v1::Template) -> Self {
        let templates = mounts::has_volumes(state, template).then(|| state.templates()).into_iter().flatten();
        let named_alike = templates.filter(|other| other.service_name == template.service_name);
        let namesakes = named_alike.filter_map(|other| ServiceId::from_slice(&other.service_id).ok()).collect();
        Self { state, template, namesakes, surveys: BTreeMap::new(), unreported: None, suiting: BTreeMap::new() }
    }

    /// What the next task of a numbered slot needs.
    pub fn needs(&mut self, slot: u64) -> Result<Needs, Obstacle> {
        let (state, template) = (self.state, self.template);
        self.check_directories(Slot::Number(slot))?;
        let mut needs = Needs::default();
        for volume in mounts::of_slot(state, template, slot, None) {
            let (place, effect) = self.place(slot, &volume)?;
            let name = volume.claim(state, &template.service_name, slot).map_or(volume.name, |claim| claim.name.clone());
            needs.volumes.push(Need { name, place, effect });
        }
        if state.replications().next().is_some() {
            let volumes = mounts::of_slot(state, template, slot, None);
            let mut nodes = needs.volumes.iter().filter_map(|need| need.place.nodes()).flatten();
            nodes.try_for_each(|node| super::standby::check_slot(state, &volumes, node))?;
        }
        if !needs.volumes.is_empty() {
            self.check_earlier_tasks(slot, &needs)?;
        }
        self.add_other_binds(slot, &mut needs)?;
        if !needs.is_bound() {
            needs.volumes.extend(self.data_of_sidecars(slot));
        }
        self.check_sole_writer(slot, &needs)?;
        self.check_choices(&needs).map(|()| needs)
    }

    /// Waits for the service's last writer on shared storage. The slot's own task on a node that is up is left to the update order.
    fn check_sole_writer(&self, slot: u64, needs: &Needs) -> Result<(), Obstacle> {
        let (state, template) = (self.state, self.template);
        let services = self.namesakes.iter().filter(|_| sole_writer::is_single(state, template));
        for (_, old) in services.flat_map(|service| state.tasks_of_service(*service)).filter(|(_, old)| old.is_active()) {
            let Some((node, name)) = old.node().zip(sole_writer::contended(state, old, template)) else { continue };
            let is_own = old.service_id == template.service_id && old.slot == slot;
            if tasks::is_down(state, node) {
                // A slot that is bound to that node has a better reason to give.
                if needs.only_node() != Some(node) {
                    return Err(Obstacle::LostWriter { name, node });
                }
            } else if !is_own && old.is_meant_to_stop() {
                return Err(Obstacle::InUse { name, node });
            }
        }
        Ok(())
    }

    /// A primary stays with the data of its sidecars, which cannot run without it.
    fn data_of_sidecars(&self, slot: u64) -> Option<Need> {
        let (state, primary) = (self.state, &self.template.service_name);
        state.sidecars_of(primary).filter_map(|(_, service)| service.spec.as_ref()).find_map(|spec| {
            let sidecar = mounts::current_template(state, &spec.name)?;
            let mut slots = Primaries::new(state).paired_slots(primary, slot, spec);
            let (name, node) = slots.find_map(|slot| tasks::binding_volume(state, sidecar, slot))?;
            Some(Need { name, place: Place::Claimed(node), effect: Effect::Nobody })
        })
    }

    /// A bind that ties nothing still needs a node that has its path.
    fn add_other_binds(&mut self, slot: u64, needs: &mut Needs) -> Result<(), Obstacle> {
        let (state, template) = (self.state, self.template);
        // A slot whose data is elsewhere has left the origin.
        let origin = binds::origin(state, template).filter(|origin| needs.allows(*origin));
        for (name, _, bind) in binds::tracked(state, template, slot) {
            if needs.volumes.iter().any(|need| need.name == name) {
                continue;
            }
            let suiting = self.suiting.entry((name.clone(), origin)).or_insert_with(|| match state.nodes_awaited_for(&name) {
                nodes if nodes.is_empty() => Ok(binds::suiting_nodes(state, template, &name, bind.make_missing, origin)),
                nodes => Err(Obstacle::Unreported { name: name.clone(), nodes }),
            });
            needs.volumes.extend(suiting.clone()?.map(|nodes| Need { name, place: Place::External(nodes), effect: Effect::Nobody }));
        }
        Ok(())
    }

    fn place(&mut self, slot: u64, volume: &SlotVolume) -> Placed {
        let state = self.state;
        let claim = volume.claim(state, &self.template.service_name, slot);
        let claimed = claim.and_then(|claim| Some((claim, claim.node()?, state.volume_copy(&claim.name, claim.node()?)?)));
        if let Some((claim, node, copy)) = claimed {
            let is_replaced = volume.declared_external && (copy.external || state.is_copy_missing(copy));
            return match (is_replaced, copy.external) {
                (true, _) => Ok(self.anywhere(slot, volume)),
                (false, true) if volume.pattern.is_empty() => {
                    Ok((Place::External(self.survey(&volume.name).external.clone()), Effect::Nobody))
                }
                (false, _) => self
                    .check_name(slot, volume, node, copy)
                    .and_then(|()| if volume.pattern.is_empty() { lost_history::check_claim(state, claim, node) } else { Ok(()) })
                    .and_then(|()| self.check_copy(copy, volume))
                    .and_then(|()| self.check_first_use(slot, node, copy))
                    .map(|()| (Place::Claimed(node), Effect::Nobody)),
            };
        }
        if let Some(node) = self.node_of_unclaimed_use(slot, volume).filter(|_| claim.is_none()) {
            return Ok((Place::Claimed(node), Effect::AllSlots));
        }
        if !volume.pattern.is_empty() && self.must_exist(volume) {
            return self.where_it_exists(slot, volume);
        }
        if volume.declared_external || !volume.pattern.is_empty() {
            return Ok(self.anywhere(slot, volume));
        }
        let (place, effect) = match claim {
            Some(claim) => (self.after_reset(claim)?, Effect::AllSlots),
            None => self.first_place(slot, volume)?,
        };
        self.without_unusable(volume, place).map(|place| (place, effect))
    }

    /// For a volume that is the same everywhere, or another one on each node.
    fn anywhere(&mut self, slot: u64, volume: &SlotVolume) -> (Place, Effect) {
        let (state, template) = (self.state, self.template);
        let excluded = if volume.pattern.is_empty() {
            self.survey(&volume.name).closed.clone()
        } else {
            let is_named = |node: NodeId, name: &str| {
                mounts::expand(state, template, &volume.pattern, slot, Some(node)).is_some_and(|(own, _)| own == name)
            };
            state
                .all_volume_copies()
                .filter(|(node, copy)| state.is_copy_closed(copy) && is_named(*node, &copy.name))
                .map(|(node, _)| node)
                .collect()
        };
        (Place::New { excluded, preferred: BTreeSet::new() }, Effect::Nobody)
    }

    /// After `volume forget`: the new volume that the slots which shared the old one have got, data that was imported since, or a new one.
    fn after_reset(&mut self, claim: &v1::VolumeClaim) -> Result<Place, Obstacle> {
        // If the cluster was restored since, the slot may have started already. A later `forget` ends the wait.
        let (state, name, reset) = (self.state, claim.name.as_str(), claim.reset);
        if state.cluster().is_some_and(|cluster| reset < cluster.version) {
            let nodes: Vec<NodeId> = state.nodes_without_inventory().collect();
            if nodes.iter().any(|node| state.volume_inventory(*node).is_some()) {
                return Err(Obstacle::Unreported { name: name.to_owned(), nodes });
            }
        }
        let survey = self.survey(name);
        let mut waiting = [claim].into_iter().chain(state.claims_on(name, None).filter(|other| other.reset == reset));
        match waiting.find_map(|claim| lost_history::later_node(state, claim)) {
            Some(later) if survey.copies.contains_key(&later) => {
                // The slots of a copy that this one has replaced wait for the operator, who decides for all.
                let replaced = survey.copies.keys().copied().find(|node| lost_history::replacement(state, name, *node) == Some(later));
                return match replaced.filter(|_| state.volume_copy(name, later).is_none()) {
                    None => Ok(Place::Among { nodes: [later].into(), most: 1 }),
                    claimed => Err(Obstacle::Outdated { name: name.to_owned(), claimed, later }),
                };
            }
            Some(later) => return Err(Obstacle::Outdated { name: name.to_owned(), claimed: None, later }),
            None => {}
        }
        // Under another name of its service, the slot may have shared the copy of another replica since.
        let has_run_on = |node: &NodeId| {
            let claims = || state.claims_on(name, Some(*node));
            let is_renamed = |other: &v1::VolumeClaim| other.slot == claim.slot && state.service_by_name(&other.service).is_none();
            claims().any(|own| own.service == claim.service) && claims().any(|other| is_renamed(other) && other.is_later_than(claim))
        };
        if let Some(node) = survey.copies.keys().copied().find(has_run_on) {
            return Ok(Place::Among { nodes: [node].into(), most: 1 });
        }
        let shared = survey.nodes(|copy| copy.is_recorded && copy.reset == reset);
        let imported = survey.nodes(|copy| !copy.is_recorded);
        Ok(if !shared.is_empty() {
            Place::Among { nodes: shared, most: usize::MAX }
        } else if !imported.is_empty() {
            Place::Among { nodes: imported, most: 1 }
        } else {
            let excluded = survey.closed.iter().chain(survey.copies.keys()).chain(&survey.external).copied().collect();
            Place::New { excluded, preferred: BTreeSet::new() }
        })
    }

    /// For a slot that has never had the volume.
    fn first_place(&mut self, slot: u64, volume: &SlotVolume) -> Placed {
        let (state, template, name) = (self.state, self.template, volume.name.as_str());
        let tried = self.tasks_of_slot(slot).filter_map(v1::Task::node).collect();
        let must_exist = self.must_exist(volume);
        let awaited = is_path(name).then(|| binds::unreported_nodes(state, name));
        let unreported: &[NodeId] = match &awaited {
            Some(nodes) => nodes,
            None => self.unreported.get_or_insert_with(|| state.nodes_without_inventory().collect()),
        };
        let survey = self.surveys.entry(name.to_owned()).or_insert_with(|| Survey::of(state, name, &template.service_name));
        FirstClaim { state, template, slot, volume, name, survey, unreported, tried, must_exist }.place()
    }

    fn check_directories(&self, slot: Slot) -> Result<(), Obstacle> {
        let left = crate::directories::left_behind(self.state, self.template, slot);
        left.map_or(Ok(()), |(name, node)| Err(Obstacle::LeftBehind { name: name.to_owned(), node }))
    }

    /// Whether the service forbids creating the volume.
    fn must_exist(&self, volume: &SlotVolume) -> bool {
        let (state, template) = (self.state, self.template);
        let spec = state.spec_named(&template.service_name);
        spec.is_some_and(|spec| spec.required_volumes.contains(&volume.source))
    }

    /// Holds the task of a global service back while no node has a volume that has to exist, or one that it writes to has lost its files.
    pub fn check_global(&self, node: NodeId) -> Result<(), Obstacle> {
        let state = self.state;
        self.check_directories(Slot::Node(node))?;
        let needs_files = self.template.mode() == v1::ServiceMode::Global;
        for volume in mounts::of_slot(state, self.template, 0, Some(node)) {
            if self.must_exist(&volume) && state.reported_volumes(&volume.name).next().is_none() {
                return Err(Obstacle::Absent { name: volume.name });
            }
            let is_lost = state.reported_volume(&volume.name, node).is_some_and(|there| there.content() == v1::VolumeContent::Lost);
            if is_lost && needs_files && volume.writable && !volume.may_be_empty {
                return Err(Obstacle::Missing { name: volume.name, node });
            }
        }
        Ok(())
    }

    /// For a volume that has to exist, and has another name on each node.
    fn where_it_exists(&mut self, slot: u64, volume: &SlotVolume) -> Placed {
        let (state, template, (open, effect)) = (self.state, self.template, self.anywhere(slot, volume));
        let name_on = |node: NodeId| mounts::expand(state, template, &volume.pattern, slot, Some(node)).map(|(name, _)| name);
        let has_it = |node: &NodeId| open.allows(*node) && name_on(*node).is_some_and(|name| state.reported_volume(&name, *node).is_some());
        let nodes: BTreeSet<NodeId> = state.nodes().map(|(id, _)| id).filter(has_it).collect();
        if nodes.is_empty() {
            return Err(Obstacle::Absent { name: volume.pattern.clone() });
        }
        Ok((Place::Among { nodes, most: usize::MAX }, effect))
    }

    /// Leaves out the copies that are missing, being moved or in doubt. If no other is left, the slot waits for the first of them.
    fn without_unusable(&self, volume: &SlotVolume, place: Place) -> Result<Place, Obstacle> {
        let Place::Among { nodes, most } = place else { return Ok(place) };
        let check_copy = |copy| self.check_copy(copy, volume).and_then(|()| lost_history::check_shared(self.state, copy));
        let check = |node: &NodeId| self.state.volume_copy(&volume.name, *node).map_or(Ok(()), check_copy);
        if most < nodes.len() || nodes.iter().all(|node| check(node).is_err()) {
            nodes.iter().try_for_each(check)?;
        }
        Ok(Place::Among { nodes: nodes.iter().copied().filter(|node| check(node).is_ok()).collect(), most })
    }

    fn check_copy(&self, copy: &v1::VolumeCopy, volume: &SlotVolume) -> Result<(), Obstacle> {
        let (Some(node), name) = (copy.node(), copy.name.clone()) else { return Ok(()) };
        let is_excused =
            volume.may_be_empty && self.state.reported_volume(&name, node).is_some_and(|there| self.state.is_same_copy(copy, node, there));
        match copy.destination() {
            _ if self.state.is_copy_missing(copy) && !is_excused => Err(Obstacle::Missing { name, node }),
            Some(to) => Err(Obstacle::Moving { name, from: node, to }),
            None => Ok(()),
        }
    }

    /// A copy that was never used is not handed on from a task that is being stopped: the claim ends with that task unless it has run.
    /// After a restore, the slot's data may be on another node.
    fn check_first_use(&self, slot: u64, node: NodeId, copy: &v1::VolumeCopy) -> Result<(), Obstacle> {
        let here = || self.tasks_of_slot(slot).filter(|task| task.is_active() && task.node() == Some(node));
        if !copy.used && here().next().is_some() && here().all(|task| task.desired_state() >= v1::TaskState::Shutdown) {
            return Err(Obstacle::InUse { name: copy.name.clone(), node });
        }
        Ok(())
    }

    /// A name that depends on the node changes with its host name or id.
    fn check_name(&self, slot: u64, volume: &SlotVolume, node: NodeId, copy: &v1::VolumeCopy) -> Result<(), Obstacle> {
        let now = || mounts::expand(self.state, self.template, &volume.pattern, slot, Some(node));
        if volume.pattern.is_empty() || self.state.node(node).is_none() || now().is_some_and(|(name, _)| name == copy.name) {
            return Ok(());
        }
        Err(Obstacle::Renamed { name: copy.name.clone(), node })
    }

    /// Among the nodes that everything else allows, no volume may leave more choice than the slots can use.
    fn check_choices(&self, needs: &Needs) -> Result<(), Obstacle> {
        let is_possible = |node: &NodeId| {
            needs.allows(*node) && self.state.node(*node).is_none_or(|node| constraint::satisfied(self.template.task.as_ref(), node))
        };
        for need in &needs.volumes {
            let Place::Among { nodes, most } = &need.place else { continue };
            let nodes: BTreeSet<NodeId> = nodes.iter().copied().filter(is_possible).collect();
            if nodes.len() > *most {
                return Err(Obstacle::Ambiguous { name: need.name.clone(), nodes });
            }
        }
        Ok(())
    }

    /// Waits for the slot's tasks on other nodes that may write to one of the volumes. Those on the same node are left to that node, and
    /// an external volume within one service to [`Self::check_sole_writer`].
    fn check_earlier_tasks(&self, slot: u64, needs: &Needs) -> Result<(), Obstacle> {
        let state = self.state;
        for old in self.tasks_of_slot(slot).filter(|old| old.is_active()) {
            // With claims on two nodes the slot runs on neither, and that is the reason to give.
            let Some(node) = old.node().filter(|node| needs.claimed_nodes().all(|claimed| claimed != *node)) else { continue };
            let is_of_removed_service = old.service_id != self.template.service_id && !tasks::is_down(state, node);
            let mut shared = tasks::contended_volumes(state, old, self.template).into_iter();
            if let Some(volume) = shared.find(|volume| is_of_removed_service || tasks::holds(state, old, volume)) {
                return Err(Obstacle::InUse { name: volume.name, node });
            }
        }
        Ok(())
    }

    /// Where an unfinished task of the slot uses the volume without a claim, as a task in a migrated state may. No bound
    /// directory there has a claim, so for those the last task that ran counts too.
    fn node_of_unclaimed_use(&self, slot: u64, volume: &SlotVolume) -> Option<NodeId> {
        let state = self.state;
        let uses = |old: &v1::Task, node: NodeId| {
            let is_same =
                |used: &SlotVolume| if volume.pattern.is_empty() { used.name == volume.name } else { used.pattern == volume.pattern };
            // Having read a path is no reason to stay, unless the slot still only reads and finds files there.
            let is_reader = !volume.writable && state.reported_path(&volume.name, node).is_none_or(v1::NodeVolume::has_files);
            let is_usable = |used: &SlotVolume| {
                (used.writable || is_reader || !is_path(&used.name))
                    && used.is_local_on(state, node)
                    && state.volume_copy(&used.name, node).is_none_or(v1::VolumeCopy::is_mountable)
            };
            mounts::of_task(state, old).iter().any(|used| is_same(used) && is_usable(used))
        };
        let has_bound_it = |old: &&v1::Task| volume.is_bind && old.running_ms != 0;
        let last_run = self.tasks_of_slot(slot).filter(has_bound_it).max_by_key(|old| old.running_ms);
        self.tasks_of_slot(slot).filter(|old| old.is_active()).chain(last_run).find_map(|old| old.node().filter(|node| uses(old, *node)))
    }

    fn tasks_of_slot(&self, slot: u64) -> impl Iterator<Item = &'a v1::Task> {
        let state = self.state;
        self.namesakes.iter().flat_map(move |service| state.tasks_of_slot(*service, Slot::Number(slot))).map(|(_, task)| task)
    }

    fn survey(&mut self, name: &str) -> &Survey {
        self.surveys.entry(name.to_owned()).or_insert_with(|| Survey::of(self.state, name, &self.template.service_name))
    }
}
