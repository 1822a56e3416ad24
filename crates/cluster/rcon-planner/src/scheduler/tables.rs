//! The scheduler's view of all tasks: what each node holds, where tasks failed, and which are pending.
//!
//! Each task contributes one entry. A change withdraws the old entry and adds the new one, so nothing is ever recounted.

use std::collections::{BTreeMap, BTreeSet};

use rcon_proto::v1::{self, TaskState};
use rcon_state::{Slot, State};
use rcon_types::{NodeId, ServiceId, TaskId, TemplateId};

use super::{
    queue::Queue,
    rankings::Rankings,
    usage::{Load, Usage},
};

/// A node ranks last for a template when this many of its tasks failed there within [`FAILURE_WINDOW_MS`], or it rejected one.
const MAX_FAILURES: usize = 5;
const FAILURE_WINDOW_MS: u64 = 5 * 60_000;

#[derive(Default)]
pub(crate) struct Tables {
    pub queue: Queue,
    pub rankings: Rankings,
    entries: BTreeMap<TaskId, Entry>,
    nodes: BTreeMap<NodeId, NodeEntry>,
    /// The failed tasks in the slots' histories.
    failures: BTreeMap<(TemplateId, NodeId), Vec<Failure>>,
    /// The tasks whose entries anticipate operations that are not yet applied.
    assumed: BTreeSet<TaskId>,
}

#[derive(PartialEq)]
struct Entry {
    service: ServiceId,
    slot: Slot,
    template: TemplateId,
    phase: Phase,
}

#[derive(PartialEq)]
enum Phase {
    Pending(Box<v1::Task>),
    Active { node: NodeId, usage: Usage, meant_to_run: bool },
    Failed { node: NodeId, failure: Failure },
    Ended,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Failure {
    time_ms: u64,
    is_rejection: bool,
}

#[derive(Default)]
struct NodeEntry {
    usage: Usage,
    /// The tasks that are meant to run: all, and by service.
    tasks: u64,
    replicas: BTreeMap<ServiceId, u64>,
}

impl Tables {
    /// Reads a task from the state again. Returns its slot, also if it was deleted.
    pub fn refresh(&mut self, state: &State, id: TaskId) -> Option<(ServiceId, Slot)> {
        let entry = state.task(id).and_then(|task| Entry::of(state, task));
        let slot = entry.as_ref().or(self.entries.get(&id)).map(|entry| (entry.service, entry.slot));
        self.replace(id, entry);
        slot
    }

    /// Records what a task will be when the current plan is applied.
    pub fn assume(&mut self, state: &State, id: TaskId, task: &v1::Task) {
        self.assumed.insert(id);
        self.replace(id, Entry::of(state, task));
    }

    /// The tasks that must be refreshed because the last plan made assumptions about them.
    pub fn take_assumed(&mut self) -> BTreeSet<TaskId> {
        std::mem::take(&mut self.assumed)
    }

    pub fn pending(&self, id: TaskId) -> Option<&v1::Task> {
        match &self.entries.get(&id)?.phase {
            Phase::Pending(task) => Some(task),
            _ => None,
        }
    }

    pub(super) fn is_meant_to_run(&self, id: TaskId) -> bool {
        matches!(self.entries.get(&id), Some(Entry { phase: Phase::Active { meant_to_run: true, .. }, .. }))
    }

    /// The tasks of all services that are meant to run on a node.
    pub(super) fn task_count(&self, node: NodeId) -> u64 {
        self.nodes.get(&node).map_or(0, |node| node.tasks)
    }

    /// The CDI devices that the tasks of a node have reserved.
    pub fn reserved_devices(&self, node: NodeId) -> &[v1::CdiDevice] {
        self.nodes.get(&node).map_or(&[], |node| &node.usage.devices)
    }

    /// Until when a node ranks last for a template, if it ever did.
    pub(super) fn failing_until_ms(&self, template: TemplateId, node: NodeId) -> Option<u64> {
        let mut failures = self.failures.get(&(template, node))?.clone();
        failures.sort_unstable();
        let (_, decisive) = failures.iter().rev().enumerate().find(|(later, failure)| failure.is_rejection || later + 1 == MAX_FAILURES)?;
        Some(decisive.time_ms.saturating_add(FAILURE_WINDOW_MS))
    }

