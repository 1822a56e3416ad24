//! What all decisions about one service read: its specification, the state and the time.

use std::{cell::OnceCell, collections::BTreeSet};

use rcon_proto::{
    services::{CONCURRENCY_LABEL, DEFAULT_RESCHEDULE_AFTER_MS},
    v1::{self, Availability, NodeState, UpdateState},
};
use rcon_state::{Slot, State};
use rcon_types::{ServiceId, TemplateId};

use crate::{
    constraint, first_start,
    scheduler::takes_tasks,
    sidecars::{self, Primaries},
    spec::{self, Rollout},
    volumes,
};

/// How long a node was silent before it was marked down.
const SILENT_BEFORE_DOWN_MS: u64 = 3_000;
/// How long nodes have to find a new leader before it acts on their being down.
const LEADER_GRACE_MS: u64 = 6_000;

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Clock {
    pub now_ms: u64,
    pub leader_since_ms: u64,
}

impl Clock {
    /// Postpones a time at which a down node loses its tasks to the end of a new leader's grace period.
    pub fn after_grace(self, time_ms: u64) -> u64 {
        time_ms.max(self.leader_since_ms.saturating_add(LEADER_GRACE_MS))
    }
}

pub(crate) struct Context<'a> {
    pub state: &'a State,
    pub id: ServiceId,
    pub service: &'a v1::Service,
    pub spec: &'a v1::ServiceSpec,
    /// The template of new tasks.
    pub template: &'a v1::Template,
    pub rollout: Rollout,
    pub clock: Clock,
    /// Why the current specification waits for its dependencies, if it does.
    pub waiting_reason: Option<String>,
    pub primaries: Primaries<'a>,
    /// The variables of new tasks if it is the job of the floating address; otherwise empty.
    pub floating_env: Vec<String>,
    is_paired: OnceCell<bool>,
    /// Whether any node that could run it has a platform of its image.
    has_platform: OnceCell<bool>,
    /// The earlier template with which a scheduled run has begun.
    run_template: OnceCell<Option<TemplateId>>,
    jobs_ended_ms: OnceCell<Option<u64>>,
}

impl<'a> Context<'a> {
    pub fn new(state: &'a State, service: &'a v1::Service, clock: Clock, waiting_reason: Option<String>) -> Option<Self> {
        let id = ServiceId::from_slice(&service.id).ok()?;
        let template = state.template(TemplateId::from_slice(&service.template_id).ok()?)?;
        let (spec, rollout) = (service.spec.as_ref()?, Rollout::of(service));
        Some(Self {
            state,
            id,
            service,
            spec,
            template,
            rollout,
            clock,
            waiting_reason,
            primaries: Primaries::new(state),
            floating_env: crate::floating::job_environment(state, &spec.name),
            is_paired: OnceCell::new(),
            has_platform: OnceCell::new(),
            run_template: OnceCell::new(),
            jobs_ended_ms: OnceCell::new(),
        })
    }

    /// All slots that have tasks or may ask for one. The empty slots of a replicated service are left to scaling.
    pub fn slots(&self) -> BTreeSet<Slot> {
        let mut slots: BTreeSet<Slot> = self.state.slots_of_service(self.id).collect();
        match self.spec.mode() {
            v1::ServiceMode::Replicated => {}
            v1::ServiceMode::ReplicatedJob => slots.extend((1..=self.replicas()).map(Slot::Number)),
            v1::ServiceMode::Global | v1::ServiceMode::GlobalJob => slots.extend(self.state.nodes().map(|(id, _)| Slot::Node(id))),
        }
        slots
    }

    /// A scheduled run keeps those that it began with.
    pub fn replicas(&self) -> u64 {
        self.job().continued_replicas.or(self.spec.replicas).unwrap_or(1)
    }

    /// How many slots may be busy at once: being replaced, or for a job, running.
    pub fn concurrency(&self) -> u64 {
        match self.spec.mode() {
            v1::ServiceMode::Replicated | v1::ServiceMode::Global => self.rollout.parallelism,
            v1::ServiceMode::ReplicatedJob => self.spec.max_concurrent.filter(|tasks| *tasks > 0).unwrap_or(u64::MAX),
            v1::ServiceMode::GlobalJob => u64::MAX,
        }
    }

