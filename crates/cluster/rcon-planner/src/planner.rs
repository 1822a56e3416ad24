//! Turns changed keys and expired timers into the slots that need a decision, then runs the orchestrator and the scheduler.

use std::collections::{BTreeMap, BTreeSet};

use rcon_proto::v1::{self, TaskState, op::Op};
use rcon_state::{ObjectKey, Slot, State, migrate};
use rcon_types::{NodeId, ServiceId, TaskId};

use crate::{
    batch::{Batch, CompactOp},
    dependencies,
    orchestrator::{Clock, Context, Orchestrator},
    scheduler::{self, Tables},
    sidecars::{self, Primaries},
    timers::Timers,
    volumes,
};

/// How long a node is down before its tasks are given up, which frees their addresses.
const ORPHAN_AFTER_MS: u64 = 24 * 3_600_000;

/// What to propose, and when to plan again if nothing changes.
#[derive(Debug, Clone, PartialEq)]
pub struct Plan<O = Op> {
    /// To be proposed in order. Any prefix is safe by itself.
    pub ops: Vec<O>,
    /// Always later than the time of the plan.
    pub wake_at_ms: Option<u64>,
}

impl Default for Plan {
    fn default() -> Self {
        Self { ops: Vec::new(), wake_at_ms: None }
    }
}

/// The leader's memory: the scheduler's tables and wake-up times. It is only a cache of the state.
pub struct Planner {
    leader_since_ms: u64,
    /// Built by the first plan.
    cache: Option<Cache>,
}

impl Planner {
    /// A planner for a manager that has just become the leader.
    #[must_use]
    pub const fn new(now_ms: u64) -> Self {
        Self { leader_since_ms: now_ms, cache: None }
    }

    /// Decides what has to happen now.
    ///
    /// `changed` holds the keys that were written since the last call. `None` recomputes everything; pass it also after a failed
    /// proposal. The operations must be applied, or skipped by the state machine, before the next call.
    pub fn plan(&mut self, state: &State, changed: Option<&BTreeSet<ObjectKey>>, now_ms: u64, new_id: &mut dyn FnMut() -> TaskId) -> Plan {
        let Plan { ops, wake_at_ms } = self.plan_compact(state, changed, now_ms, new_id);
        Plan { ops: ops.into_iter().map(Op::from).collect(), wake_at_ms }
    }

    /// [`Planner::plan`] in a tenth of the memory.
    pub fn plan_compact(
        &mut self,
        state: &State,
        changed: Option<&BTreeSet<ObjectKey>>,
        now_ms: u64,
        new_id: &mut dyn FnMut() -> TaskId,
    ) -> Plan<CompactOp> {
        let migration = volumes::migration(state);
        if !migration.is_empty() {
            self.cache = None;
            let ops = migration.into_iter().map(|edit| CompactOp::Other(Box::new(Op::EditVolumes(edit))));
            return Plan { ops: ops.collect(), wake_at_ms: None };
        }
        let clock = Clock { now_ms, leader_since_ms: self.leader_since_ms };
        let cache = match (self.cache.take(), changed) {
            // The migration makes nodes outdated without changing them.
            (Some(mut cache), Some(changed)) if cache.is_migrated == migrate::is_current(state) => {
                cache.refresh(state, changed, clock);
                cache
            }
            _ => Cache::build(state, clock),
        };
        self.cache.insert(cache).plan(state, clock, new_id)
    }
}

