//! What must hold in the simulation. The checks read the state and the hosts' containers, never the planner's memory.
//! Those about the contents of volumes are in `data` and `anonymous`.

use std::collections::{BTreeMap, BTreeSet};

use rcon_planner::{is_current, pending_reasons, view};
use rcon_proto::v1::{self, Availability, NodeState, ServiceMode, TaskCause, TaskState, UpdateState, op::Op};
use rcon_state::{Slot, State, migrate::is_outdated};
use rcon_types::{ServiceId, TaskId};

use super::{
    host::{Host, Hosts},
    situations::{Seen, Situation},
    workloads::{self, NODES, ONE_SHOT, SIDECAR},
};
use crate::harness::log::{Log, NODE_MEMORY};

pub const ONE_TASK_A_SLOT: &str = "a slot has one task that is meant to run, or two in a start-first update";
pub const RESERVATIONS: &str = "reservations never exceed a node's resources";
pub const PARALLELISM: &str = "updates never exceed their parallelism, nor jobs their concurrency";
pub const ADDRESSES: &str = "no address is given twice";
pub const PLACEMENT: &str = "an assignment is accepted, and respects host ports and replicas per node";
pub const KNOWN_WORK: &str = "an outdated node gets only replacements, with a container that it has run";
pub const NO_SPINNING: &str = "the planner makes no assignment that is skipped on an unchanged state";
pub const NEVER_EMPTY: &str = "no task starts on an empty volume while its data may exist elsewhere";
pub const RIGHT_COPY: &str = "a slot gets the files that it last had, and never a copy that was given up";
pub const NEVER_PRUNED: &str = "no prune removes files that a service would use again";
pub const ONE_WRITER: &str = "a slot never runs twice with a volume that it writes to";
pub const ONE_COPY: &str = "the writers of a volume, and all that bind a written directory, have one copy unless a command has parted them";
pub const KEEPS_CHANGES: &str = "a slot keeps the anonymous volume that it has changed, unless its node was cut off before it could report";
pub const UNCHANGED_IS_FREE: &str = "an anonymous volume that no task has changed ties nothing";
pub const RUNS_ONCE: &str = "a one-shot that has completed does not run again while its service is unchanged";
pub const BESIDE_PRIMARY: &str = "without faults, a sidecar runs beside a running task of its primary";
pub const STOP_FIRST: &str = "stop-first waits for the end of the old container, unless that is on another node which was down";
pub const SCHEDULED_RUN: &str = "only a forced update ends a task of a scheduled run, and none repeats its work";
pub const OUTLASTS_OUTAGE: &str = "a running task is not given up because the node of its data is down";
pub const OUTLASTS_DRAIN: &str = "a drain stops no task whose data is on the drained node";
pub const ADVICE: &str = "the commands in the message of a pending task work";
pub const CONVERGENCE: &str = "without faults, every service converges";

#[derive(Debug, PartialEq, Eq)]
pub struct Violation {
    pub invariant: &'static str,
    details: String,
}

pub fn require(holds: bool, invariant: &'static str, details: impl FnOnce() -> String) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(Violation { invariant, details: details() }) }
}

#[derive(Default)]
pub struct Checker {
    /// The tasks that were created to displace a running one, and do not run yet.
    displacing: BTreeSet<TaskId>,
    /// The tasks of the one-shot that have exited with 0 while they were meant to run.
    completed: BTreeSet<TaskId>,
}

fn is_live(task: &v1::Task) -> bool {
    !task.state().is_finished() && !task.is_meant_to_stop()
}

fn lacks_address(task: &v1::Task) -> bool {
    !task.status.as_ref().unwrap().error.is_empty()
}

fn spec_of<'a>(state: &'a State, task: &v1::Task) -> &'a v1::TaskSpec {
    state.template_of(task).unwrap().task.as_ref().unwrap()
}

impl Checker {
    /// Notes situations, and remembers completions before the leader sets their desired state to SHUTDOWN.
    pub fn observe(&mut self, state: &State, seen: &mut Seen) {
        let tasks = state.service_by_name(ONE_SHOT).into_iter().flat_map(|service| state.tasks_of_service(service));
        for (id, _) in tasks.filter(|(_, task)| task.state() == TaskState::Complete && !task.is_meant_to_stop()) {
            self.completed.insert(id);
            seen.insert(Situation::OneShotCompleted);
        }
        let mut sidecars = state.service_by_name(SIDECAR).into_iter().flat_map(|service| state.tasks_of_service(service));
        seen.extend(sidecars.any(|(_, task)| task.sequence > 1 && task.is_serving()).then_some(Situation::SidecarReplaced));
    }

