//! Decides about one slot of a replicated or global service.
//!
//! A slot has no live task, one, or two while one replaces the other (`handover`).

use rcon_proto::v1::{self, TaskCause, TaskState};
use rcon_state::Slot;

use super::{
    attempt::Attempt,
    census::Urgency,
    restart,
    slot::{SlotPlanner, TaskRef},
    task::{self, is_rolling, origin},
};
use crate::scheduler::{takes_tasks, takes_tasks_of};

impl<'a> SlotPlanner<'a> {
    pub fn plan_replica(&mut self) {
        let Some(newest) = self.newest() else {
            self.remove();
            // Numbered slots are filled by scaling.
            if self.is_open() && (self.permit.is_some() || matches!(self.slot, Slot::Node(_))) {
                self.create(v1::TaskOrigin::default());
                self.decision.summary.occupied = true;
            }
            return;
        };
        self.acknowledge_ended_tasks();
        let evicted = self.evict();
        self.withdraw_held_task();
        self.hand_over();
        self.decision.summary.occupied = self.is_open() || self.live.iter().any(|(_, task)| !self.context.is_down(task));
        if self.relocate_rejected() {
            return self.summarize_relocation(newest);
        }
        if self.is_open() && self.renew_stranded() {
            return;
        }
        match self.live[..] {
            [] if self.is_open() => self.refill(evicted.unwrap_or_else(|| self.last_to_end(newest))),
            [only] => self.keep_or_replace(only, newest),
            _ => {}
        }
        self.summarize_live_task();
        self.decision.summary.movable = self.decision.summary.up_to_date && self.pin().is_none();
        self.summarize_progress();
        self.summarize_hold();
    }

    /// The new task takes over the permit of the rejected one, and its part in the update.
    fn summarize_relocation(&mut self, rejected: &v1::Task) {
        let in_update = self.context.is_updating() && Attempt::in_update(self.context, rejected).is_some();
        let summary = &mut self.decision.summary;
        (summary.busy, summary.unsettled) = (is_rolling(origin(rejected).cause()), true);
        (summary.in_update, summary.on_trial, summary.failed) = (in_update, in_update, in_update && origin(rejected).update_failed);
    }

    /// The task whose end left the slot empty. That is an older one if it outlived an attempt to replace it.
    fn last_to_end(&self, newest: &'a v1::Task) -> &'a v1::Task {
        let ended = self.tasks.iter().map(|(_, task)| *task).filter(|_| is_rolling(origin(newest).cause()));
        ended.max_by_key(|task| task::end(task).map(|end| end.time_ms)).unwrap_or(newest)
    }

    /// Gives a slot without a live task its next one. Nothing runs in it, so this needs no permit.
    fn refill(&mut self, last: &v1::Task) {
        let context = self.context;
        if self.refill_while_held() {
            return;
        }
        let is_outdated = context.supersedes(last);
        // A sidecar may end with its primary before the leader stops it. That is no crash.
        let has_lost_primary = last.state() != TaskState::Complete && context.primaries.have_left(last);
        let is_needed_again = has_lost_primary || self.strands_sidecar(last);
        if task::end(last).is_some_and(|end| end.by_itself) && !is_needed_again && (!is_outdated || context.is_paused()) {
            match restart::after(context, last) {
                Some(restart) if self.reached(restart.create_at_ms) => self.create_replica(TaskCause::Restart, restart.origin, false),
                Some(_) => {}
                None if !is_outdated && context.has_done_its_work(last) => self.decision.summary.completed = true,
                None => self.decision.summary.exhausted = true,
            }
            return;
        }
        let was_replacing = is_rolling(origin(last).cause()) && last.running_ms == 0;
        let joins_update = context.is_updating() && (was_replacing || is_outdated);
        // A slot that found no node before the update may find none after it. As a new task, its next one does not hold the update up.
        let cause = match (joins_update, last.assigned_ms, origin(last).cause()) {
            (true, 1.., _) | (true, _, TaskCause::Update) => TaskCause::Update,
            (_, 0, _) => TaskCause::New,
            (false, ..) => TaskCause::Eviction,
        };
        self.create_replica(cause, restart::inherit(context, last), joins_update);
    }

    fn keep_or_replace(&mut self, (id, task): TaskRef<'a>, newest: &v1::Task) {
        let context = self.context;
        let is_outdated = !context.is_current(task);
        // A task elsewhere does not mount the volumes. Its replacement has to exist, so that it can say what it waits for.
        let pin = self.pin().filter(|pin| task.node() == Some(*pin));
        let awaits_upgrade = (pin.is_some() || matches!(self.slot, Slot::Node(_))) && self.awaits_upgrade(task);
        let is_usable = |pin| takes_tasks_of(context.state, context.template, task.slot, pin);
        let can_be_placed = self.is_open() && !awaits_upgrade && pin.is_none_or(is_usable);
        self.decision.summary.deferred = is_outdated && !can_be_placed && !context.is_down(task) && !context.is_draining(task);
        let is_hold_overdue = is_outdated && self.is_hold_overdue();
        let wanted = match task.state() {
            _ if context.is_draining(task) && task.primary_task_ids.is_empty() => Some((Urgency::Draining, TaskCause::Drain)),
            _ if !is_outdated || context.is_paused() || !can_be_placed || is_hold_overdue => None,
            TaskState::Running if !context.node_of(task).is_some_and(takes_tasks) => Some((Urgency::NodeUnavailable, TaskCause::Update)),
            TaskState::Running => Some((Urgency::Normal, TaskCause::Update)),
            _ if context.is_held() => None,
            _ => Some((Urgency::NotRunning, TaskCause::Update)),
        };
        let has_failed = newest.id != task.id && newest.spec_version == context.service.spec_version && Attempt::of(context, newest).failed;
        let retry = has_failed.then(|| restart::after(context, newest));
        if let Some(cause) = self.permit {
            if task.state() != TaskState::Running {
                self.stop(id);
            }
            let origin = retry.flatten().map(|restart| v1::TaskOrigin { start_after_ms: 0, ..restart.origin }).unwrap_or_default();
            if cause == TaskCause::Drain && self.can_repeat(task) {
                self.decision.summary.busy = true;
                return self.create_like(task, v1::TaskOrigin { cause: cause.into(), ..origin });
            }
            return self.create_replica(cause, origin, is_outdated || cause == TaskCause::Rebalance);
        }
        self.start_when_clear((id, task));
        let Some((urgency, cause)) = wanted else { return };
        // The task keeps running after a failed replacement, which is tried again as the restart policy allows.
        self.decision.summary.candidate = match retry {
            None => Some((urgency, cause)),
            Some(Some(restart)) => self.reached(restart.create_at_ms.max(restart.origin.start_after_ms)).then_some((Urgency::Retry, cause)),
            Some(None) if cause == TaskCause::Drain => return self.stop(id),
            Some(None) => None,
        };
        if is_outdated && context.is_updating() {
            self.decision.summary.in_update = true;
            self.decision.summary.unsettled = !Attempt::in_update(context, newest).is_some_and(|attempt| attempt.failed) && !has_failed;
        }
    }
}
