//! Judges a task that replaces another: when it settled, and whether it failed.

use rcon_proto::v1::{self, Availability, TaskCause, TaskState};
use rcon_state::Slot;

use super::{
    Context,
    slot::SlotPlanner,
    task::{self, is_rolling, origin},
};
use crate::scheduler::{check_node, lacks_address};

/// How much longer than the update delay the last monitor period lasts at least.
const MONITOR_MARGIN_MS: u64 = 1_000;

/// The outcome of a replacement so far.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Attempt {
    /// When the task was running, had ended, or missed its deadline.
    pub settled_ms: Option<u64>,
    pub failed: bool,
}

impl Attempt {
    pub fn of(context: &Context<'_>, task: &v1::Task) -> Self {
        let (running_ms, end) = (Some(task.running_ms).filter(|time_ms| *time_ms != 0), task::end(task));
        let settled_ms = running_ms.or(end.map(|end| end.time_ms));
        let missed_ms = deadline_ms(context, task).filter(|deadline| *deadline <= settled_ms.unwrap_or(context.clock.now_ms));
        let monitored_until_ms = running_ms.map_or(u64::MAX, |time_ms| time_ms.saturating_add(context.rollout.monitor_ms));
        let ended_early = end
            .is_some_and(|end| end.by_itself && end.time_ms <= monitored_until_ms && !has_finished_its_work(context, task))
            || (task::is_withdrawn_by_node(task)
                && !context.node_of(task).is_some_and(v1::Node::is_shutting_down)
                && context.clock.now_ms < monitored_until_ms);
        Self { settled_ms: missed_ms.or(settled_ms), failed: missed_ms.is_some() || ended_early }
    }

    /// The outcome of the current update in the slot whose newest task this is. `None` if the update has not touched the slot.
    pub fn in_update(context: &Context<'_>, newest: &v1::Task) -> Option<Self> {
        let origin = origin(newest);
        let is_in_update = origin.update_version == context.service.spec_version;
        let own = ((is_in_update || is_rolling(origin.cause())) && origin.update_settled_ms == 0).then(|| Self::of(context, newest));
        if is_in_update {
            return own.or(Some(Self { settled_ms: Some(origin.update_settled_ms), failed: origin.update_failed }));
        }
        // An update that supersedes another adopts the replacements that suit it, and are starting or still being monitored.
        let updated_ms = context.service.updated_ms;
        let was_live = task::end(newest).is_none_or(|end| end.time_ms > updated_ms);
        let was_monitored = was_live && newest.running_ms.saturating_add(context.rollout.monitor_ms) > updated_ms;
        let was_in_flight = |own: &Self| was_monitored || own.settled_ms.is_none_or(|time_ms| time_ms >= updated_ms);
        own.filter(|own| origin.cause() == TaskCause::Update && was_in_flight(own) && context.is_current(newest))
    }
}

