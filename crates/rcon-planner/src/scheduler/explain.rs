//! Says why pending tasks have no node. Reasons are not stored; any manager computes them from the state.

use std::{cmp::Reverse, collections::BTreeMap};

use rcon_compat::task_template;
use rcon_proto::{
    convert::id_bytes,
    v1::{self, TaskState},
};
use rcon_state::State;
use rcon_types::{NodeId, TaskId};

use super::{
    Tables,
    binding::{self, Binding},
    filter::{self, Filter},
    queue::lacks_address,
    usage::Load,
};

/// Why each of these tasks has no node, such as `no suitable node (insufficient resources on 3 nodes)`.
///
/// Tasks that are not pending are left out, and so are those that the leader is about to place.
#[must_use]
pub fn pending_reasons(state: &State, tasks: &[TaskId]) -> BTreeMap<TaskId, String> {
    let pending = tasks.iter().filter_map(|id| Some((*id, state.task(*id).filter(|task| task.state() == TaskState::Pending)?)));
    let mut tables = None;
    let mut by_template = BTreeMap::new();
    let mut held = BTreeMap::new();
    let mut reasons = BTreeMap::new();
    for (id, task) in pending {
        let Some(template) = state.template_of(task) else { continue };
        if let Some(reason) = held.entry(&task.template_id).or_insert_with(|| crate::dependencies::waiting_reason(state, template)) {
            reasons.insert(id, reason.clone());
            continue;
        }
        let explainer = Explainer { state, tables: tables.get_or_insert_with(|| active_tasks(state)), template };
        let reason = match binding::of(state, template, task) {
            _ if lacks_address(task) => task.status.as_ref().map(|status| status.error.clone()),
            Binding::Free => by_template.entry(&task.template_id).or_insert_with(|| explainer.on_any_node()).clone(),
            Binding::Node(node) => explainer.on_node(task, node).map(|filter| format!("no suitable node ({})", filter.explain(1))),
            Binding::Volume(node) => explainer.on_node(task, node).map(|filter| explainer.pinned(task, node, filter)),
            Binding::Blocked { on } => {
                let node = explainer.name(on);
                Some(format!("the slot's last task may still run on node {node}; if that node is gone for good: `rconctl node rm {node}`"))
            }
        };
        reasons.extend(reason.map(|reason| (id, reason)));
    }
    reasons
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
}

impl Explainer<'_> {
    fn on_any_node(&self) -> Option<String> {
        let mut counts: BTreeMap<Filter, usize> = BTreeMap::new();
        for (id, node) in self.state.nodes() {
            *counts.entry(self.first_failure(node, &self.tables.load_without(id, self.template, &[]))?).or_default() += 1;
        }
        let mut counts: Vec<(Filter, usize)> = counts.into_iter().collect();
        counts.sort_by_key(|(_, count)| Reverse(*count));
        let explanations: Vec<String> = counts.into_iter().map(|(filter, count)| filter.explain(count)).collect();
        Some(format!("no suitable node ({})", explanations.join("; ")))
    }

    fn on_node(&self, task: &v1::Task, id: NodeId) -> Option<Filter> {
        let Some(node) = self.state.node(id) else { return Some(Filter::Available) };
        let here: Vec<TaskId> =
            binding::predecessors(self.state, task).filter(|(_, old)| old.node() == Some(id)).map(|(old, _)| old).collect();
        self.first_failure(node, &self.tables.load_beside(id, self.template, task, &here))
    }

    fn pinned(&self, task: &v1::Task, node: NodeId, filter: Filter) -> String {
        let described = self.state.node(node).cloned().unwrap_or_else(|| v1::Node { id: id_bytes(node), ..v1::Node::default() });
        let volume = task_template::local_volumes(self.template, task, &described).into_iter().next().unwrap_or_default();
        format!(
            "no suitable node (volume `{}` is on node {}; {}); to run elsewhere, move it with `rconctl volume move`",
            volume.escape_debug(),
            self.name(node),
            filter.explain(1)
        )
    }

    fn first_failure(&self, node: &v1::Node, load: &Load) -> Option<Filter> {
        [filter::check_node(self.template, node), filter::check_load(self.template, node, load)].into_iter().filter_map(Result::err).min()
    }

    /// The host name, or the id of a node that was removed.
    fn name(&self, id: NodeId) -> String {
        let description = self.state.node(id).and_then(|node| node.description.as_ref());
        description.map_or_else(|| id.to_string(), |description| description.hostname.clone())
    }
}