    pub fn check_state(&self, state: &State) -> Result<(), Violation> {
        for (id, service) in state.services() {
            let spec = service.spec.as_ref().unwrap();
            let update = spec.update.unwrap();
            let is_stateless_server = |task: &v1::Task| {
                let has_ports = task.listening().is_some() || !spec.routes.is_empty();
                task.running_ms != 0 && has_ports && !spec_of(state, task).has_data()
            };
            let mut slots: BTreeMap<Slot, Vec<&v1::Task>> = BTreeMap::new();
            for (_, task) in state.tasks_of_service(id).filter(|(_, task)| is_live(task) && task.desired_state() > TaskState::Ready) {
                slots.entry(Slot::of(task)).or_default().push(task);
            }
            for (slot, tasks) in slots {
                let may_overlap = |one: &v1::Task, other: &v1::Task| !workloads::contend(spec_of(state, one), spec_of(state, other));
                let starts_first =
                    if update.automatic_order { is_stateless_server(tasks[0]) } else { update.order() == v1::UpdateOrder::StartFirst };
                let is_allowed = tasks.len() == 1 || (tasks.len() == 2 && starts_first && may_overlap(tasks[0], tasks[1]));
                require(is_allowed, ONE_TASK_A_SLOT, || format!("{}: {} in {slot:?}", spec.name, tasks.len()))?;
            }
        }
        for (id, _) in state.nodes() {
            let active = state.tasks_of_node(id).filter(|(_, task)| task.is_active());
            let reserved: u64 = active.filter_map(|(_, task)| Some(spec_of(state, task).reservations.as_ref()?.memory_bytes)).sum();
            require(reserved <= NODE_MEMORY, RESERVATIONS, || format!("{reserved} bytes on node {id}"))?;
        }
        let vips = state.services().flat_map(|(_, service)| &service.addresses).map(|address| &address.ipv4);
        let addresses: Vec<_> = state.endpoints().map(|(_, endpoint)| &endpoint.ipv4).chain(vips).collect();
        require(addresses.iter().collect::<BTreeSet<_>>().len() == addresses.len(), ADDRESSES, || format!("{addresses:?}"))
    }

    /// Checks the operations that the leader planned from `before` and that were applied at once.
    pub fn check_plan(&mut self, before: &State, log: &Log, ops: &[Op]) -> Result<(), Violation> {
        let state = &log.state;
        self.displacing.retain(|id| state.task(*id).is_some_and(|task| is_displacing(log, task)));
        for op in ops {
            check_scheduled_run(before, op)?;
            check_tied_task(before, op)?;
            match op {
                Op::CreateTask(task) => self.check_creation(before, state, TaskId::from_slice(&task.id).unwrap())?,
                Op::AssignTask(assign) => {
                    let id = TaskId::from_slice(&assign.task_id).unwrap();
                    let is_skipped = state.task(id).is_some_and(|task| task.state() == TaskState::Pending && !lacks_address(task));
                    require(!is_skipped || log.has_changes(), NO_SPINNING, || format!("{assign:?}"))?;
                    check_known_work(before, state, id)?;
                    if log.compares_plans {
                        check_assignment(state, assign)?;
                    }
                }
                _ => {}
            }
        }
        // A new task that is stranded counts for the plan that created it, and no longer.
        self.displacing.retain(|id| state.task(*id).is_some_and(|task| is_displacing(log, task)));
        Ok(())
    }

    fn check_creation(&mut self, before: &State, state: &State, id: TaskId) -> Result<(), Violation> {
        let Some(task) = state.task(id) else { return Ok(()) };
        let template = state.template_of(task).unwrap();
        let service = state.service_by_name(&template.service_name).unwrap();
        let origin = task.origin.as_ref().unwrap();
        let is_done = before.tasks_of_slot(service, Slot::of(task)).next_back().is_some_and(|(last, old)| {
            let is_unchanged = before.service(service).is_some_and(|current| current.spec_version == old.spec_version);
            self.completed.contains(&last) && old.desired_state() != TaskState::Remove && is_unchanged
        });
        require(!is_done, RUNS_ONCE, || format!("{task:?}"))?;
        let in_flight = if template.mode() == ServiceMode::ReplicatedJob && origin.cause() == TaskCause::New {
            let in_this_run = |task: &v1::Task| task.origin.as_ref().unwrap().job_iteration == origin.job_iteration;
            state.tasks_of_service(service).filter(|(_, task)| is_live(task) && in_this_run(task)).count()
        } else if before.tasks_of_slot(service, Slot::of(task)).any(|(old, _)| state.task(old).is_some_and(v1::Task::is_serving)) {
            self.displacing.insert(id);
            // A drain does not wait for an update that waits for its dependencies, and has stopped nothing.
            let may_be_held =
                origin.cause() == TaskCause::Drain && !state.service(service).unwrap().spec.as_ref().unwrap().depends_on.is_empty();
            let is_held = |other: &v1::Task| {
                let slot = || state.tasks_of_slot(service, Slot::of(other)).map(|(_, old)| old);
                let is_waiting = other.state() == TaskState::Pending && other.origin.as_ref().unwrap().cause() == TaskCause::Update;
                may_be_held
                    && is_waiting
                    && (slot().any(v1::Task::is_serving) || !slot().any(|old| old.is_active() && old.is_meant_to_stop()))
            };
            state.tasks_of_service(service).filter(|(id, other)| self.displacing.contains(id) && !is_held(other)).count()
        } else {
            0
        };
        require(in_flight as u64 <= workloads::PARALLELISM, PARALLELISM, || format!("{in_flight} slots of {}", template.service_name))
    }
}

