//! Keeps a slot going while the service's update waits for its dependencies.
//!
//! The new specification must not start yet, so a task that ends or has to leave its node gets a successor from its own template.

use rcon_proto::v1::{self, TaskCause, TaskState};
use rcon_types::NetworkId;

use super::{
    restart::{self, Restart},
    slot::SlotPlanner,
    task,
};

impl<'a> SlotPlanner<'a> {
    /// Gives up the slot's held task if the one that it was to replace needs a successor now. The update returns to the slot later.
    pub fn withdraw_held_task(&mut self) {
        let context = self.context;
        let Some(&(id, _)) = self.live.last().filter(|(_, task)| self.is_held_task(task)) else { return };
        let is_in_the_way = match self.live[..] {
            [(_, old), _] => context.is_draining(old) && self.can_repeat(old),
            _ => self.interim_successor().is_some(),
        };
        if is_in_the_way {
            self.stop(id);
        }
    }

    /// Continues a slot without a live task with its earlier template. False if the update is not held, or there is nothing to continue.
    pub fn refill_while_held(&mut self) -> bool {
        let Some((last, successor)) = self.interim_successor() else { return false };
        if self.reached(successor.create_at_ms) {
            self.create_like(last, successor.origin);
        }
        self.decision.summary.unsettled = true;
        true
    }

    /// Counts the slot as waiting for the update, and as failed at its deadline. Its held task cannot tell, since each crash gives that up.
    pub fn summarize_hold(&mut self) {
        let context = self.context;
        if !context.is_updating() || !context.is_held() {
            return;
        }
        let has_earlier_version =
            self.live.iter().any(|(_, task)| !context.is_current(task)) || (self.is_open() && self.interim_successor().is_some());
        if has_earlier_version {
            let is_overdue = self.is_hold_overdue();
            let has_operations = self.decision.has_operations();
            let summary = &mut self.decision.summary;
            summary.in_update = true;
            summary.failed |= is_overdue;
            summary.unsettled = !is_overdue || has_operations;
        }
    }

    /// Whether the update is held beyond its deadline. If it may be later, the slot is decided again then.
    pub fn is_hold_overdue(&mut self) -> bool {
        self.context.hold_deadline_ms().is_some_and(|time_ms| self.reached(time_ms))
    }

    /// Whether a task is pending because the update is held.
    pub fn is_held_task(&self, task: &v1::Task) -> bool {
        task.state() == TaskState::Pending && self.context.is_current(task) && self.context.is_held()
    }

    /// Whether the update is held, and the secrets and networks of this task's template still exist.
    pub fn can_repeat(&self, task: &v1::Task) -> bool {
        let state = self.context.state;
        let has_secret = |used: &v1::SecretReference| used.id().is_some_and(|id| state.secret_data(id, used.data_version).is_some());
        let has_network = |id: &[u8]| NetworkId::from_slice(id).is_ok_and(|id| state.network(id).is_some());
        self.context.is_held()
            && state.template_of(task).is_some_and(|template| {
                template.task.iter().flat_map(|task| &task.secrets).all(has_secret) && template.network_ids.iter().all(|id| has_network(id))
            })
    }

    /// The task that occupied the slot last, with the successor that its restart policy allows.
    fn interim_successor(&self) -> Option<(&'a v1::Task, Restart)> {
        let context = self.context;
        let assigned = self.tasks.iter().map(|(_, task)| *task).filter(|task| task.assigned_ms != 0);
        // A task that is stopped by this very decision has no end yet.
        let last = assigned.max_by_key(|task| task::end(task).map_or(u64::MAX, |end| end.time_ms)).filter(|last| self.can_repeat(last))?;
        let successor = if task::end(last).is_some_and(|end| end.by_itself) {
            restart::after(context, last).filter(|_| !restart::ended_before_update(context, last))?
        } else {
            Restart { create_at_ms: 0, origin: v1::TaskOrigin { cause: TaskCause::Eviction.into(), ..restart::inherit(context, last) } }
        };
        Some((last, successor))
    }
}