    /// Whether it is a sidecar, or has one.
    pub fn is_paired(&self) -> bool {
        let has_sidecar = || sidecars::of_primary(self.state, &self.spec.name).next().is_some();
        *self.is_paired.get_or_init(|| sidecars::is_sidecar(self.template) || has_sidecar())
    }

    /// The order of replacements; `None` if it depends on the tasks. A slot has one set of sidecars, and one task has a fixed address.
    pub fn order(&self) -> Option<v1::UpdateOrder> {
        let is_fixed = self.spec.networks().iter().any(v1::NetworkAttachment::has_fixed_address);
        if is_fixed || !self.floating_env.is_empty() || self.is_paired() { Some(v1::UpdateOrder::StopFirst) } else { self.rollout.order }
    }

    /// Whether a task has exited with 0, and that is all that its service asks for. One with a route is meant to serve.
    pub fn has_done_its_work(&self, task: &v1::Task) -> bool {
        let condition = self.spec.task.as_ref().and_then(|task| task.restart).unwrap_or_default().condition();
        task.state() == v1::TaskState::Complete && condition != v1::RestartCondition::Any && self.spec.routes.is_empty()
    }

    /// Whether an update, a rollback or a rebalance is in progress.
    pub fn is_updating(&self) -> bool {
        matches!(spec::update_state(self.service), UpdateState::Updating | UpdateState::RollbackStarted)
    }

    pub fn is_paused(&self) -> bool {
        matches!(spec::update_state(self.service), UpdateState::Paused | UpdateState::RollbackPaused)
    }

    /// Whether the current specification waits for its dependencies, so that the slots go on with earlier ones.
    pub fn is_held(&self) -> bool {
        !self.spec.mode().is_job() && self.waiting_reason.is_some()
    }

    /// When the update has failed if it is still held. `None` if it is not held, or has no deadline.
    pub fn hold_deadline_ms(&self) -> Option<u64> {
        let deadline_ms = self.rollout.deadline_ms.filter(|_| self.is_held())?;
        Some(self.service.updated_ms.max(self.jobs_ended_ms()?).saturating_add(deadline_ms))
    }

    /// The deadline of an update that has yet to begin counts from the end of the jobs that it depends on, which have their own.
    /// `None` while one of them runs.
    pub fn jobs_ended_ms(&self) -> Option<u64> {
        *self.jobs_ended_ms.get_or_init(|| {
            let is_update = !self.spec.mode().is_job() && self.service.change() == v1::ServiceChange::Update;
            let may_wait = is_update && first_start::awaited(self.state, self.template).is_some();
            if may_wait { first_start::jobs_ended_ms(self.state, self.spec) } else { Some(0) }
        })
    }

    /// Whether a task that has yet to start may do so: it is current, or keeps its slot going while the update is held.
    pub fn is_wanted(&self, task: &v1::Task) -> bool {
        let cause = super::task::origin(task).cause();
        self.is_current(task)
            || (matches!(cause, v1::TaskCause::Restart | v1::TaskCause::Eviction | v1::TaskCause::Drain) && self.is_held())
    }

    pub fn is_rebalancing(&self) -> bool {
        self.is_updating() && self.service.change() == v1::ServiceChange::Rebalance && self.spec.mode() == v1::ServiceMode::Replicated
    }

    pub fn job(&self) -> v1::JobStatus {
        self.service.status.as_ref().and_then(|status| status.job).unwrap_or_default()
    }

    /// False between the runs of a scheduled job. The run of another job never ends: a node that joins later takes part in it.
    pub fn job_is_running(&self) -> bool {
        self.job().iteration > 0 && (self.job().finished_ms == 0 || !self.floating_env.is_empty())
    }

    /// The status of a scheduled job whose run ends now. A time that has passed during the run is made up, unless the job skips those.
    pub fn finished_run(&self) -> v1::JobStatus {
        let (job, now_ms) = (self.job(), self.clock.now_ms);
        let skips = self.spec.labels.get(CONCURRENCY_LABEL).is_some_and(|value| value == "forbid");
        let schedule_from_ms = if skips { now_ms.max(job.schedule_from_ms) } else { job.schedule_from_ms };
        v1::JobStatus { finished_ms: now_ms, continued_replicas: None, schedule_from_ms, ..job }
    }