/// A replacement stops counting when it runs, ends, is superseded or overdue, or has nowhere to go after its slot has lost its node.
fn is_displacing(log: &Log, task: &v1::Task) -> bool {
    let Some(service) = log.state.service(ServiceId::from_slice(&task.service_id).unwrap()) else { return false };
    let deadline_ms = task.created_ms + service.spec.as_ref().unwrap().update.unwrap().deadline_ms();
    let has_no_node = task.state() == TaskState::Pending && !lacks_address(task);
    let is_stranded = has_no_node && (task.origin.as_ref().unwrap().cause() == TaskCause::Drain || has_lost_node(&log.state, task));
    is_live(task) && task.running_ms == 0 && log.now_ms < deadline_ms && is_current(&log.state, service, task) && !is_stranded
}

/// Whether the task before this one would have ended without the update, and its node takes no other.
fn has_lost_node(state: &State, task: &v1::Task) -> bool {
    let mut slot = state.tasks_of_slot(ServiceId::from_slice(&task.service_id).unwrap(), Slot::of(task));
    let Some((_, old)) = slot.rfind(|(_, old)| old.assigned_ms != 0).filter(|(_, old)| !is_live(old)) else { return false };
    state.node(old.node().unwrap()).is_none_or(|node| {
        let has_constraint = spec_of(state, old).placement.as_ref().is_some_and(|placement| !placement.constraints.is_empty());
        node.state() == NodeState::Down
            || is_outdated(state, node)
            || node.availability() == Availability::Drain
            || (node.availability() == Availability::Pause && old.state() == TaskState::Failed)
            || (has_constraint && node.labels.get("zone").is_some_and(|zone| zone == "none"))
    })
}

/// A task may still have to leave its node, because of that node or of its volumes. A forced update has ended the run by now.
fn check_scheduled_run(before: &State, op: &Op) -> Result<(), Violation> {
    let is_in_run = |task: &v1::Task| {
        let Some(service) = before.service(ServiceId::from_slice(&task.service_id).unwrap()) else { return false };
        let is_current = |job: v1::JobStatus| job.finished_ms == 0 && job.iteration == task.origin.as_ref().unwrap().job_iteration;
        !service.spec.as_ref().unwrap().schedule.is_empty() && service.status.as_ref().unwrap().job.is_some_and(is_current)
    };
    let is_violated = match op {
        Op::SetDesiredState(set) if set.state() >= TaskState::Shutdown => {
            before.task(TaskId::from_slice(&set.task_id).unwrap()).is_some_and(|task| {
                let is_healthy = |node: &v1::Node| {
                    node.state() == NodeState::Ready
                        && node.availability() != Availability::Drain
                        && node.labels.get("zone").is_none_or(|zone| zone != "none")
                };
                let can_stay = task.node().and_then(|id| before.node(id)).is_some_and(is_healthy)
                    && spec_of(before, task).named_volumes().next().is_none();
                task.is_active() && task.desired_state() == TaskState::Complete && is_in_run(task) && can_stay
            })
        }
        Op::CreateTask(task) if task.origin.as_ref().unwrap().cause() == TaskCause::New && is_in_run(task) => {
            let mut slot = before.tasks_of_slot(ServiceId::from_slice(&task.service_id).unwrap(), Slot::of(task));
            slot.any(|(_, old)| old.running_ms != 0 && old.desired_state() != TaskState::Remove && is_in_run(old))
        }
        _ => false,
    };
    require(!is_violated, SCHEDULED_RUN, || format!("{op:?}"))
}

