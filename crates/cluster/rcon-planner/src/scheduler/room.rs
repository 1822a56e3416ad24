//! Whether several slots fit on one node together, by the scheduler's own filters.

use std::collections::{BTreeMap, BTreeSet};

use rcon_proto::{Bytes, devices, v1};
use rcon_state::{Slot, State};
use rcon_types::{NodeId, ServiceId};

use super::{
    Tables,
    filter::{self, Filter},
    usage::{Load, Usage},
};
use crate::{
    outdated::is_outdated,
    volumes::{Member, Needs, Resolver},
};

/// A node, with the slots that it has been asked to take.
pub(crate) struct Room<'a> {
    state: &'a State,
    node: NodeId,
    usage: Usage,
    /// The slots that were taken, by the id of their service.
    taken: BTreeMap<Bytes, u64>,
}

impl<'a> Room<'a> {
    pub fn of_state(state: &'a State, node: NodeId) -> Self {
        let mut usage = Usage::default();
        for (_, task) in state.tasks_of_node(node).filter(|(_, task)| task.is_active()) {
            state.template_of(task).into_iter().for_each(|template| usage.add(&Usage::of(template, task)));
        }
        Self { state, node, usage, taken: BTreeMap::new() }
    }

    /// Adds a slot, unless it is there already. A job has to fit, but keeps nothing, since it ends.
    pub fn take(&mut self, template: &v1::Template, slot: u64) -> Result<(), Filter> {
        let (state, id) = (self.state, self.node);
        let (node, service) = state.node(id).zip(ServiceId::from_slice(&template.service_id).ok()).ok_or(Filter::Available)?;
        filter::check_node_for_replacement(state, template, id)?;
        if state.tasks_of_slot(service, Slot::Number(slot)).any(|(_, task)| task.is_active() && task.node() == Some(id)) {
            return Ok(());
        }
        let is_replica = |task: &v1::Task| task.service_id == template.service_id && task.is_active() && !task.is_meant_to_stop();
        let taken = self.taken.entry(template.service_id.clone()).or_default();
        let replicas = *taken + state.tasks_of_node(id).filter(|(_, task)| is_replica(task)).count() as u64;
        filter::check_load(state, template, node, &Load { usage: self.usage.clone(), replicas })?;
        if !template.mode().is_job() {
            let wanted = template.task.as_ref().zip(node.description.as_ref());
            let devices = wanted.and_then(|(task, node)| devices::assign(task, node, &self.usage.devices).ok()).unwrap_or_default();
            self.usage.add(&Usage::of(template, &v1::Task { devices, ..v1::Task::default() }));
            *taken += 1;
        }
        Ok(())
    }
}

/// The nodes that suit a slot and the `others` of its group. One that fits on none of the remaining nodes is left out.
pub(super) fn suiting(state: &State, tables: &Tables, first: Member<'_>, needs: &Needs, others: &[Member<'_>]) -> BTreeSet<NodeId> {
    let room = |node: NodeId| Room { state, node, usage: tables.load_without(node, first.0, &[]).usage, taken: BTreeMap::new() };
    let nodes = state.nodes().filter(|(id, node)| needs.allows(*id) && !is_outdated(state, node));
    let mut rooms: Vec<Room<'_>> = nodes.map(|(id, _)| room(id)).collect();
    rooms.retain_mut(|room| room.take(first.0, first.1).is_ok());
    for (template, slot) in others {
        if rooms.len() <= 1 {
            break;
        }
        let needs = Resolver::new(state, template).needs(*slot).unwrap_or_default();
        let fits = |room: &mut Room<'_>| (needs.allows(room.node) && room.take(template, *slot).is_ok()).then_some(room.node);
        let fitting: BTreeSet<NodeId> = rooms.iter_mut().filter_map(fits).collect();
        rooms.retain(|room| fitting.is_empty() || fitting.contains(&room.node));
    }
    rooms.iter().map(|room| room.node).collect()
}