#[derive(Default)]
struct Cache {
    /// Whether it was built for a state of the current format.
    is_migrated: bool,
    tables: Tables,
    services: BTreeMap<ServiceId, Orchestrator>,
    /// The version of each service that its orchestrator was built for.
    versions: BTreeMap<ServiceId, u64>,
    /// The services to visit in the next plan.
    dirty: BTreeSet<ServiceId>,
    /// The sidecars of each primary.
    sidecars: BTreeMap<ServiceId, BTreeSet<ServiceId>>,
    /// The slots of each primary when one of them last changed. Their positions decide the pairs.
    primary_slots: BTreeMap<ServiceId, Vec<Slot>>,
    /// What has changed since the last plan. Slots are noted only while there are sidecars.
    changed_services: BTreeSet<ServiceId>,
    changed_slots: BTreeMap<ServiceId, BTreeSet<Slot>>,
    service_timers: Timers<ServiceId>,
    orphan_timers: Timers<NodeId>,
    /// The nodes whose timer has expired, and that still have sole writers. Time alone does not confirm the end of those.
    overdue_nodes: BTreeSet<NodeId>,
}

impl Cache {
    fn build(state: &State, clock: Clock) -> Self {
        let mut cache = Self { is_migrated: migrate::is_current(state), ..Self::default() };
        state.tasks().for_each(|(id, _)| cache.task_changed(state, id));
        state.nodes().for_each(|(id, _)| cache.set_orphan_timer(state, id, clock));
        state.services().for_each(|(id, _)| cache.service_changed(state, id));
        cache
    }

    fn refresh(&mut self, state: &State, changed: &BTreeSet<ObjectKey>, clock: Clock) {
        // An operation that was skipped has changed no key.
        for id in self.tables.take_assumed() {
            if !changed.contains(&ObjectKey::Task(id)) {
                self.task_changed(state, id);
            }
        }
        for key in changed {
            match *key {
                ObjectKey::Task(id) => self.task_changed(state, id),
                ObjectKey::Node(id) => self.node_changed(state, id, clock),
                ObjectKey::Service(id) => self.service_changed(state, id),
                ObjectKey::Endpoint(id) if state.endpoint(id).is_none() => self.tables.queue.addresses_freed(),
                // The cluster has the epoch that inventories belong to.
                ObjectKey::Volumes | ObjectKey::Cluster => self.volumes_changed(state),
                _ => {}
            }
        }
        if let Some(job) = crate::floating::job_id(state)
            && changed.iter().any(|key| matches!(key, ObjectKey::Cluster | ObjectKey::Node(_)))
        {
            self.decide_again(job, Slot::Number(1));
        }
        // A reader without a claim gets no new version when the directory gets a writer, or another copy.
        if changed.iter().any(|key| matches!(key, ObjectKey::Volumes | ObjectKey::Service(_))) {
            for id in volumes::directory_readers(state) {
                state.tasks_of_service(id).filter(|(_, task)| task.is_active()).for_each(|(_, task)| self.slot_changed(id, Slot::of(task)));
            }
        }
    }

    fn task_changed(&mut self, state: &State, id: TaskId) {
        if let Some((service, slot)) = self.tables.refresh(state, id) {
            self.slot_changed(service, slot);
        }
    }

    fn slot_changed(&mut self, service: ServiceId, slot: Slot) {
        if !self.sidecars.is_empty() {
            self.changed_slots.entry(service).or_default().insert(slot);
        }
        self.decide_again(service, slot);
    }

    fn decide_again(&mut self, service: ServiceId, slot: Slot) {
        if let Some(orchestrator) = self.services.get_mut(&service) {
            orchestrator.slot_changed(slot);
            self.dirty.insert(service);
        }
    }

    fn service_changed(&mut self, state: &State, id: ServiceId) {
        // The key of a published service also changes with its backends, while the service itself stays the same.
        let version = state.service(id).map(|service| service.version);
        if version == self.versions.get(&id).copied() {
            return;
        }
        self.services.remove(&id);
        self.changed_services.insert(id);
        self.tables.rankings.forget(id);
        self.versions.remove(&id);
        self.service_timers.set(id, None);
        if let Some(version) = version {
            self.versions.insert(id, version);
            self.services.insert(id, Orchestrator::default());
            self.dirty.insert(id);
        }
        // A claim may have moved, or a VIP been freed.
        self.tables.queue.wake_all();
        self.tables.queue.addresses_freed();
    }

