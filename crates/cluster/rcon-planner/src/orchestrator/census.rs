//! The summaries of a service's slots, with totals and indexes that change in step with them.

use std::collections::{BTreeMap, BTreeSet};

use rcon_proto::v1::TaskCause;
use rcon_state::Slot;
use rcon_types::NodeId;

/// What the decisions that involve several slots need to know about one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Summary {
    /// It counts as a replica, or its node is eligible.
    pub occupied: bool,
    /// The node of its newest task that is meant to run.
    pub node: Option<NodeId>,
    /// That task runs, on a node that is not down.
    pub running: bool,
    /// That task is the only one, runs the current specification and can stay where it is.
    pub up_to_date: bool,
    /// A rebalance may move it.
    pub movable: bool,
    /// Its restart policy allows no further attempt.
    pub exhausted: bool,
    /// It keeps an outdated task until its node is no longer paused, or is upgraded.
    pub deferred: bool,
    /// It has completed the job's current run, or the work of a service that is not restarted after an exit with 0.
    pub completed: bool,
    /// It waits for a permit to create a task of this cause.
    pub candidate: Option<(Urgency, TaskCause)>,
    /// It holds a permit.
    pub busy: bool,
    /// It does so for a task that waits for the service's dependencies.
    pub held: bool,
    /// The current update has replaced its task, or has yet to.
    pub in_update: bool,
    /// A task of the current update failed in it.
    pub failed: bool,
    /// Its task of the current update has a node, and has neither failed nor run for the monitor time.
    pub on_trial: bool,
    /// That task has run for the monitor time.
    pub survived: bool,
    /// It keeps the current update, or the job's run, from completing.
    pub unsettled: bool,
}

/// The order in which waiting slots get permits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Urgency {
    /// Nothing runs in it, so replacing its task costs no capacity.
    NotRunning,
    Draining,
    Normal,
    /// Its node is paused or down, so the replacement may find no place, and would keep the others waiting.
    NodeUnavailable,
    /// An earlier replacement failed.
    Retry,
}

/// How many slots have each of these flags.
#[derive(Debug, Default)]
pub(super) struct Counts {
    pub occupied: u64,
    pub busy: u64,
    pub held: u64,
    pub in_update: u64,
    pub on_trial: u64,
    pub survived: u64,
    pub unsettled: u64,
}

#[derive(Default)]
pub(super) struct Census {
    pub counts: Counts,
    pub failed: BTreeSet<Slot>,
    pub slots: BTreeMap<Slot, Summary>,
    /// The nodes whose number of slots has changed, until the scheduler is told.
    pub recounted: BTreeSet<NodeId>,
    by_node: BTreeMap<NodeId, BTreeSet<Slot>>,
    candidates: BTreeSet<(Urgency, Slot, TaskCause)>,
}

impl Census {
    pub fn set(&mut self, slot: Slot, new: Summary) {
        let old = if new == Summary::default() { self.slots.remove(&slot) } else { self.slots.insert(slot, new) }.unwrap_or_default();
        let recount = |count: &mut u64, flag: fn(&Summary) -> bool| *count = *count + u64::from(flag(&new)) - u64::from(flag(&old));
        recount(&mut self.counts.occupied, |slot| slot.occupied);
        recount(&mut self.counts.busy, |slot| slot.busy);
        recount(&mut self.counts.held, |slot| slot.held);
        recount(&mut self.counts.in_update, |slot| slot.in_update);
        recount(&mut self.counts.on_trial, |slot| slot.on_trial);
        recount(&mut self.counts.survived, |slot| slot.survived);
        recount(&mut self.counts.unsettled, |slot| slot.unsettled);
        if new.failed {
            self.failed.insert(slot);
        } else {
            self.failed.remove(&slot);
        }
        if let Some((urgency, cause)) = old.candidate {
            self.candidates.remove(&(urgency, slot, cause));
        }
        self.candidates.extend(new.candidate.map(|(urgency, cause)| (urgency, slot, cause)));
        if old.node != new.node {
            self.move_slot(slot, old.node, new.node);
        }
    }

    /// The slots that wait for a permit, most urgent first.
    pub fn candidates(&self) -> impl Iterator<Item = (Urgency, Slot, TaskCause)> {
        self.candidates.iter().copied()
    }

    pub fn tasks_on(&self, node: NodeId) -> u64 {
        self.by_node.get(&node).map_or(0, |slots| slots.len() as u64)
    }

    /// The highest slot on a node that a rebalance may move.
    pub fn movable_on(&self, node: NodeId) -> Option<Slot> {
        self.by_node.get(&node)?.iter().rev().copied().find(|slot| self.slots.get(slot).is_some_and(|summary| summary.movable))
    }

    fn move_slot(&mut self, slot: Slot, from: Option<NodeId>, to: Option<NodeId>) {
        self.recounted.extend(from.into_iter().chain(to));
        if let Some(node) = from
            && let Some(slots) = self.by_node.get_mut(&node)
        {
            slots.remove(&slot);
            if slots.is_empty() {
                self.by_node.remove(&node);
            }
        }
        if let Some(node) = to {
            self.by_node.entry(node).or_default().insert(slot);
        }
    }
}
