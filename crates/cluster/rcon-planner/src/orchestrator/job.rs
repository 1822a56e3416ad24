//! Decides about one slot of a job. Each slot completes once in each run.

use rcon_proto::v1::{self, TaskCause, TaskState};
use rcon_state::Slot;

use super::{
    census::Urgency,
    restart,
    slot::SlotPlanner,
    task::{self, origin},
};
use crate::volumes;

impl SlotPlanner<'_> {
    pub fn plan_job(&mut self) {
        let context = self.context;
        if matches!(self.slot, Slot::Number(number) if number > context.replicas()) {
            return self.remove();
        }
        let iteration = context.job().iteration;
        let has_current_holder = |task: &v1::Task| context.floating_env.is_empty() || origin(task).env == context.floating_env;
        let in_this_run = |task: &v1::Task| origin(task).job_iteration >= iteration && has_current_holder(task);
        self.acknowledge_ended_tasks();
        let stays = |task: &v1::Task| in_this_run(task) && (context.is_current(task) || context.finishes_run(task));
        for (id, _) in self.live.clone().into_iter().filter(|(_, task)| !stays(task)) {
            self.stop(id);
        }
        self.evict();
        // A slot that failed before an update starts afresh, and needs a permit again. In a scheduled run it does not.
        let counts = |task: &v1::Task| task.state() == TaskState::Complete || !restart::ended_before_update(context, task);
        let newest = self.newest().filter(|task| in_this_run(task) && counts(task));
        let is_outside_run =
            || matches!(self.slot, Slot::Node(id) if context.state.node(id).is_some_and(|node| context.is_outside_run(node)));
        let is_open = self.is_open() && (newest.is_some() || !(self.has_completed_before_move() || is_outside_run()));
        let may_create = is_open && context.job_is_running();
        match (self.live.last().copied(), newest) {
            (Some(live), _) => {
                self.start_when_clear(live);
                self.decision.summary.busy = true;
            }
            (None, Some(task)) if may_create && self.strands_sidecar(task) => {
                self.create(v1::TaskOrigin { cause: TaskCause::Eviction.into(), ..restart::inherit(context, task) });
                self.decision.summary.busy = true;
            }
            (None, Some(task)) if task.state() == TaskState::Complete => self.decision.summary.completed = true,
            (None, Some(task)) => self.retry(task, may_create),
            (None, None) if !may_create => {}
            (None, None) if self.permit.is_none() => self.decision.summary.candidate = Some((Urgency::Normal, TaskCause::New)),
            (None, None) => {
                self.create(v1::TaskOrigin { job_iteration: iteration, ..v1::TaskOrigin::default() });
                self.decision.summary.busy = true;
            }
        }
        self.summarize_live_task();
        // An outdated node must not keep the others from the next run.
        let awaits_upgrade = self.live.last().is_some_and(|(_, task)| task.assigned_ms == 0 && self.awaits_upgrade(task));
        let summary = &mut self.decision.summary;
        // A task that is still stopping must not overlap with the next run.
        let is_stopping = self.tasks.iter().any(|(_, task)| task.is_active() && !context.is_down(task));
        summary.occupied = is_open || summary.busy || summary.completed;
        summary.unsettled = (summary.busy && !awaits_upgrade) || summary.candidate.is_some() || is_stopping;
    }

    /// Whether a global job has done this run's work on a volume that is on another node now. It must not do it again there.
    fn has_completed_before_move(&self) -> bool {
        let (context, state) = (self.context, self.context.state);
        let is_done = |task: &v1::Task| task.state() == TaskState::Complete && origin(task).job_iteration >= context.job().iteration;
        let has_lost_volume =
            |task: &v1::Task| context.node_of(task).is_some_and(|node| !volumes::has_recorded_volumes(state, context.template, node));
        matches!(self.slot, Slot::Node(_))
            && volumes::uses_recorded_volumes(state, context.template)
            && state.tasks_of_service(context.id).any(|(_, task)| is_done(task) && has_lost_volume(task))
    }

    /// Follows up on a task that ended without completing. The slot keeps its permit meanwhile.
    fn retry(&mut self, task: &v1::Task, may_create: bool) {
        if may_create && self.relocate_rejected() {
            self.decision.summary.busy = true;
            return;
        }
        let successor = if task::end(task).is_some_and(|end| end.by_itself) {
            restart::after(self.context, task)
        } else {
            let origin = v1::TaskOrigin { cause: TaskCause::Eviction.into(), ..restart::inherit(self.context, task) };
            Some(restart::Restart { create_at_ms: 0, origin })
        };
        match successor {
            None => self.decision.summary.exhausted = true,
            Some(successor) if may_create => {
                self.decision.summary.busy = true;
                if self.reached(successor.create_at_ms) {
                    self.create(successor.origin);
                }
            }
            Some(_) => {}
        }
    }
}
