//! Says why pending tasks have no node. Reasons are not stored; any manager computes them from the state.

use std::{cell::OnceCell, cmp::Reverse, collections::BTreeMap};

use rcon_proto::v1::{self, Availability, PendingDetail, PendingReason, TaskState};
use rcon_state::{Slot, State};
use rcon_types::{NodeId, TaskId, failure::Reason};

use super::{
    Tables,
    binding::{self, Binding},
    filter::{self, Filter},
    queue::lacks_address,
    remedies::Remedies,
    usage::Load,
};
use crate::{
    outdated,
    pending_detail::{no_node, waiting},
    sidecars::{self, Primaries},
    volumes::{self, Advice, Needs, Obstacle, Resolver},
};

/// Why no node is found for each of these pending tasks, and what to do about it. Those that are about to be placed are left out.
pub(crate) fn explain_unplaced(state: &State, tasks: &[TaskId]) -> BTreeMap<TaskId, (PendingReason, PendingDetail)> {
    let pending = tasks.iter().filter_map(|id| Some((*id, state.task(*id).filter(|task| task.state() == TaskState::Pending)?)));
    let mut tables = None;
    let mut by_template: BTreeMap<_, OnceCell<_>> = BTreeMap::new();
    let mut address_remedies = BTreeMap::new();
    let mut resolvers = BTreeMap::new();
    let mut fitting: BTreeMap<_, OnceCell<_>> = BTreeMap::new();
    let (mut reasons, primaries) = (BTreeMap::new(), Primaries::new(state));
    for (id, task) in pending {
        let Some(template) = state.template_of(task) else { continue };
        let explainer = Explainer {
            state,
            tables: tables.get_or_insert_with(|| active_tasks(state)),
            template,
            fitting: fitting.entry(&task.template_id).or_default(),
            general_reason: by_template.entry(&task.template_id).or_default(),
        };
        let resolver = resolvers.entry(&task.template_id).or_insert_with(|| Resolver::new(state, template));
        let binding = binding::of(resolver, task);
        if let Some(reason) = explainer.beside(&primaries, task, &binding) {
            reasons.insert(id, reason);
            continue;
        }
        let kind = match &binding {
            _ if lacks_address(task) => PendingReason::NoAddress,
            Binding::Free | Binding::Node(_) => PendingReason::NoNode,
            Binding::Volumes(needs) if needs.is_unrestricted() => PendingReason::NoNode,
            Binding::Volumes(_) | Binding::Blocked(_) => PendingReason::Volume,
        };
        let reason = match binding {
            _ if lacks_address(task) && state.has_fixed_address(task) => {
                task.status.as_ref().map(|status| PendingDetail { remedy: status.hint.clone(), ..waiting(status.error.clone()) })
            }
            _ if lacks_address(task) => {
                let remedy = address_remedies.entry(&task.template_id).or_insert_with(|| explainer.remedies().for_address());
                task.status.as_ref().map(|status| waiting(format!("{}; {remedy}", status.error)))
            }
            Binding::Free => explainer.on_any_node(),
            Binding::Node(node) => explainer.on_node(task, node).map(|filter| {
                let remedies = explainer.remedies().for_nodes([(node, explainer.load_for(task, node))].into_iter());
                filtered_out(&[(filter, 1)], remedies)
            }),
            Binding::Volumes(needs) if needs.is_unrestricted() => explainer.on_any_node(),
            Binding::Volumes(needs) => explainer.with_volumes(task, &needs),
            Binding::Blocked(obstacle) => Advice { state, template, fitting: &|| explainer.fitting_nodes() }.on_obstacle(&obstacle),
        };
        reasons.extend(reason.map(|reason| (id, (kind, reason))));
    }
    reasons
}

