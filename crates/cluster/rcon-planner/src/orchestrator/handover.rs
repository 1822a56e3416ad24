//! How a slot passes from one task to the next: which of the two stops or starts first.
//!
//! Stop-first: the new task is held at READY until it is prepared; the old one stops; the new one starts when the old has ended,
//! however long that takes, or when its node is down and they write to no common volume.
//! Start-first: the new task starts; the old one stops when the new is running. Tasks that cannot coexist always go stop-first.
//! Without a named order, a task starts first only beside one that listens on TCP, and only if both can overlap.

use rcon_proto::{
    services::{DEFAULT_REQUEST_DRAIN_MS, INTERNAL_REQUEST_DRAIN_MS},
    v1::{self, TaskCause, TaskState, UpdateOrder},
};

use super::{
    slot::{SlotPlanner, TaskRef},
    task,
};
use crate::{
    scheduler::lacks_address,
    spec::{host_ports, ports_conflict},
    volumes,
};

impl<'a> SlotPlanner<'a> {
    /// Advances a replacement while the slot has more than one live task.
    pub fn hand_over(&mut self) {
        while let [(oldest, _), _, _, ..] = self.live[..] {
            self.stop(oldest);
        }
        let [(old_id, old), (new_id, new)] = self.live[..] else { return };
        let context = self.context;
        let new_state = if context.is_down(new) { TaskState::Assigned } else { new.state() };
        if !context.is_wanted(new) {
            // A later update or a rollback has superseded the replacement.
            self.stop(if new_state == TaskState::Running && !context.is_current(old) { old_id } else { new_id });
        } else if new_state == TaskState::Running || old.state() != TaskState::Running || self.needs_address_of(new, old) {
            self.stop(old_id);
        } else if self.is_overdue(new) {
            // An update keeps the task that works. A drain has to end.
            self.stop(if task::origin(new).cause() == TaskCause::Drain { old_id } else { new_id });
        } else if self.starts_before_end_of(Some(new), old) && !self.cannot_coexist(Some(new), old) {
            self.start_when_clear((new_id, new));
        } else if new_state == TaskState::Ready && new.desired_state() == TaskState::Ready {
            self.stop(old_id);
        }
    }

    /// Starts a task that is held at READY, once its restart delay is over and no other task is in its way.
    pub fn start_when_clear(&mut self, (id, task): TaskRef<'a>) {
        if task.desired_state() == TaskState::Ready
            && (self.follows_failover(task) || self.reached(task::origin(task).start_after_ms))
            && self.is_clear_to_start(Some(task))
        {
            self.start(id);
        }
    }

    /// Whether a standby has taken over since the task before this one was assigned. Its end was the node's fault, and needs no delay.
    fn follows_failover(&self, new: &v1::Task) -> bool {
        let last = self.tasks.iter().rfind(|(_, old)| old.sequence < new.sequence && old.assigned_ms != 0);
        last.is_some_and(|(_, old)| volumes::has_failed_over(self.context.state, old))
    }

    /// Whether the slot's other tasks let this one start. `None` stands for a task that is about to be created.
    pub fn is_clear_to_start(&self, new: Option<&v1::Task>) -> bool {
        let context = self.context;
        let is_other = |task: &v1::Task| task.is_active() && new.is_none_or(|new| new.id != task.id);
        self.tasks.iter().filter(|(_, task)| is_other(task)).all(|(id, other)| {
            let is_given_up = context.is_down(other) && !self.live.iter().any(|(live, _)| live == id);
            !self.cannot_coexist(new, other) && (self.starts_before_end_of(new, other) || is_given_up)
        })
    }