impl SlotPlanner<'_> {
    /// Whether a task has missed the update deadline. If it still may, the slot is decided again then.
    pub fn is_overdue(&mut self, task: &v1::Task) -> bool {
        task.running_ms == 0 && deadline_ms(self.context, task).is_some_and(|time_ms| self.reached(time_ms))
    }

    /// Creates a task that inherits the slot's part in the current update. A `monitored` one is a new attempt of that update.
    pub fn create_replica(&mut self, cause: TaskCause, mut origin: v1::TaskOrigin, monitored: bool) {
        let context = self.context;
        let earlier = self.newest().and_then(|newest| Attempt::in_update(context, newest));
        origin.set_cause(cause);
        if monitored || earlier.is_some() {
            origin.update_version = context.service.spec_version;
        }
        if let Some(earlier) = earlier.filter(|earlier| earlier.failed || !monitored) {
            origin.update_failed = earlier.failed;
            origin.update_settled_ms = earlier.settled_ms.unwrap_or(context.clock.now_ms);
        }
        self.create(origin);
        let summary = &mut self.decision.summary;
        summary.busy = is_rolling(cause);
        summary.in_update |= monitored;
    }

    /// Fills in the summary's fields about the current update and the permit.
    pub fn summarize_progress(&mut self) {
        let (context, rollout) = (self.context, self.context.rollout);
        let Some(newest) = self.newest() else { return };
        let is_live = self.live.last().is_some_and(|(_, task)| task.id == newest.id);
        if is_live && self.is_stranded(newest) {
            self.decision.summary.unsettled |= self.decision.has_operations() || self.live.len() > 1;
            return;
        }
        let is_starting = is_live && newest.running_ms == 0 && is_rolling(origin(newest).cause()) && context.is_wanted(newest);
        let mut busy = self.live.len() > 1 || (is_starting && !self.is_overdue(newest));
        let mut unsettled = self.decision.has_operations();
        if let Some(attempt) = Attempt::in_update(context, newest).filter(|_| context.is_updating()) {
            let period_ms = rollout.monitor_ms.max(rollout.delay_ms.saturating_add(MONITOR_MARGIN_MS));
            busy |= attempt.settled_ms.is_some_and(|time_ms| !self.reached(time_ms.saturating_add(rollout.delay_ms)));
            unsettled |= match attempt.settled_ms {
                Some(time_ms) => !self.reached(time_ms.saturating_add(period_ms)),
                None => !self.is_overdue(newest),
            };
            let is_monitored = attempt.settled_ms.is_none_or(|time_ms| !self.reached(time_ms.saturating_add(rollout.monitor_ms)));
            let has_run = newest.running_ms != 0 || origin(newest).update_settled_ms != 0;
            self.decision.summary.on_trial = !attempt.failed && is_monitored && newest.assigned_ms != 0;
            self.decision.summary.survived = !attempt.failed && !is_monitored && has_run;
            self.decision.summary.in_update = true;
            self.decision.summary.failed = attempt.failed;
            self.decision.summary.movable = false;
        }
        self.decision.summary.held = busy && is_live && self.is_held_task(newest);
        self.decision.summary.busy |= busy;
        self.decision.summary.unsettled |= unsettled;
    }

    /// Replaces a stranded task of the update at its deadline by one that has none, or it would fail the update when its node returns.
    pub fn renew_stranded(&mut self) -> bool {
        let [(id, task)] = self.live[..] else { return false };
        let is_stranded = self.context.is_updating() && origin(task).cause() == TaskCause::Update && self.is_stranded(task);
        if !is_stranded || !self.is_overdue(task) {
            return false;
        }
        self.stop(id);
        self.create(v1::TaskOrigin { cause: TaskCause::New.into(), ..origin(task).clone() });
        self.decision.summary.unsettled = true;
        true
    }

    /// Whether the newest task has no node for a reason other than an update. It then neither holds a permit nor fails the update.
    fn is_stranded(&self, newest: &v1::Task) -> bool {
        let (context, is_alone) = (self.context, self.live.len() == 1);
        let has_lost_node = |old: &v1::Task| {
            let Some((node, template)) = context.node_of(old).zip(context.state.template_of(old)) else { return true };
            // A paused node keeps its tasks, so it is the update that has taken this one away.
            let was_stopped = old.running_ms != 0 && task::end(old).is_some_and(|end| !end.by_itself);
            if was_stopped && node.availability() == Availability::Pause {
                return check_node(context.state, template, &v1::Node { availability: Availability::Active.into(), ..node.clone() })
                    .is_err();
            }
            check_node(context.state, template, node).is_err()
        };
        // One that waits for its predecessor's address has a node to go to.
        let has_no_node = newest.state() == TaskState::Pending && !lacks_address(newest);
        has_no_node
            && match origin(newest).cause() {
                TaskCause::New => true,
                TaskCause::Drain => is_alone || context.rollout.keeps_drained_tasks,
                TaskCause::Update if context.node_of(newest).is_some_and(|node| context.is_for_other_nodes(node)) => true,
                TaskCause::Update => {
                    is_alone && self.tasks.iter().rfind(|(_, old)| old.assigned_ms != 0).is_some_and(|(_, old)| has_lost_node(old))
                }
                TaskCause::Restart | TaskCause::Eviction | TaskCause::Rebalance => false,
            }
    }
}

/// Whether a task of a one-off service has exited with 0. One that has replaced a task which ran without crashes was meant to keep
/// running instead.
fn has_finished_its_work(context: &Context<'_>, task: &v1::Task) -> bool {
    if !context.has_done_its_work(task) {
        return false;
    }
    let mut tasks = context.state.tasks_of_slot(context.id, Slot::of(task)).map(|(_, other)| other);
    let replaced = tasks.rfind(|old| old.sequence < task.sequence && old.template_id != task.template_id);
    replaced.is_none_or(|old| task::end(old).is_some_and(|end| end.by_itself || old.running_ms == 0 || origin(old).crashes > 0))
}

/// A task has the update deadline to get a node, and that time again to run there.
fn deadline_ms(context: &Context<'_>, task: &v1::Task) -> Option<u64> {
    let start_ms = match (task.assigned_ms, origin(task).cause()) {
        // A task that replaces none may wait for a node however long it takes.
        (0, TaskCause::New) => return None,
        (0, TaskCause::Update) => task.created_ms.max(context.jobs_ended_ms()?),
        (0, _) => task.created_ms,
        // The leader that assigned it may have a slower clock than the one that created it.
        (assigned_ms, _) => assigned_ms.max(task.created_ms),
    };
    let own_ms = start_ms.saturating_add(context.rollout.deadline_ms?).saturating_add(origin(task).stop_wait_ms);
    let is_update = origin(task).cause() == TaskCause::Update && task.template_id == context.service.template_id;
    Some(context.hold_deadline_ms().filter(|_| is_update).map_or(own_ms, |held_ms| held_ms.min(own_ms)))
}