/// Why assigned tasks are not replaced on a node that is down or drained, or wait for the sole writer before them.
///
/// A task that stays on a drained node waits for nothing, so its kind is UNSPECIFIED.
pub(crate) fn explain_assigned(state: &State, tasks: &[TaskId]) -> BTreeMap<TaskId, (PendingReason, PendingDetail)> {
    let tables = OnceCell::new();
    let explain = |id: &TaskId| {
        let task = state.task(*id).filter(|task| task.slot > 0 && task.is_active() && !task.is_meant_to_stop())?;
        let (template, is_down) = (state.template_of(task)?, state.node(task.node()?)?.state() == v1::NodeState::Down);
        let is_drained = state.node(task.node()?)?.availability() == Availability::Drain;
        let is_kept = if is_down { volumes::outlasts_outage(state, task) } else { is_drained && volumes::is_tied(state, task) };
        let may_wait = !is_down && task.desired_state() == TaskState::Ready && volumes::is_sole_writer(state, task);
        let needs = (is_kept || may_wait).then(|| Resolver::new(state, template).needs(task.slot))?;
        let waits = is_down || matches!(needs, Err(Obstacle::LostWriter { .. }));
        if !is_kept && !waits {
            return None;
        }
        let (fitting, general_reason) = (&OnceCell::new(), &OnceCell::new());
        let explainer = Explainer { state, tables: tables.get_or_init(|| active_tasks(state)), template, fitting, general_reason };
        let detail = match needs {
            Err(obstacle) => Advice { state, template, fitting: &|| explainer.fitting_nodes() }.on_obstacle(&obstacle)?,
            // A first task, unlike a replacement, is refused by a drained node.
            Ok(needs) if needs.is_bound() => explainer.with_volumes(&v1::Task { sequence: 1, ..task.clone() }, &needs)?,
            Ok(_) => waiting("it runs beside a task that its data keeps on this node".to_owned()),
        };
        if waits {
            return Some((*id, (PendingReason::Volume, detail)));
        }
        let summary = format!("it stays on the drained node: {}", detail.summary);
        Some((*id, (PendingReason::Unspecified, PendingDetail { summary, ..detail })))
    };
    tasks.iter().filter_map(explain).collect()
}

/// `counts` has the number of nodes that each filter refuses.
fn filtered_out(counts: &[(Filter, usize)], remedy: String) -> PendingDetail {
    let explanations: Vec<String> = counts.iter().map(|(filter, count)| filter.explain(*count)).collect();
    let reasons = counts.iter().filter_map(|(filter, _)| match filter {
        Filter::Available => Some(Reason::NodeUnavailable),
        Filter::Resources | Filter::MissingDevices | Filter::ReservedDevices => Some(Reason::InsufficientResources),
        Filter::Drivers => Some(Reason::UnknownDriver),
        Filter::Constraints => Some(Reason::Constraints),
        Filter::HostPorts => Some(Reason::PortAllocated),
        Filter::ReplicasPerNode => Some(Reason::MaxReplicasPerNode),
        Filter::Platform | Filter::Policy | Filter::Standbys | Filter::Outdated => None,
    });
    let mut detail = no_node(&explanations.join("; "), remedy);
    detail.reasons.extend(reasons.map(Reason::name));
    detail
}

fn active_tasks(state: &State) -> Tables {
    let mut tables = Tables::default();
    for (id, _) in state.tasks().filter(|(_, task)| task.is_active()) {
        tables.refresh(state, id);
    }
    tables
}

struct Explainer<'a> {
    state: &'a State,
    tables: &'a Tables,
    template: &'a v1::Template,
    /// Shared by the tasks of the template.
    fitting: &'a OnceCell<Vec<NodeId>>,
    general_reason: &'a OnceCell<Option<PendingDetail>>,
}

