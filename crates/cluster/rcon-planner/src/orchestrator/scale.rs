//! Brings the number of slots of a replicated service to its replicas.

use std::{cmp::Reverse, collections::BTreeMap};

use rcon_proto::v1::{NodeState, TaskCause};
use rcon_state::Slot;

use super::{Context, Orchestrator, decide, slot::SlotPlanner};
use crate::volumes;

impl Orchestrator {
    pub(super) fn scale(&mut self, context: &Context<'_>) {
        let (wanted, occupied) = (context.replicas(), self.census.counts.occupied);
        let difference = usize::try_from(wanted.abs_diff(occupied)).unwrap_or(usize::MAX);
        if wanted > occupied {
            let free = (1..).map(Slot::Number).filter(|slot| !self.census.slots.get(slot).is_some_and(|summary| summary.occupied));
            for slot in free.take(difference).collect::<Vec<_>>() {
                self.record(slot, decide(context, slot, Some(TaskCause::New)));
            }
        } else if wanted < occupied {
            for slot in self.removal_order(context).into_iter().take(difference) {
                let mut planner = SlotPlanner::new(context, slot, None);
                planner.remove();
                self.record(slot, planner.decision);
            }
        }
    }

    /// Slots without a node that is up come first. The others come from the fullest nodes; among equals, tasks that are not running
    /// go first, then high slots.
    ///
    /// Slots that write to local volumes go from the highest down, so that the same number of replicas always has the same data.
    /// So do those of sidecars and primaries, which keeps the others paired.
    fn removal_order(&self, context: &Context<'_>) -> Vec<Slot> {
        let mut slots: Vec<_> = self.census.slots.iter().filter(|(_, summary)| summary.occupied).collect();
        if context.is_paired() || volumes::writes_local_volumes(context.state, context.template) {
            return slots.into_iter().rev().map(|(slot, _)| *slot).collect();
        }
        slots.sort_by_key(|(slot, summary)| (!summary.running, **slot));
        let mut per_node = BTreeMap::new();
        let mut ranked = Vec::with_capacity(slots.len());
        for (slot, summary) in slots {
            let node = summary.node.filter(|id| context.state.node(*id).is_some_and(|node| node.state() != NodeState::Down));
            let position_on_node = node.map_or(u64::MAX, |node| *per_node.entry(node).and_modify(|count| *count += 1).or_insert(1));
            ranked.push(Reverse((position_on_node, !summary.running, *slot)));
        }
        ranked.sort_unstable();
        ranked.into_iter().map(|Reverse((_, _, slot))| slot).collect()
    }
}
