//! The decision about one slot, and the steps that services and jobs have in common.

use rcon_proto::{
    convert::id_bytes,
    v1::{self, TaskCause, TaskState},
};
use rcon_state::Slot;
use rcon_types::{NodeId, TaskId};

use super::{Context, Summary, task};
use crate::{batch::Batch, constraint, directories, outdated, policy::enforces_policy, scheduler::takes_tasks, volumes};

/// A stored task with its id.
pub(super) type TaskRef<'a> = (TaskId, &'a v1::Task);

#[derive(Debug, Default)]
pub(crate) struct Decision {
    /// New desired states. They precede the creation, so that a slot never has one task too many.
    transitions: Vec<(TaskId, TaskState)>,
    create: Option<v1::Task>,
    /// A task that is kept on a node that is down, and is to get no more traffic.
    withdraw: Option<TaskId>,
    /// When the decision would differ, even if nothing changes.
    pub wake_at_ms: Option<u64>,
    /// Whether a change of a node on which the slot has no task may change the decision.
    pub depends_on_all_nodes: bool,
    /// The slot as it will be after the operations.
    pub summary: Summary,
}

impl Decision {
    pub fn has_operations(&self) -> bool {
        self.create.is_some() || self.withdraw.is_some() || !self.transitions.is_empty()
    }

    /// Adds the operations to a batch, and returns the id of the new task.
    pub fn emit(self, context: &Context<'_>, slot: Slot, batch: &mut Batch<'_>) -> Option<TaskId> {
        if let Some(kept) = self.withdraw.and_then(|id| context.state.task(id)) {
            batch.push(task::withdrawal(kept));
        }
        for (id, desired) in self.transitions {
            batch.set_desired_state(id, desired);
        }
        let task = match slot {
            Slot::Number(slot) => v1::Task { slot, ..self.create? },
            Slot::Node(node) => v1::Task { node_id: id_bytes(node), ..self.create? },
        };
        Some(batch.create(context.service, task))
    }
}

/// A decision in the making.
pub(super) struct SlotPlanner<'a> {
    pub context: &'a Context<'a>,
    pub slot: Slot,
    pub permit: Option<TaskCause>,
    /// All tasks of the slot, oldest first.
    pub tasks: Vec<TaskRef<'a>>,
    /// Those that have not finished, and are still meant to run after the decision so far.
    pub live: Vec<TaskRef<'a>>,
    pub decision: Decision,
}

impl<'a> SlotPlanner<'a> {
    pub fn new(context: &'a Context<'a>, slot: Slot, permit: Option<TaskCause>) -> Self {
        let tasks: Vec<TaskRef<'a>> = context.state.tasks_of_slot(context.id, slot).collect();
        let live = tasks.iter().copied().filter(|(_, task)| task::end(task).is_none()).collect();
        Self { context, slot, permit, tasks, live, decision: Decision::default() }
    }

