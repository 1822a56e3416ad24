//! Chooses the node of a primary, and of whatever shares volumes with it or its sidecars, so that all of them can run there.

use std::{
    cell::{OnceCell, RefCell},
    collections::BTreeSet,
};

use rcon_proto::{Bytes, v1};
use rcon_state::{Slot, State};
use rcon_types::{NodeId, TaskId};

use super::{Room, Tables, room, takes_tasks};
use crate::{
    sidecars::{self, Primaries},
    spec::is_current,
    volumes::{Member, Needs, Obstacle, Resolver, Sharing, current_template},
};

/// The most slots of one group that a placement considers.
const MAX_MEMBERS: usize = 64;

/// The sidecars with numbered slots, during one plan.
pub(super) struct Ties<'a> {
    state: &'a State,
    primaries: Primaries<'a>,
    sharing: OnceCell<Sharing<'a>>,
    /// The slots that this plan has assigned, by the ids of their services. Only the next plan's state shows that.
    placed: RefCell<BTreeSet<(Bytes, u64)>>,
}

impl<'a> Ties<'a> {
    pub fn new(state: &'a State) -> Self {
        Self { state, primaries: Primaries::new(state), sharing: OnceCell::new(), placed: RefCell::default() }
    }

    pub fn is_primary(&self, template: &v1::Template) -> bool {
        self.sidecars_of(template).next().is_some()
    }

    pub fn note_assignment(&self, task: &v1::Task) {
        if self.state.has_sidecars() {
            self.placed.borrow_mut().insert((task.service_id.clone(), task.slot));
        }
    }

    /// A slot and all that has to be on its node, nearest first. `None` if no sidecar is among them.
    pub fn group(&self, first: Member<'a>) -> Option<Vec<Member<'a>>> {
        self.state.has_sidecars().then_some(())?;
        let (mut members, mut visited) = (vec![first], 0);
        while let Some(member) = members.get(visited).copied() {
            let (sharers, _) = self.sharing.get_or_init(|| Sharing::new(self.state)).group(member);
            for (template, slot) in self.paired(member).into_iter().chain(sharers) {
                let is_known = members.iter().any(|(known, number)| known.service_id == template.service_id && *number == slot);
                if !is_known && members.len() < MAX_MEMBERS {
                    members.push((template, slot));
                }
            }
            visited += 1;
        }
        members.iter().any(|(template, _)| sidecars::is_sidecar(template)).then_some(members)
    }

    /// The nodes that suit the first slot of a group; empty if any will do. `None` if it has to wait for the next plan.
    pub fn nodes(&self, tables: &Tables, group: &[Member<'a>], needs: &Needs) -> Option<BTreeSet<NodeId>> {
        let (first, others) = group.split_first()?;
        if others.iter().any(|(template, slot)| self.placed.borrow().contains(&(template.service_id.clone(), *slot))) {
            return None;
        }
        let mut nodes = room::suiting(self.state, tables, *first, needs, others);
        let mut prefer = |suits: &dyn Fn(NodeId) -> bool| {
            if nodes.iter().any(|node| suits(*node)) {
                nodes.retain(|node| suits(*node));
            }
        };
        for (_, task) in others.iter().filter_map(|member| self.leading_task(*member)) {
            prefer(&|node| task.node() == Some(node));
        }
        let is_reporting = |id: &NodeId| self.state.node(*id).is_some_and(|node| node.state() == v1::NodeState::Ready);
        for (template, slot) in group {
            match Resolver::new(self.state, template).needs(*slot) {
                Ok(needs) => prefer(&|node| needs.prefers(node)),
                Err(Obstacle::Unreported { nodes, .. }) if nodes.iter().all(is_reporting) => return None,
                Err(_) => {}
            }
        }
        Some(nodes)
    }

    /// For a sidecar that does not fit beside its primaries: a task of theirs whose successor goes to a node with room for the whole group.
    pub fn task_to_move(&self, tables: &Tables, sidecar: Member<'a>) -> Option<TaskId> {
        let state = self.state;
        let needs = |(template, slot): Member<'a>| Resolver::new(state, template).needs(slot).ok();
        self.group(sidecar)?.into_iter().find_map(|member| {
            let (id, task) = self.leading_task(member).filter(|(id, _)| tables.is_meant_to_run(*id))?;
            let here = task.node().filter(|id| state.node(*id).is_some_and(takes_tasks))?;
            let group = self.group(member)?;
            let nodes = self.nodes(tables, &group, &needs(member)?).filter(|nodes| !nodes.contains(&here))?;
            let takes_all = |node: NodeId| {
                let mut room = Room::of_state(state, node);
                group.iter().all(|one| needs(*one).is_some_and(|needs| needs.allows(node)) && room.take(one.0, one.1).is_ok())
            };
            let is_settled = state.service_named(&member.0.service_name).is_some_and(|service| is_current(state, service, task));
            (is_settled && nodes.into_iter().any(takes_all)).then_some(id)
        })
    }

    fn sidecars_of(&self, primary: &v1::Template) -> impl Iterator<Item = (&'a v1::ServiceSpec, &'a v1::Template)> + use<'a> {
        let state = self.state;
        let specs = state.sidecars_of(&primary.service_name).filter_map(|(_, service)| service.spec.as_ref());
        specs.filter(|spec| !spec.mode().is_global()).filter_map(move |spec| Some((spec, current_template(state, &spec.name)?)))
    }

    /// The slots of a slot's primaries and sidecars.
    fn paired(&self, (template, slot): Member<'a>) -> Vec<Member<'a>> {
        let primary = |name: &str| match self.primaries.slot(name, Slot::Number(slot))? {
            (_, Slot::Number(number)) => Some((current_template(self.state, name)?, number)),
            (_, Slot::Node(_)) => None,
        };
        let mut members: Vec<Member<'a>> = sidecars::of(template).filter_map(primary).collect();
        for (spec, sidecar) in self.sidecars_of(template) {
            members.extend(self.primaries.paired_slots(&template.service_name, slot, spec).take(MAX_MEMBERS).map(|slot| (sidecar, slot)));
        }
        members
    }

    /// The last task that was placed in the slot of a primary which follows no other, unless it has failed or was stopped.
    fn leading_task(&self, (template, slot): Member<'a>) -> Option<(TaskId, &'a v1::Task)> {
        let id =
            self.state.service_by_name(&template.service_name).filter(|_| self.is_primary(template) && !sidecars::is_sidecar(template))?;
        let last = self.state.tasks_of_slot(id, Slot::Number(slot)).rfind(|(_, task)| task.assigned_ms != 0);
        last.filter(|(_, task)| task.state() == v1::TaskState::Complete || (task.is_active() && !task.is_meant_to_stop()))
    }
}
