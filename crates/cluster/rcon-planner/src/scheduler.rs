//! Assigns pending tasks to nodes.
//!
//! Pending tasks are grouped by template. Nodes are filtered and ranked once for a group, and the ranking is kept, so placing it costs
//! O((changed nodes + tasks) × log nodes). What remains of a group sleeps until a node changes or capacity is freed.

mod binding;
mod explain;
mod filter;
mod order;
mod placer;
mod queue;
mod ranking;
mod rankings;
mod remedies;
mod room;
mod tables;
mod ties;
mod usage;

use std::{cell::OnceCell, collections::BTreeSet};

use binding::Binding;
pub(crate) use explain::{explain_assigned, explain_unplaced};
pub(crate) use filter::{check_node, takes_tasks, takes_tasks_of};
pub(crate) use placer::Placer;
use queue::Class;
pub(crate) use queue::lacks_address;
use rcon_proto::v1::{self, TaskCause, TaskState};
use rcon_state::Slot;
use rcon_types::{NodeId, ServiceId, TaskId, TemplateId};
pub(crate) use room::Room;
pub(crate) use tables::Tables;
use ties::Ties;

use crate::{
    batch::Batch,
    outdated, sidecars,
    spec::Rollout,
    volumes::{self, Needs, NewClaims, Resolver, Sharing},
};

/// Places what can be placed. `tasks_on` says how many tasks of a service a node has, or will have when its replacements are done.
/// The tasks of a template that `must_wait` stay pending. Returns when those that wait for the rest of a deploy are due.
pub(crate) fn schedule(
    batch: &mut Batch<'_>,
    now_ms: u64,
    tasks_on: impl Fn(ServiceId, NodeId) -> u64,
    must_wait: impl Fn(&v1::Template) -> bool,
) -> Option<u64> {
    let state = batch.state;
    let retry_addresses = batch.tables.queue.start_address_retry(now_ms);
    let mut new_claims = NewClaims::default();
    let (sharing, ties, mut held_until_ms) = (OnceCell::new(), OnceCell::new(), BTreeSet::new());
    for id in batch.tables.queue.take_awake() {
        let Some(template) = state.template(id) else { continue };
        let Ok(service) = ServiceId::from_slice(&template.service_id) else { continue };
        if must_wait(template) {
            batch.tables.queue.wake(id);
            continue;
        }
        let ties = ties.get_or_init(|| Ties::new(state));
        let group = Group { id, template, now_ms, retry_addresses, state, sharing: &sharing, ties, outdated: OnceCell::new() };
        let first = batch.ops.len();
        held_until_ms.extend(group.place(batch, &|node| tasks_on(service, node), &mut new_claims));
        order::group_by_node(state, template, &mut batch.ops[first..]);
    }
    held_until_ms.pop_first()
}

struct Group<'a, 'plan> {
    state: &'a rcon_state::State,
    sharing: &'plan OnceCell<Sharing<'a>>,
    ties: &'plan Ties<'a>,
    id: TemplateId,
    template: &'a v1::Template,
    now_ms: u64,
    /// Whether some of the tasks that found no free address are tried again.
    retry_addresses: bool,
    outdated: OnceCell<Vec<NodeId>>,
}