    /// The load of a node if these of its tasks, all of the template's service, had ended.
    pub(super) fn load_without(&self, node: NodeId, template: &v1::Template, ended: &[TaskId]) -> Load {
        let (Some(node), Ok(service)) = (self.nodes.get(&node), ServiceId::from_slice(&template.service_id)) else {
            return Load::default();
        };
        let mut load = Load { usage: node.usage.clone(), replicas: node.replicas.get(&service).copied().unwrap_or(0) };
        for entry in ended.iter().filter_map(|id| self.entries.get(id)) {
            if let Phase::Active { usage, meant_to_run, .. } = &entry.phase {
                load.usage.subtract(usage);
                load.replicas -= u64::from(*meant_to_run);
            }
        }
        load
    }

    /// The load of a node for a task that is to replace these: they keep their reservations, and their ports unless it is held at READY.
    pub(super) fn load_beside(&self, node: NodeId, template: &v1::Template, task: &v1::Task, replaced: &[TaskId]) -> Load {
        let (now, later) = (self.load_without(node, template, &[]), self.load_without(node, template, replaced));
        let ports = if task.desired_state() == TaskState::Ready { later.usage.ports } else { now.usage.ports };
        Load { usage: Usage { reserved: now.usage.reserved, devices: now.usage.devices, ports }, replicas: later.replicas }
    }

    fn replace(&mut self, id: TaskId, new: Option<Entry>) {
        if self.entries.get(&id) == new.as_ref() {
            return;
        }
        if let Some(old) = self.entries.remove(&id) {
            self.withdraw(id, &old);
        }
        if let Some(new) = new {
            self.add(id, &new);
            self.entries.insert(id, new);
        }
    }

    fn add(&mut self, id: TaskId, entry: &Entry) {
        self.outdate_rankings(entry);
        match &entry.phase {
            Phase::Pending(task) => self.queue.insert(entry.template, id, task),
            Phase::Active { node, usage, meant_to_run } => {
                let node = self.nodes.entry(*node).or_default();
                node.usage.add(usage);
                node.tasks += u64::from(*meant_to_run);
                if *meant_to_run {
                    *node.replicas.entry(entry.service).or_default() += 1;
                }
            }
            Phase::Failed { node, failure } => self.failures.entry((entry.template, *node)).or_default().push(*failure),
            Phase::Ended => {}
        }
    }

    fn outdate_rankings(&mut self, entry: &Entry) {
        if let Phase::Active { node, .. } | Phase::Failed { node, .. } = entry.phase {
            self.rankings.node_changed(node);
        }
    }

    fn withdraw(&mut self, id: TaskId, entry: &Entry) {
        self.outdate_rankings(entry);
        match &entry.phase {
            Phase::Pending(task) => self.queue.remove(entry.template, id, task),
            Phase::Active { node, usage, meant_to_run } => {
                let node = self.nodes.entry(*node).or_default();
                node.usage.subtract(usage);
                node.tasks -= u64::from(*meant_to_run);
                if *meant_to_run && let Some(replicas) = node.replicas.remove(&entry.service).filter(|replicas| *replicas > 1) {
                    node.replicas.insert(entry.service, replicas - 1);
                }
                self.queue.wake_all();
            }
            Phase::Failed { node, failure } => {
                let mut times = self.failures.remove(&(entry.template, *node)).unwrap_or_default();
                if let Some(position) = times.iter().position(|other| other == failure) {
                    times.swap_remove(position);
                }
                if !times.is_empty() {
                    self.failures.insert((entry.template, *node), times);
                }
            }
            Phase::Ended => {}
        }
    }
}

impl Entry {
    fn of(state: &State, task: &v1::Task) -> Option<Self> {
        let phase = match (task.state(), task.node()) {
            (TaskState::Pending, _) if !task.is_meant_to_stop() => Phase::Pending(Box::new(task.clone())),
            (state @ (TaskState::Failed | TaskState::Rejected), Some(node)) => Phase::Failed {
                node,
                failure: Failure { time_ms: task.status.as_ref()?.time_ms, is_rejection: state == TaskState::Rejected },
            },
            (_, Some(node)) if task.is_active() => Phase::Active {
                node,
                usage: state.template_of(task).map(|template| Usage::of(template, task)).unwrap_or_default(),
                meant_to_run: !task.is_meant_to_stop(),
            },
            _ => Phase::Ended,
        };
        let (service, template) = (ServiceId::from_slice(&task.service_id).ok()?, TemplateId::from_slice(&task.template_id).ok()?);
        Some(Self { service, slot: Slot::of(task), template, phase })
    }
}