    fn node_changed(&mut self, state: &State, id: NodeId, clock: Clock) {
        for (_, task) in state.tasks_of_node(id) {
            if let Ok(service) = ServiceId::from_slice(&task.service_id) {
                self.slot_changed(service, Slot::of(task));
            }
        }
        for (service, _) in state.services().filter(|(_, service)| service.spec.as_ref().is_some_and(|spec| spec.mode().is_global())) {
            self.slot_changed(service, Slot::Node(id));
        }
        self.dirty.extend(self.services.iter_mut().filter_map(|(service, slots)| slots.any_node_changed().then_some(*service)));
        self.set_orphan_timer(state, id, clock);
        self.tables.rankings.node_changed(id);
        self.tables.queue.wake_all();
    }

    /// The services whose claims an operator has changed have a new version. So only global jobs are decided again here, and the tasks
    /// that their volumes keep on nodes that are down or drained.
    fn volumes_changed(&mut self, state: &State) {
        let closed = state.nodes().filter(|(_, node)| !scheduler::takes_tasks(node));
        for (_, task) in closed.flat_map(|(id, _)| state.tasks_of_node(id)).filter(|(_, task)| task.is_active()) {
            if let Ok(service) = ServiceId::from_slice(&task.service_id) {
                self.decide_again(service, Slot::of(task));
            }
        }
        let follows_volumes = |spec: &v1::ServiceSpec| {
            spec.mode() == v1::ServiceMode::GlobalJob
                && spec.task.iter().flat_map(v1::TaskSpec::named_volumes).any(|(_, volume)| !volume.is_shared())
        };
        for (id, _) in state.services().filter(|(_, service)| service.spec.as_ref().is_some_and(follows_volumes)) {
            self.versions.remove(&id);
            self.service_changed(state, id);
        }
        self.tables.queue.wake_all();
    }

    /// A primary is updated differently while it has sidecars, and those follow its constraints and its number of replicas.
    fn follow_paired_services(&mut self, state: &State) {
        let changed = std::mem::take(&mut self.changed_services);
        if changed.is_empty() {
            return;
        }
        let earlier = std::mem::replace(&mut self.sidecars, sidecars::by_primary(state));
        let groups = earlier.iter().chain(&self.sidecars);
        let groups = groups.filter(|&(primary, sidecars)| changed.contains(primary) || !sidecars.is_disjoint(&changed));
        let affected: BTreeSet<ServiceId> = groups.flat_map(|(primary, sidecars)| sidecars.iter().chain([primary])).copied().collect();
        for id in affected {
            self.primary_slots.remove(&id);
            self.reset(id);
        }
    }

    /// The slot of a sidecar depends on the tasks in the paired slot of its primary, and the other way round.
    fn follow_paired_slots(&mut self, state: &State) {
        let (changed, primaries) = (std::mem::take(&mut self.changed_slots), Primaries::new(state));
        let has_changed = |id: ServiceId, slot: Slot| changed.get(&id).is_some_and(|slots| slots.contains(&slot));
        let (mut shifted, mut affected) = (Vec::<ServiceId>::new(), Vec::new());
        for (&primary, sidecars) in &self.sidecars {
            let Some(spec) = state.service(primary).and_then(|service| service.spec.as_ref()) else { continue };
            if changed.contains_key(&primary) {
                let slots = primaries.with_slots(primary, <[Slot]>::to_vec);
                if self.primary_slots.get(&primary) != Some(&slots) {
                    self.primary_slots.insert(primary, slots);
                    shifted.extend(sidecars.iter().chain([&primary]));
                }
            }
            for &sidecar in sidecars.iter().filter(|id| changed.contains_key(&primary) || changed.contains_key(*id)) {
                for slot in state.slots_of_service(sidecar) {
                    let Some((_, paired)) = primaries.slot(&spec.name, slot) else { continue };
                    affected.extend(has_changed(primary, paired).then_some((sidecar, slot)));
                    affected.extend(has_changed(sidecar, slot).then_some((primary, paired)));
                }
            }
        }
        if !affected.is_empty() {
            self.tables.queue.wake_all();
        }
        shifted.into_iter().for_each(|id| self.reset(id));
        // A primary's slot without tasks has nothing to run again, and may be on a node that no longer exists.
        affected.retain(|(id, slot)| state.tasks_of_slot(*id, *slot).next().is_some());
        affected.into_iter().for_each(|(id, slot)| self.decide_again(id, slot));
    }