    /// The newest task, unless the slot is empty or being removed.
    pub fn newest(&self) -> Option<&'a v1::Task> {
        self.tasks.last().map(|(_, task)| *task).filter(|task| task.desired_state() != TaskState::Remove)
    }

    /// Whether a time has come. If not, the slot is decided again then.
    pub fn reached(&mut self, time_ms: u64) -> bool {
        let reached = self.context.clock.now_ms >= time_ms;
        if !reached {
            self.decision.wake_at_ms = Some(self.decision.wake_at_ms.map_or(time_ms, |earlier| earlier.min(time_ms)));
        }
        reached
    }

    /// Stops a live task.
    pub fn stop(&mut self, id: TaskId) {
        self.live.retain(|(other, _)| *other != id);
        self.decision.transitions.push((id, TaskState::Shutdown));
    }

    /// Lets a task start that is held at READY.
    pub fn start(&mut self, id: TaskId) {
        self.decision.transitions.push((id, self.goal()));
    }

    /// Removes the slot with its history. The newest task goes last: the slot exists until then.
    pub fn remove(&mut self) {
        let kept = self.tasks.iter().filter(|(_, task)| task.desired_state() != TaskState::Remove);
        self.decision.transitions.extend(kept.map(|(id, _)| (*id, TaskState::Remove)));
    }

    /// Creates a task, held at READY if it has to wait for its restart delay or for another task.
    pub fn create(&mut self, mut origin: v1::TaskOrigin) {
        origin.env.clone_from(&self.context.floating_env);
        origin.stop_first = self.stops_first();
        origin.stop_wait_ms = self.longest_stop_ms();
        origin.listen_wait = self.listen_wait(origin.cause()).map(Box::new);
        let may_start = origin.start_after_ms <= self.context.clock.now_ms && self.is_clear_to_start(None);
        let desired = if may_start { self.goal() } else { TaskState::Ready };
        let sequence = self.tasks.last().map_or(0, |(_, task)| task.sequence) + 1;
        self.decision.create = Some(v1::Task { sequence, desired_state: desired.into(), origin: Some(origin), ..v1::Task::default() });
    }

    /// Creates a task from the template of another. It is held at READY, since what may start beside it depends on that template.
    pub fn create_like(&mut self, model: &v1::Task, origin: v1::TaskOrigin) {
        self.create(origin);
        if let Some(task) = &mut self.decision.create {
            task.template_id.clone_from(&model.template_id);
            task.set_desired_state(TaskState::Ready);
        }
    }

    /// Sets the desired state of tasks that ended by themselves to SHUTDOWN, as Swarm shows them.
    pub fn acknowledge_ended_tasks(&mut self) {
        for position in 0..self.tasks.len() {
            let (id, task) = self.tasks[position];
            let stays = match task.state() {
                TaskState::Complete => self.context.spec.mode().is_job(),
                // Otherwise it would look as if the leader had stopped it.
                TaskState::Shutdown => position + 1 == self.tasks.len(),
                state => !state.is_finished(),
            };
            // Waiting for the status's time keeps the order that `task::end` relies on, also if managers' clocks differ.
            if !stays && !task.is_meant_to_stop() && self.reached(task::status_ms(task)) {
                self.decision.transitions.push((id, TaskState::Shutdown));
            }
        }
    }

    /// Stops the tasks that cannot stay, without waiting for a permit. Returns the newest of them.
    pub fn evict(&mut self) -> Option<&'a v1::Task> {
        // For `Context::is_for_other_nodes`.
        if let Slot::Node(id) = self.slot {
            self.decision.depends_on_all_nodes |= self.context.state.node(id).is_some_and(|node| !self.context.has_image_for(node));
        }
        let mut evicted = None;
        for (id, task) in self.live.clone() {
            let must_leave = self.must_leave(task);
            let is_lost = !must_leave && self.context.lost_at_ms(task).is_some_and(|time_ms| self.reached(time_ms));
            // A task whose replacement has begun is about to stop anyway.
            if is_lost && self.live.len() == 1 && volumes::outlasts_outage(self.context.state, task) {
                self.decision.withdraw = task.is_serving().then_some(id);
            } else if must_leave || is_lost {
                self.stop(id);
                evicted = Some(task);
            }
        }
        evicted
    }

    /// The node that the slot's primaries or local volumes are on.
    pub fn pin(&self) -> Option<NodeId> {
        let Context { state, template, .. } = *self.context;
        match self.slot {
            Slot::Number(number) => {
                self.context.primaries.node(template, self.slot).or_else(|| volumes::bound_node(state, template, number))
            }
            Slot::Node(_) => None,
        }
    }

    /// Whether a completed task has to run again elsewhere, because a sidecar waits for its mounts and cannot have them on its node.
    pub fn strands_sidecar(&self, task: &v1::Task) -> bool {
        let context = self.context;
        let is_left_behind = || match self.pin() {
            Some(pin) => task.node() != Some(pin),
            None => context.is_draining(task) || context.node_of(task).is_none(),
        };
        task.state() == TaskState::Complete
            && task.slot > 0
            && context.is_paired()
            && is_left_behind()
            && context.primaries.is_awaited(&context.spec.name, self.slot)
    }

    /// Whether the slot may get a new task. That of a global service may only while its node is eligible and takes tasks.
    pub fn is_open(&self) -> bool {
        match self.slot {
            Slot::Number(_) => true,
            Slot::Node(id) => self.context.state.node(id).is_some_and(|node| takes_tasks(node) && self.context.belongs_on(node)),
        }
    }

    /// Whether a task's node has to be upgraded before it gets the slot's next task.
    pub fn awaits_upgrade(&self, task: &v1::Task) -> bool {
        let Context { state, template, .. } = *self.context;
        task.node().zip(self.context.node_of(task)).is_some_and(|(id, node)| {
            outdated::is_outdated(state, node) && !outdated::has_run(state, template, id, self.tasks.iter().copied())
        })
    }

    /// Fills in the summary's fields about the newest live task.
    pub fn summarize_live_task(&mut self) {
        let Some((_, task)) = self.live.last().copied().filter(|_| self.decision.create.is_none()) else { return };
        let (context, summary) = (self.context, &mut self.decision.summary);
        summary.node = task.node().filter(|_| task.is_active());
        summary.running = task.state() == TaskState::Running && !context.is_down(task);
        summary.up_to_date = summary.running && self.live.len() == 1 && context.is_current(task) && !context.is_draining(task);
    }

    fn goal(&self) -> TaskState {
        if self.context.spec.mode().is_job() { TaskState::Complete } else { TaskState::Running }
    }

    fn must_leave(&self, task: &v1::Task) -> bool {
        let context = self.context;
        if task.state() == TaskState::Pending && !context.is_wanted(task) {
            return true;
        }
        let Some(node) = context.node_of(task) else { return false };
        let template = context.state.template_of(task);
        // The pending task of a global service stays, to say why the node has none.
        if task.assigned_ms != 0 && template.is_some_and(|template| !enforces_policy(context.state, template, node)) {
            return true;
        }
        // A sidecar leaves a drained node together with its primaries, not ahead of them.
        let has_live_primary =
            || task.primary_task_ids.iter().filter_map(|id| context.state.task(TaskId::from_slice(id).ok()?)).any(v1::Task::is_active);
        if context.primaries.have_left(task) || (!task.primary_task_ids.is_empty() && context.is_draining(task) && !has_live_primary()) {
            return true;
        }
        if volumes::lacks_anonymous_volume(context.state, task) || directories::lacks_late_writes(context.state, task) {
            return true;
        }
        if context.spec.mode().is_global() {
            let still_belongs = |own: &v1::Template| {
                constraint::satisfied(own.task.as_ref(), node) && volumes::has_recorded_volumes(context.state, own, node)
            };
            if context.finishes_run(task) && !context.is_draining(task) && template.is_some_and(still_belongs) {
                return false;
            }
            return !context.belongs_on(node) || (task.assigned_ms != 0 && context.is_for_other_nodes(node));
        }
        // A node that satisfies only the task's own constraints loses it to the rolling update instead.
        let is_excluded = !constraint::satisfied(context.spec.task.as_ref(), node)
            && !constraint::satisfied(template.and_then(|template| template.task.as_ref()), node);
        let volume_moved = volumes::must_stop(context.state, task);
        let serves_traffic = task.state() == TaskState::Running && !context.spec.mode().is_job();
        is_excluded || volume_moved || (context.is_draining(task) && !serves_traffic)
    }
}