impl Explainer<'_> {
    const fn remedies(&self) -> Remedies<'_> {
        Remedies { state: self.state, tables: self.tables, template: self.template }
    }

    /// Why a sidecar cannot go to the node of its primaries. `None` for other tasks, and if its volumes allow no node at all.
    fn beside(&self, primaries: &Primaries<'_>, task: &v1::Task, binding: &Binding) -> Option<(PendingReason, PendingDetail)> {
        let first = sidecars::of(self.template).next().filter(|_| !matches!(binding, Binding::Blocked(_)))?;
        if let Err(name) = primaries.tasks(self.template, Slot::of(task)) {
            let summary =
                format!("waiting for a task of service {name} to run beside; `rconctl service ps --no-trunc {name}` shows its tasks");
            return Some((PendingReason::Dependency, PendingDetail { reasons: vec![Reason::Dependency.name()], ..waiting(summary) }));
        }
        let why = match (primaries.node(self.template, Slot::of(task)), binding) {
            (None, _) => "the services that it runs beside are on different nodes".to_owned(),
            (Some(node), Binding::Volumes(needs)) if !needs.allows(node) => format!("its volumes are not on the node of {first}"),
            (Some(node), _) => format!("it runs beside {first}: {}", self.on_node(task, node)?.explain(1)),
        };
        let remedy = format!("let their constraints and volumes allow one node; `rconctl service update --force {first}` places it again");
        Some((PendingReason::NoNode, no_node(&why, remedy)))
    }

    fn on_any_node(&self) -> Option<PendingDetail> {
        self.general_reason.get_or_init(|| self.count_failures()).clone()
    }

    fn count_failures(&self) -> Option<PendingDetail> {
        let mut counts: BTreeMap<Filter, usize> = BTreeMap::new();
        for (id, node) in self.state.nodes() {
            *counts.entry(self.first_failure(node, &self.tables.load_without(id, self.template, &[]))?).or_default() += 1;
        }
        let mut counts: Vec<(Filter, usize)> = counts.into_iter().collect();
        counts.sort_by_key(|(_, count)| Reverse(*count));
        let loads = self.state.nodes().map(|(id, _)| (id, self.tables.load_without(id, self.template, &[])));
        Some(filtered_out(&counts, self.remedies().for_nodes(loads)))
    }

    fn on_node(&self, task: &v1::Task, id: NodeId) -> Option<Filter> {
        let Some(node) = self.state.node(id) else { return Some(Filter::Available) };
        let in_slot = filter::node_for_slot(self.state, self.template, task.slot, id).filter(|_| outdated::is_replacement(task));
        self.first_failure(in_slot.as_deref().unwrap_or(node), &self.load_for(task, id))
    }

    fn load_for(&self, task: &v1::Task, id: NodeId) -> Load {
        let here: Vec<TaskId> =
            binding::predecessors(self.state, task).filter(|(_, old)| old.node() == Some(id)).map(|(old, _)| old).collect();
        self.tables.load_beside(id, self.template, task, &here)
    }

    fn with_volumes(&self, task: &v1::Task, needs: &Needs) -> Option<PendingDetail> {
        if needs.only_node().is_some_and(|node| needs.allows(node) && self.on_node(task, node).is_none()) {
            return None;
        }
        let fitting = self.fitting_nodes();
        if fitting.iter().any(|node| needs.allows(*node)) {
            return None;
        }
        let advice = Advice { state: self.state, template: self.template, fitting: &|| fitting.clone() };
        let unfit = |node: NodeId| self.on_node(task, node).map(|filter| filter.explain(1));
        advice.on_needs(needs, &unfit).or_else(|| self.on_any_node())
    }

    /// The nodes that could take a task of the template, were it not for its volumes.
    fn fitting_nodes(&self) -> Vec<NodeId> {
        let fits =
            |(id, node): &(NodeId, &v1::Node)| self.first_failure(node, &self.tables.load_without(*id, self.template, &[])).is_none();
        self.fitting.get_or_init(|| self.state.nodes().filter(fits).map(|(id, _)| id).collect()).clone()
    }

    fn first_failure(&self, node: &v1::Node, load: &Load) -> Option<Filter> {
        [filter::check_node(self.state, self.template, node), filter::check_load(self.state, self.template, node, load)]
            .into_iter()
            .filter_map(Result::err)
            .min()
    }
}
