//! Pairs the slots of sidecars with those of their primaries, and finds the tasks that a sidecar runs beside.
//!
//! A sidecar never chooses a node. It goes where its primaries' current tasks are, and is replaced when those are.

mod check;

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
};

pub use check::{check, is_involved};
use rcon_proto::v1::{self, TaskState};
use rcon_state::{Slot, State};
use rcon_types::{NodeId, ServiceId, TaskId};

/// Looks up primaries. It remembers their slots, and so serves for one state only.
pub(crate) struct Primaries<'a> {
    state: &'a State,
    slots: RefCell<BTreeMap<ServiceId, Vec<Slot>>>,
}

impl<'a> Primaries<'a> {
    pub fn new(state: &'a State) -> Self {
        Self { state, slots: RefCell::default() }
    }

    /// The slot of a primary that a sidecar's slot is paired with: the nth with the nth, wrapping around.
    pub fn slot(&self, primary: &str, sidecar: Slot) -> Option<(ServiceId, Slot)> {
        let id = self.state.service_by_name(primary)?;
        let Slot::Number(number) = sidecar else { return Some((id, sidecar)) };
        let position = number.checked_sub(1)?.checked_rem(self.state.spec_named(primary)?.replicas())?;
        let stored = self.with_slots(id, |slots| slots.get(position as usize).copied());
        Some((id, stored.unwrap_or(Slot::Number(position + 1))))
    }

    /// The numbered slots of a sidecar that are paired with this one of its primary.
    pub fn paired_slots(&self, primary: &str, number: u64, sidecar: &v1::ServiceSpec) -> impl Iterator<Item = u64> + use<> {
        let position = |id| self.with_slots(id, |slots| slots.binary_search(&Slot::Number(number)).ok());
        let first = self.state.service_by_name(primary).and_then(position).map_or(number, |position| position as u64 + 1);
        let step = self.state.spec_named(primary).map_or(1, |spec| spec.replicas().max(1));
        (first..=sidecar.replicas()).step_by(step as usize)
    }

