//! Moves tasks from the fullest nodes to the emptiest, by the service's update settings.
//!
//! A task moves only if that makes the spread strictly more even, and each slot moves at most once.

use rcon_proto::v1::TaskCause;
use rcon_state::Slot;

use super::{Context, Orchestrator};
use crate::{batch::Batch, scheduler::Placer, volumes::Resolver};

impl Orchestrator {
    pub(super) fn rebalance(&mut self, context: &Context<'_>, batch: &mut Batch<'_>) {
        if self.free_permits(context) == 0 || context.is_paired() {
            return;
        }
        let mut placer = Placer::new(batch, context.template, &|node| self.census.tasks_on(node), context.clock.now_ms);
        let mut resolver = Resolver::new(context.state, context.template);
        while self.free_permits(context) > 0 {
            let sources = placer.fullest_nodes().into_iter().filter_map(|node| Some((node, self.census.movable_on(node)?)));
            let mut moves = sources.filter_map(|(source, slot)| {
                let Slot::Number(number) = slot else { return None };
                let needs = resolver.needs(number).ok()?;
                Some((slot, placer.move_from(batch.tables, source, &|node| needs.allows(node))?))
            });
            let Some((slot, target)) = moves.next() else { return };
            let Some(task) = self.replace_now(context, slot, TaskCause::Rebalance, batch) else { return };
            batch.assign(task, target);
            placer.placed(batch.tables, target);
            let summary = self.census.slots.get(&slot).copied().unwrap_or_default();
            self.census.set(slot, super::Summary { node: Some(target), ..summary });
        }
    }
}