    /// Has all slots of a service decided again.
    fn reset(&mut self, id: ServiceId) {
        if let Some(orchestrator) = self.services.get_mut(&id) {
            *orchestrator = Orchestrator::default();
            self.tables.rankings.forget(id);
            self.dirty.insert(id);
            self.tables.queue.wake_all();
        }
    }

    fn set_orphan_timer(&mut self, state: &State, id: NodeId, clock: Clock) {
        self.overdue_nodes.remove(&id);
        let down = state.node(id).filter(|node| node.state() == v1::NodeState::Down);
        self.orphan_timers.set(id, down.map(|node| clock.after_grace(node.state_changed_ms.saturating_add(ORPHAN_AFTER_MS))));
    }

    fn plan(&mut self, state: &State, clock: Clock, new_id: &mut dyn FnMut() -> TaskId) -> Plan<CompactOp> {
        self.follow_paired_services(state);
        self.follow_paired_slots(state);
        let mut batch = Batch { state, primaries: Primaries::new(state), tables: &mut self.tables, new_id, ops: Vec::new() };
        while let Some(node) = self.orphan_timers.pop_due(clock.now_ms) {
            self.overdue_nodes.insert(node);
        }
        self.overdue_nodes.retain(|node| {
            let active = state.tasks_of_node(*node).map(|(_, task)| task).filter(|task| task.is_active());
            let (writers, others): (Vec<&v1::Task>, Vec<&v1::Task>) = active.partition(|task| volumes::is_sole_writer(state, task));
            others.into_iter().for_each(|task| batch.push(orphan(task)));
            !writers.is_empty()
        });
        while let Some(service) = self.service_timers.pop_due(clock.now_ms) {
            self.dirty.insert(service);
        }
        for id in std::mem::take(&mut self.dirty) {
            let context = state
                .service(id)
                .and_then(|service| Context::new(state, service, clock, dependencies::service_waiting_reason(state, service)));
            let Some((context, orchestrator)) = context.zip(self.services.get_mut(&id)) else { continue };
            self.service_timers.set(id, orchestrator.plan(&context, &mut batch));
            // Whether a move is possible depends on the tasks of all services, and so does whether an update is held.
            if context.is_rebalancing() || crate::first_start::awaited(state, context.template).is_some() {
                self.dirty.insert(id);
            }
        }
        let services = &self.services;
        let must_wait = |template: &v1::Template| dependencies::waiting_reason(state, template).is_some();
        let held_until_ms = scheduler::schedule(
            &mut batch,
            clock.now_ms,
            |id, node| services.get(&id).map_or(0, |service| service.tasks_on(node)),
            must_wait,
        );
        let wake_times = [self.service_timers.next_ms(), self.orphan_timers.next_ms(), batch.tables.queue.wake_at_ms(), held_until_ms];
        Plan { ops: batch.ops, wake_at_ms: wake_times.into_iter().flatten().min() }
    }
}

fn orphan(task: &v1::Task) -> Op {
    let error = "its node has been down for 24 hours".to_owned();
    let status = v1::TaskStatus { state: TaskState::Orphaned.into(), error, ..v1::TaskStatus::default() };
    Op::ReportTask(v1::TaskReport { task_id: task.id.clone(), node_id: task.node_id.clone(), status: Some(status) })
}