    /// A numbered slot, those of its primaries, and those of its and their sidecars, by the names of their services.
    pub fn slots_beside(&self, service: &'a str, number: u64) -> BTreeSet<(&'a str, u64)> {
        let primaries = self.state.spec_named(service).into_iter().flat_map(|spec| &spec.task).flat_map(v1::TaskSpec::primaries);
        let paired = |name: &'a str| match self.slot(name, Slot::Number(number))? {
            (_, Slot::Number(number)) => Some((name, number)),
            (_, Slot::Node(_)) => None,
        };
        let mut slots: BTreeSet<(&str, u64)> = primaries.filter_map(paired).chain([(service, number)]).collect();
        for (primary, number) in slots.clone() {
            for spec in of_primary(self.state, primary).filter_map(|(_, sidecar)| sidecar.spec.as_ref()) {
                slots.extend(self.paired_slots(primary, number, spec).map(|slot| (spec.name.as_str(), slot)));
            }
        }
        slots
    }

    /// The current task of each primary, for a slot with this template. The error names a primary that has none.
    pub fn tasks<'t>(&self, template: &'t v1::Template, slot: Slot) -> Result<Vec<(TaskId, &'a v1::Task)>, &'t str> {
        of(template).map(|name| self.current(name, slot, shares_namespace(template, name)).ok_or(name)).collect()
    }

    /// The node of a sidecar's slot, if the tasks of all its primaries are there.
    pub fn node(&self, template: &v1::Template, slot: Slot) -> Option<NodeId> {
        let tasks = self.tasks(template, slot).ok()?;
        let node = tasks.first()?.1.node();
        node.filter(|_| tasks.iter().all(|(_, task)| task.node() == node))
    }

    /// Whether an assigned task has lost a namespace of a primary, or has the mounts of one that was replaced. A job keeps those.
    pub fn have_left(&self, task: &v1::Task) -> bool {
        let Some(template) = self.state.template_of(task).filter(|_| !task.primary_task_ids.is_empty()) else { return false };
        of(template).any(|name| {
            let shares = shares_namespace(template, name);
            let is_other =
                |(_, now): (TaskId, &v1::Task)| (shares || !template.mode().is_job()) && !task.primary_task_ids.contains(&now.id);
            self.current(name, Slot::of(task), shares).map_or(shares, is_other)
        })
    }

    /// The task of a primary that may start, until it gets its stop signal. Mounts are also there after it has completed.
    pub fn current(&self, primary: &str, sidecar: Slot, must_run: bool) -> Option<(TaskId, &'a v1::Task)> {
        let (id, slot) = self.slot(primary, sidecar)?;
        let may_run = |task: &v1::Task| {
            task.is_active() && task.desired_state() > TaskState::Ready && (!task.is_meant_to_stop() || task.withdrawn_revision != 0)
        };
        let tasks = || self.state.tasks_of_slot(id, slot);
        let completed = || tasks().next_back().filter(|(_, task)| !must_run && task.state() == TaskState::Complete);
        tasks().find(|(_, task)| may_run(task)).or_else(completed)
    }

    /// Whether a task of a sidecar waits for a node beside this slot of a primary.
    pub fn is_awaited(&self, primary: &str, slot: Slot) -> bool {
        let mut tasks = of_primary(self.state, primary).flat_map(|(id, _)| self.state.tasks_of_service(id));
        tasks.any(|(_, task)| {
            let is_waiting = task.state() == TaskState::Pending && !task.is_meant_to_stop();
            is_waiting && self.slot(primary, Slot::of(task)).is_some_and(|(_, paired)| paired == slot)
        })
    }

    /// Reads the slots of a primary that take part in the pairing, in order.
    pub fn with_slots<T>(&self, id: ServiceId, read: impl FnOnce(&[Slot]) -> T) -> T {
        let occupied = || {
            let tasks = self.state.tasks_of_service(id).filter(|(_, task)| task.desired_state() != TaskState::Remove);
            Vec::from_iter(tasks.map(|(_, task)| Slot::of(task)).collect::<BTreeSet<_>>())
        };
        read(self.slots.borrow_mut().entry(id).or_insert_with(occupied))
    }
}

/// The services that are sidecars of this one.
pub fn of_primary<'a>(state: &'a State, name: &'a str) -> impl Iterator<Item = (ServiceId, &'a v1::Service)> {
    state.sidecars_of(name).filter(|(_, service)| !service.is_retiring)
}

/// The service whose networks and allow lists apply to a specification: itself, unless it uses the network of another.
#[must_use]
pub fn network_owner<'a>(state: &'a State, spec: &'a v1::ServiceSpec) -> &'a v1::ServiceSpec {
    let primary = |spec: &&'a v1::ServiceSpec| state.spec_named(spec.task.as_ref()?.network_primary()?);
    std::iter::successors(Some(spec), primary).take(check::MAX_DEPTH + 1).last().unwrap_or(spec)
}

/// The names of a template's primaries.
pub(crate) fn of(template: &v1::Template) -> impl Iterator<Item = &str> {
    template.task.iter().flat_map(v1::TaskSpec::primaries)
}

pub(crate) fn is_sidecar(template: &v1::Template) -> bool {
    of(template).next().is_some()
}

/// The sidecars of each primary, also those that only have tasks of an earlier specification beside it.
pub(crate) fn by_primary(state: &State) -> BTreeMap<ServiceId, BTreeSet<ServiceId>> {
    let mut sidecars: BTreeMap<ServiceId, BTreeSet<ServiceId>> = BTreeMap::new();
    for template in state.templates() {
        for primary in of(template).filter_map(|name| state.service_by_name(name)) {
            sidecars.entry(primary).or_default().extend(ServiceId::from_slice(&template.service_id).ok());
        }
    }
    sidecars
}

fn shares_namespace(template: &v1::Template, primary: &str) -> bool {
    template.task.iter().flat_map(v1::TaskSpec::namespace_primaries).any(|name| name == primary)
}