    /// Whether a task belongs to a scheduled run in progress, which no update ends or repeats.
    pub fn is_in_scheduled_run(&self, task: &v1::Task) -> bool {
        let job = self.job();
        (job.continued_replicas.is_some() || (!self.spec.schedule.is_empty() && self.job_is_running()))
            && super::task::origin(task).job_iteration >= job.iteration
    }

    /// Whether such a task may have started, so that it finishes with its own specification.
    pub fn finishes_run(&self, task: &v1::Task) -> bool {
        task.assigned_ms != 0 && task.desired_state() != v1::TaskState::Ready && self.is_in_scheduled_run(task)
    }

    /// Whether a global job's run has begun with a placement that excludes this node. It then waits for the next run.
    pub fn is_outside_run(&self, node: &v1::Node) -> bool {
        let earlier = || {
            let mut tasks = self.state.tasks_of_service(self.id).map(|(_, task)| task);
            let task = tasks.find(|task| task.template_id != self.template.id && self.finishes_run(task))?;
            TemplateId::from_slice(&task.template_id).ok()
        };
        let excludes =
            |old: &v1::Template| !constraint::satisfied(old.task.as_ref(), node) || !spec::supports_platform(old.task.as_ref(), node);
        self.job().continued_replicas.is_some()
            && self.run_template.get_or_init(earlier).and_then(|id| self.state.template(id)).is_some_and(excludes)
    }

    pub fn is_current(&self, task: &v1::Task) -> bool {
        spec::is_current(self.state, self.service, task)
    }

    /// Whether the service asks for something else than this task did. Where a task has completed, its placement no longer matters.
    pub fn supersedes(&self, task: &v1::Task) -> bool {
        let has_same_work = |template: &v1::Template| self.spec.has_same_work(template.task.as_ref(), template.endpoint.as_ref());
        let is_done = task.state() == v1::TaskState::Complete && self.state.template_of(task).is_some_and(has_same_work);
        !is_done && !self.is_current(task)
    }

    pub fn node_of(&self, task: &v1::Task) -> Option<&'a v1::Node> {
        self.state.node(task.node()?)
    }

    pub fn is_down(&self, task: &v1::Task) -> bool {
        super::is_on_down_node(self.state, task)
    }

    /// Whether a drain takes the task off its node. It spares one whose replacement could not start elsewhere.
    pub fn is_draining(&self, task: &v1::Task) -> bool {
        let stays = || volumes::is_tied(self.state, task) || (self.is_down(task) && volumes::outlasts_outage(self.state, task));
        self.node_of(task).is_some_and(|node| node.availability() == Availability::Drain) && !stays()
    }

    /// When the task is replaced or withdrawn because its node is down.
    pub fn lost_at_ms(&self, task: &v1::Task) -> Option<u64> {
        let node = self.node_of(task).filter(|node| node.state() == NodeState::Down)?;
        let silent_since_ms = node.state_changed_ms.saturating_sub(SILENT_BEFORE_DOWN_MS);
        Some(self.clock.after_grace(silent_since_ms.saturating_add(self.spec.reschedule_after_ms.unwrap_or(DEFAULT_RESCHEDULE_AFTER_MS))))
    }

    pub fn has_image_for(&self, node: &v1::Node) -> bool {
        spec::supports_platform(self.spec.task.as_ref(), node)
    }

    /// Whether the image is only for the architectures of other nodes. One that no eligible node can run must stop no task.
    pub fn is_for_other_nodes(&self, node: &v1::Node) -> bool {
        let can_run = |other: &v1::Node| self.has_image_for(other) && takes_tasks(other) && self.belongs_on(other);
        !self.has_image_for(node) && *self.has_platform.get_or_init(|| self.state.nodes().any(|(_, other)| can_run(other)))
    }

    /// Whether a global service belongs on a node, be it up or down.
    pub fn belongs_on(&self, node: &v1::Node) -> bool {
        let mut primaries = sidecars::of(self.template).filter_map(|name| self.state.spec_named(name));
        node.availability() != Availability::Drain
            && node.description.is_some()
            && primaries.all(|primary| constraint::satisfied(primary.task.as_ref(), node))
            && constraint::satisfied(self.spec.task.as_ref(), node)
            && (!self.spec.mode().is_job() || volumes::has_recorded_volumes(self.state, self.template, node))
    }
}