    /// How long the tasks that a new one has to wait for may take to stop, as far as their specifications and ports tell.
    pub fn longest_stop_ms(&self) -> u64 {
        let context = self.context;
        let is_awaited = |old: &v1::Task| !self.starts_before_end_of(None, old) || self.cannot_coexist(None, old);
        let awaited = self.tasks.iter().filter(|(_, old)| old.is_active() && is_awaited(old));
        let stop_ms = |old: &v1::Task| {
            let template = context.state.template_of(old)?;
            let spec = template.task.as_ref()?;
            let listens = old.listening().is_some_and(|listening| !listening.ports.is_empty());
            let drain_ms = match spec.stop_drain_ms {
                0 if spec.drains_requests && listens && !template.awaited_ports().is_empty() => DEFAULT_REQUEST_DRAIN_MS,
                0 if spec.drains_requests && !template.network_ids.is_empty() => INTERNAL_REQUEST_DRAIN_MS,
                specified => specified,
            };
            Some(drain_ms.saturating_add(spec.stop_limit_ms()))
        };
        awaited.filter_map(|(_, old)| stop_ms(old)).max().unwrap_or(0)
    }

    /// Whether a task that is about to be created has to wait for the end of all others.
    pub fn stops_first(&self) -> bool {
        match self.context.order() {
            Some(order) => order == UpdateOrder::StopFirst,
            None => !self.tasks.iter().any(|(_, old)| old.is_active() && self.starts_before_end_of(None, old)),
        }
    }

    /// Whether the order lets a task start while `old` runs. One that was created to stop first keeps that order, because its node
    /// enforces it.
    fn starts_before_end_of(&self, new: Option<&v1::Task>, old: &v1::Task) -> bool {
        let context = self.context;
        if new.is_some_and(|new| task::origin(new).stop_first) {
            return false;
        }
        if let Some(order) = context.order() {
            return order == UpdateOrder::StartFirst;
        }
        let new_template = new.and_then(|new| context.state.template_of(new)).unwrap_or(context.template);
        let Some(old_template) = context.state.template_of(old) else { return false };
        let is_expected_to_listen = || old.running_ms != 0 && !old_template.awaited_ports().is_empty();
        let listens = old.listening().map_or_else(is_expected_to_listen, |report| !report.ports.is_empty());
        // Nothing reaches a task without an overlay, so its node does not look at its ports.
        let can_overlap = |template: &v1::Template| {
            !template.network_ids.is_empty() && template.task.as_ref().is_some_and(|task| task.can_overlap(template.endpoint.as_ref()))
        };
        // The old task may write to an anonymous volume as late as at its stop signal.
        listens && old.anonymous_volumes().is_empty() && can_overlap(old_template) && can_overlap(new_template)
    }

    /// Whether the tasks must not share their volumes, or they may need the same port or the last place of one node.
    fn cannot_coexist(&self, new: Option<&v1::Task>, old: &v1::Task) -> bool {
        let context = self.context;
        let new_template = new.and_then(|new| context.state.template_of(new)).unwrap_or(context.template);
        let Some(old_template) = context.state.template_of(old) else { return false };
        let may_share_node = new.and_then(v1::Task::node).map_or(!context.is_down(old), |node| Some(node) == old.node());
        let share_port = || host_ports(new_template).any(|new| host_ports(old_template).any(|old| ports_conflict(new, old)));
        // Only a user who has named start-first accepts a task beyond the limit.
        let limit =
            new_template.task.as_ref().and_then(|task| task.placement.as_ref()).map_or(0, |placement| placement.max_replicas_per_node);
        let may_exceed_limit = context.rollout.order.is_none() && (1..=context.replicas()).contains(&limit);
        volumes::excludes(context.state, old, new_template) || (may_share_node && (may_exceed_limit || share_port()))
    }

    /// Whether the new task found no free address, and the old one holds an address on each of its networks. A task that
    /// waits for a fixed address always stops the old one: two services may swap theirs.
    fn needs_address_of(&self, new: &v1::Task, old: &v1::Task) -> bool {
        let found_none = new.state() == TaskState::Pending && lacks_address(new);
        let templates = self.context.state.template_of(new).zip(self.context.state.template_of(old));
        let frees_one = templates.is_some_and(|(new, old)| new.network_ids.iter().all(|network| old.network_ids.contains(network)));
        found_none && (frees_one || self.context.state.has_fixed_address(new))
    }
}
