//! Decides which tasks a service needs.
//!
//! Each slot is decided by itself, from its own tasks (`replica`, `job`). What involves several slots (scaling, parallelism, the
//! failure ratio, a job's concurrency) is decided here from the slots' summaries, which are kept up to date as slots change.

mod answer_wait;
mod attempt;
mod census;
mod context;
mod handover;
mod held;
mod inherited_ports;
mod job;
mod listen_wait;
mod progress;
mod rebalance;
mod rejection;
mod replica;
mod restart;
mod scale;
mod slot;
mod task;

use std::collections::{BTreeMap, BTreeSet};

pub(crate) use census::Summary;
use census::{Census, Urgency};
pub(crate) use context::{Clock, Context};
use rcon_proto::v1::{self, TaskCause};
use rcon_state::Slot;
use rcon_types::{NodeId, TaskId};
use slot::{Decision, SlotPlanner};
pub(crate) use task::{is_on_down_node, is_withdrawn_by_node};

use crate::{batch::Batch, timers::Timers};

/// Decides about one slot. With a `permit`, it fills the slot or begins to replace its task for that cause.
pub(crate) fn decide(context: &Context<'_>, slot: Slot, permit: Option<TaskCause>) -> Decision {
    let mut planner = SlotPlanner::new(context, slot, permit);
    if context.spec.mode().is_job() {
        planner.plan_job();
    } else {
        planner.plan_replica();
    }
    planner.summarize_open_rejection();
    planner.decision
}

/// The memory of one service, valid until the service itself changes.
#[derive(Default)]
pub(crate) struct Orchestrator {
    census: Census,
    timers: Timers<Slot>,
    /// The slots to decide in the next plan; `None` stands for all.
    dirty: Option<BTreeSet<Slot>>,
    /// The decisions of the current plan that have operations. A later decision about a slot replaces an earlier one.
    decisions: BTreeMap<Slot, Decision>,
    /// The slots to decide again when any node changes.
    watching_nodes: BTreeSet<Slot>,
    /// Whether the slots were decided while the update waited for its dependencies, and with which end of their jobs.
    hold: (bool, Option<u64>),
}

impl Orchestrator {
    pub fn slot_changed(&mut self, slot: Slot) {
        if let Some(dirty) = &mut self.dirty {
            dirty.insert(slot);
        }
    }

    /// Notes that some node has changed. Returns whether that concerns a slot which has no task there.
    pub fn any_node_changed(&mut self) -> bool {
        if let Some(dirty) = &mut self.dirty {
            dirty.extend(&self.watching_nodes);
        }
        !self.watching_nodes.is_empty()
    }

    /// How many slots a node has. A task that is being replaced does not count.
    pub fn tasks_on(&self, node: NodeId) -> u64 {
        self.census.tasks_on(node)
    }

    /// Adds the service's operations to the batch, and returns when to plan it again.
    pub fn plan(&mut self, context: &Context<'_>, batch: &mut Batch<'_>) -> Option<u64> {
        let hold = (context.is_held(), context.jobs_ended_ms());
        if std::mem::replace(&mut self.hold, hold) != hold {
            self.dirty = None;
        }
        let mut dirty = self.dirty.replace(BTreeSet::new()).unwrap_or_else(|| context.slots());
        dirty.extend(std::iter::from_fn(|| self.timers.pop_due(context.clock.now_ms)));
        for slot in dirty {
            self.record(slot, decide(context, slot, None));
        }
        if let Some(op) = progress::halt(context, &self.census) {
            // The slots' decisions assumed that the update goes on.
            *self = Self::default();
            batch.tables.rankings.forget(context.id);
            batch.push(op);
            return None;
        }
        if context.spec.mode() == v1::ServiceMode::Replicated {
            self.scale(context);
        }
        self.admit_candidates(context);
        for (slot, decision) in std::mem::take(&mut self.decisions) {
            decision.emit(context, slot, batch);
        }
        if context.is_rebalancing() {
            self.rebalance(context, batch);
        }
        for node in std::mem::take(&mut self.census.recounted) {
            batch.tables.rankings.node_changed(node);
        }
        let (status, next_run_ms) = progress::advance(context, &self.census);
        if let Some(status) = status {
            batch.set_status(context.service, status);
        }
        self.timers.next_ms().into_iter().chain(next_run_ms).min()
    }

    fn record(&mut self, slot: Slot, decision: Decision) {
        self.census.set(slot, decision.summary);
        self.timers.set(slot, decision.wake_at_ms);
        if decision.depends_on_all_nodes {
            self.watching_nodes.insert(slot);
        } else {
            self.watching_nodes.remove(&slot);
        }
        if decision.has_operations() {
            self.decisions.insert(slot, decision);
        } else {
            self.decisions.remove(&slot);
        }
    }

    /// Lets the most urgent waiting slots begin, as far as the parallelism or a job's concurrency allows.
    fn admit_candidates(&mut self, context: &Context<'_>) {
        // A drain may use the permits of held tasks.
        let counts = &self.census.counts;
        let free = usize::try_from(context.concurrency().saturating_sub(counts.busy - counts.held)).unwrap_or(usize::MAX);
        let is_on_trial = self.is_on_trial(context);
        for (urgency, slot, cause) in self.census.candidates().take(free).collect::<Vec<_>>() {
            if cause == TaskCause::Drain || (self.free_permits(context) > 0 && (!is_on_trial || urgency == Urgency::NotRunning)) {
                self.record(slot, decide(context, slot, Some(cause)));
            }
        }
    }

    /// Whether the update must spare the tasks that run, because no whole batch of new ones has survived the monitor time yet.
    ///
    /// Replacing a task takes a fraction of that time, so all would be gone before the first new one could fail.
    fn is_on_trial(&self, context: &Context<'_>) -> bool {
        let counts = &self.census.counts;
        context.rollout.monitor_ms > 0 && counts.on_trial > 0 && counts.survived < context.rollout.parallelism
    }

    fn free_permits(&self, context: &Context<'_>) -> u64 {
        context.concurrency().saturating_sub(self.census.counts.busy)
    }

    /// Begins to replace a slot's task at once, and returns the new task.
    fn replace_now(&mut self, context: &Context<'_>, slot: Slot, cause: TaskCause, batch: &mut Batch<'_>) -> Option<TaskId> {
        self.record(slot, decide(context, slot, Some(cause)));
        self.decisions.remove(&slot)?.emit(context, slot, batch)
    }
}