impl Group<'_, '_> {
    /// Returns until when tasks wait for the rest of a deploy, if any do.
    fn place(&self, batch: &mut Batch<'_>, tasks_on: &dyn Fn(NodeId) -> u64, new_claims: &mut NewClaims) -> Option<u64> {
        let (deploy_end, mut held_until_ms) = (OnceCell::new(), None);
        let deploy_ends_ms =
            || *deploy_end.get_or_init(|| volumes::deploy_ends_ms(self.state, self.template).filter(|end| *end > self.now_ms));
        let (is_sidecar, is_primary) = (sidecars::is_sidecar(self.template), self.ties.is_primary(self.template));
        let may_be_bound = self.template.mode().is_global() || volumes::has_volumes(self.state, self.template);
        let mut resolver = Resolver::new(batch.state, self.template);
        let mut placer: Option<Placer<'_>> = None;
        let mut cursor = batch.tables.queue.cursor(self.id, self.retry_addresses);
        while let Some((class, id)) = batch.tables.queue.next(&mut cursor) {
            let Some(task) = batch.tables.pending(id).cloned() else { continue };
            let binding = match binding::of(&mut resolver, &task) {
                Binding::Free | Binding::Node(_) if is_sidecar => Binding::Volumes(Needs::default()),
                Binding::Free if is_primary => Binding::Volumes(Needs::default()),
                binding => binding,
            };
            let node = match binding {
                Binding::Blocked(_) => None,
                Binding::Node(node) => self.place_in_slot(batch, &task, Some(node), &Needs::default()),
                Binding::Volumes(needs) if new_claims.outdate(&self.template.service_name, &needs) => {
                    batch.tables.queue.wake(self.id);
                    break;
                }
                Binding::Volumes(needs) if is_sidecar => {
                    self.place_sidecar(batch, &task, &needs).inspect(|_| new_claims.add(&self.template.service_name, &needs))
                }
                Binding::Volumes(needs) if needs.decides_for_others() && deploy_ends_ms().is_some() => {
                    batch.tables.queue.wake(self.id);
                    held_until_ms = deploy_ends_ms();
                    None
                }
                Binding::Volumes(needs) => {
                    let node = if let Some(node) = needs.only_node() {
                        self.place_in_slot(batch, &task, Some(node), &needs)
                    } else {
                        let Some(suiting) = self.nodes_for_sharers(batch.tables, task.slot, &needs, new_claims) else {
                            batch.tables.queue.wake(self.id);
                            break;
                        };
                        let placer = placer.get_or_insert_with(|| Placer::resume(batch, self.template, tasks_on, self.now_ms));
                        let suits = |node: NodeId| needs.allows(node) && (suiting.is_empty() || suiting.contains(&node));
                        let preferred =
                            needs.has_preference().then(|| placer.best_where(batch.tables, &|node| suits(node) && needs.prefers(node)));
                        let best = preferred.flatten().or_else(|| placer.best_where(batch.tables, &suits));
                        let best = best.or_else(|| self.best_outdated(batch.tables, &task, &needs));
                        best.or_else(|| self.place_in_slot(batch, &task, None, &needs))
                    };
                    node.inspect(|_| new_claims.add(&self.template.service_name, &needs))
                }
                Binding::Free => {
                    let placer = placer.get_or_insert_with(|| Placer::resume(batch, self.template, tasks_on, self.now_ms));
                    let avoided = crate::floating::avoided_node(self.state, &self.template.service_name);
                    let best = avoided.and_then(|avoided| placer.best_where(batch.tables, &|node| node != avoided));
                    let best = best.or_else(|| placer.best(batch.tables));
                    // Only new tasks follow, and they have the same needs.
                    if best.is_none() && class == Class::New && !may_be_bound && self.outdated_nodes().is_empty() {
                        cursor.skip_rest();
                    }
                    let in_place = best.and_then(|best| self.instead_of_failing(batch, &task, best));
                    let best = in_place.or(best).or_else(|| self.best_outdated(batch.tables, &task, &Needs::default()));
                    best.or_else(|| self.place_in_slot(batch, &task, None, &Needs::default()))
                }
            };
            if let Some(node) = node {
                batch.assign(id, node);
                self.ties.note_assignment(&task);
                // A pinned task must count in the ranking, even if no task has needed one yet.
                if may_be_bound && !self.template.mode().is_global() && placer.is_none() {
                    placer = Some(Placer::resume(batch, self.template, tasks_on, self.now_ms));
                }
                if let Some(placer) = &mut placer {
                    placer.placed(batch.tables, node);
                    batch.tables.rankings.node_changed(node);
                }
            }
        }
        if let Some(placer) = placer {
            placer.keep(self.id, batch.tables);
        }
        held_until_ms
    }

    /// The node of a sidecar's primaries. If it cannot run there, but on another node together with them, one of them is stopped.
    fn place_sidecar(&self, batch: &mut Batch<'_>, task: &v1::Task, needs: &Needs) -> Option<NodeId> {
        let primaries = batch.primaries.tasks(self.template, Slot::of(task)).ok()?;
        if primaries.iter().any(|(id, primary)| primary.is_active() && !batch.tables.is_meant_to_run(*id)) {
            return None;
        }
        let beside = batch.primaries.node(self.template, Slot::of(task));
        let node = beside.and_then(|node| self.place_in_slot(batch, task, Some(node), needs));
        if node.is_none()
            && task.slot > 0
            && let Some(primary) = self.ties.task_to_move(batch.tables, (self.template, task.slot))
        {
            batch.set_desired_state(primary, TaskState::Shutdown);
        }
        node
    }

    /// The outdated nodes that may take a replacement. The ranking has none of them open.
    fn outdated_nodes(&self) -> &[NodeId] {
        self.outdated.get_or_init(|| {
            let nodes = self.state.nodes().filter(|(_, node)| outdated::is_outdated(self.state, node)).map(|(id, _)| id);
            nodes.filter(|id| filter::check_node_for_replacement(self.state, self.template, *id).is_ok()).collect()
        })
    }