/// Judges a task that nothing else would stop: it is current and alone in its slot, and has the right copies of its named volumes. After a
/// restore only the planner knows which those are.
fn check_tied_task(before: &State, op: &Op) -> Result<(), Violation> {
    let Op::SetDesiredState(set) = op else { return Ok(()) };
    let stopped = before.task(TaskId::from_slice(&set.task_id).unwrap()).filter(|_| set.state() == TaskState::Shutdown);
    let Some(task) = stopped.filter(|task| is_live(task) && task.state() == TaskState::Running) else { return Ok(()) };
    let (id, node) = (ServiceId::from_slice(&task.service_id).unwrap(), task.node().unwrap());
    let (template, host) = (before.template_of(task).unwrap(), before.node(node).unwrap());
    let is_right = |volume: &v1::TaskVolume| {
        before.volume_claim(&template.service_name, task.slot, &volume.name).is_some_and(|claim| claim.node() == Some(node))
            && before.volume_copy(&volume.name, node).is_some_and(v1::VolumeCopy::is_mountable)
    };
    let is_tied = !task.volumes.is_empty() && task.volumes.len() == spec_of(before, task).named_volumes().count();
    let has_to_stay = is_tied
        && task.volumes.iter().all(is_right)
        && before.epoch() == 1
        && template.mode() == ServiceMode::Replicated
        && before.service(id).is_some_and(|service| is_current(before, service, task))
        && before.tasks_of_slot(id, Slot::of(task)).filter(|(_, other)| is_live(other)).count() == 1
        && host.labels.get("zone").is_none_or(|zone| zone != "none");
    require(!has_to_stay || host.state() != NodeState::Down, OUTLASTS_OUTAGE, || format!("{task:?}"))?;
    require(!has_to_stay || host.availability() != Availability::Drain, OUTLASTS_DRAIN, || format!("{task:?}"))
}

fn check_known_work(before: &State, state: &State, id: TaskId) -> Result<(), Violation> {
    let Some(task) = state.task(id).filter(|task| task.is_active()) else { return Ok(()) };
    let node = task.node().unwrap();
    let is_same = |old: &v1::Task| old.service_id == task.service_id && spec_of(before, old).container == spec_of(state, task).container;
    let is_known = task.sequence > 1 && before.tasks_of_node(node).any(|(_, old)| is_same(old));
    require(is_known || !is_outdated(state, state.node(node).unwrap()), KNOWN_WORK, || format!("{task:?}"))
}

fn check_assignment(state: &State, assign: &v1::AssignTask) -> Result<(), Violation> {
    let task = state.task(TaskId::from_slice(&assign.task_id).unwrap()).unwrap();
    if lacks_address(task) {
        return Ok(());
    }
    require(task.is_active(), PLACEMENT, || format!("skipped: {task:?}"))?;
    let name = &state.template_of(task).unwrap().service_name;
    let mut rivals = state.tasks_of_node(task.node().unwrap()).map(|(_, other)| other).filter(|other| other.service_id == task.service_id);
    let has_rival = match name.as_str() {
        "api" => rivals.any(|other| other.slot != task.slot && is_live(other)),
        "proxy" => rivals.any(|other| other.slot != task.slot && other.is_active()),
        _ => false,
    };
    require(!has_rival, PLACEMENT, || format!("{name}: {task:?}"))
}

fn check_sidecars(host: &Host) -> Result<(), Violation> {
    let running = || host.workers.values().filter(|worker| worker.is_running());
    for sidecar in running().filter(|worker| worker.template.task.iter().any(|task| !task.primaries().is_empty())) {
        let has_primary = running().any(|other| sidecar.task.primary_task_ids.contains(&other.task.id));
        require(has_primary, BESIDE_PRIMARY, || format!("{:?}", sidecar.task))?;
    }
    Ok(())
}

/// Every service has the containers that it asks for and no others, and its update has ended.
pub fn converged(state: &State, hosts: &Hosts) -> Result<(), Violation> {
    for (id, service) in state.services() {
        let spec = service.spec.as_ref().unwrap();
        let wanted = if spec.mode().is_job() || spec.name == ONE_SHOT { 0 } else { spec.replicas.unwrap_or(NODES.into()) };
        let containers = hosts.values().flat_map(|host| host.workers.values());
        let images: Vec<&str> =
            containers.filter(|one| one.is_running() && one.task.service_id == service.id).map(|one| one.image()).collect();
        let image = spec.task.as_ref().unwrap().container.as_ref().unwrap().image.as_str();
        let update = service.status.as_ref().unwrap().update.as_ref().map(v1::UpdateStatus::state);
        let has_ended = matches!(update, None | Some(UpdateState::Completed | UpdateState::RollbackCompleted));
        require(images == vec![image; wanted as usize] && has_ended && view(state, service).converged, CONVERGENCE, || {
            let tasks = state.tasks_of_service(id).map(|(_, task)| (task.slot, task.sequence, task.desired_state(), task.state()));
            let reasons = pending_reasons(state, &state.tasks_of_service(id).map(|(id, _)| id).collect::<Vec<_>>()).into_values();
            let (tasks, reasons): (Vec<_>, Vec<_>) = (tasks.collect(), reasons.collect());
            format!("{}: {wanted} of {image}, {images:?}, {reasons:?}, {:?}, {tasks:?}", spec.name, service.status)
        })?;
    }
    hosts.values().try_for_each(check_sidecars)
}