    /// For a task that no other node can take: the outdated node with room that has the fewest replicas.
    fn best_outdated(&self, tables: &Tables, task: &v1::Task, needs: &Needs) -> Option<NodeId> {
        let with_room = |&id: &NodeId| {
            let load = tables.load_without(id, self.template, &[]);
            let fits = needs.allows(id) && filter::check_load(self.state, self.template, self.state.node(id)?, &load).is_ok();
            fits.then_some((load.replicas, id))
        };
        let nodes = outdated::is_replacement(task).then(|| self.outdated_nodes())?;
        nodes.iter().filter_map(with_room).min().map(|(_, id)| id)
    }

    /// The nodes on which its sidecars and the slots that share volumes with it can run too; empty if they do not matter. `None` if this
    /// plan has placed one of them, which only the next plan's state shows.
    fn nodes_for_sharers(&self, tables: &Tables, slot: u64, needs: &Needs, new_claims: &NewClaims) -> Option<BTreeSet<NodeId>> {
        let first = (self.template, slot);
        if (needs.decides_for_others() || self.ties.is_primary(self.template))
            && let Some(group) = self.ties.group(first)
        {
            return self.ties.nodes(tables, &group, needs);
        }
        let group = needs.decides_for_others().then(|| self.sharing.get_or_init(|| Sharing::new(self.state)).group(first));
        match group.filter(|(others, _)| !others.is_empty()) {
            None => Some(BTreeSet::new()),
            Some((_, names)) if names.iter().any(|name| new_claims.contains(name)) => None,
            Some((others, _)) => Some(room::suiting(self.state, tables, first, needs, &others)),
        }
    }

    /// The node of the task that an update replaces, if tasks keep failing on the `best` other one, and this one fits beside its predecessor.
    fn instead_of_failing(&self, batch: &Batch<'_>, task: &v1::Task, best: NodeId) -> Option<NodeId> {
        let is_failing = |node| batch.tables.failing_until_ms(self.id, node).is_some_and(|time_ms| time_ms > self.now_ms);
        if task.origin.as_ref()?.cause() != TaskCause::Update || !is_failing(best) {
            return None;
        }
        let (old, predecessor) = binding::predecessors(batch.state, task).last()?;
        let id = predecessor.node().filter(|id| !is_failing(*id))?;
        let load = batch.tables.load_beside(id, self.template, task, &[old]);
        filter::failures(batch.state, self.template, batch.state.node(id)?, &load).is_empty().then_some(id)
    }

    /// Tries the `required` node, or else that of the task which this one replaces. The slot's own tasks must not keep it out.
    ///
    /// They do not count towards the replicas per node, and a task that is held at READY does not need their ports yet. If their
    /// reservations are all that is in the way, they are stopped first.
    fn place_in_slot(&self, batch: &mut Batch<'_>, task: &v1::Task, required: Option<NodeId>, needs: &Needs) -> Option<NodeId> {
        let state = batch.state;
        let predecessors: Vec<(TaskId, &v1::Task)> = binding::predecessors(state, task).collect();
        let id = required.or_else(|| predecessors.last()?.1.node())?;
        let here: Vec<TaskId> = predecessors.iter().filter(|(_, old)| old.node() == Some(id)).map(|(old, _)| *old).collect();
        let checked = if outdated::is_replacement(task) {
            filter::check_node_for_slot(state, self.template, task.slot, id)
        } else {
            state.node(id).map_or(Err(filter::Filter::Available), |node| filter::check_node(state, self.template, node))
        };
        let is_suitable = needs.allows(id) && checked.is_ok();
        let alone = batch.tables.load_without(id, self.template, &here);
        let fits = |load: &usage::Load| {
            is_suitable && state.node(id).is_some_and(|node| filter::check_load(state, self.template, node, load).is_ok())
        };
        if fits(&batch.tables.load_beside(id, self.template, task, &here)) {
            return Some(id);
        }
        if fits(&alone) || self.drain_stops_first(batch, task, needs) {
            for (old, _) in predecessors {
                if batch.tables.is_meant_to_run(old) {
                    batch.set_desired_state(old, TaskState::Shutdown);
                }
            }
        }
        None
    }

    /// A drained task whose replacement has nowhere to go stops all the same, unless its service asks for start-first, or a
    /// volume binds it to the node.
    fn drain_stops_first(&self, batch: &Batch<'_>, task: &v1::Task, needs: &Needs) -> bool {
        let service = ServiceId::from_slice(&task.service_id).ok().and_then(|id| batch.state.service(id));
        task.origin.as_ref().is_some_and(|origin| origin.cause() == TaskCause::Drain)
            && !needs.is_bound()
            && service.is_some_and(|service| !Rollout::of(service).keeps_drained_tasks)
    }
}
