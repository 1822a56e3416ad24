//! The rule for nodes of another version.
//!
//! An outdated node keeps its tasks. It would ignore the newer fields of a template, so it gets no other work: only the replacement in a
//! slot that no other node can take, and only with a template that it has run. Every other task for it stays pending and says why.

use std::{cmp::Ordering, collections::BTreeSet};

use rcon_proto::{format, v1};
pub(crate) use rcon_state::migrate::is_outdated;
use rcon_state::{Slot, State};
use rcon_types::{Failure, FailureKind, NetworkId, NodeId, ServiceId, TaskId, TemplateId};

use crate::{constraint, scheduler::check_node, spec::is_current, volumes};

/// The most hosts that a command in a message names.
const NAMED_HOSTS: usize = 10;

/// How the format of a node relates to that of this program.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Version {
    /// The node needs an upgrade.
    Older,
    /// Also if the node has not told its format.
    #[default]
    Same,
    /// This program needs an upgrade.
    Newer,
}

impl Version {
    /// By the node's description.
    #[must_use]
    pub fn of(node: &v1::Node) -> Self {
        let described = node.description.as_ref().map(|description| description.feature_level).filter(|number| *number != 0);
        match described.map(|number| number.cmp(&format::CURRENT)) {
            Some(Ordering::Less) => Self::Older,
            Some(Ordering::Greater) => Self::Newer,
            Some(Ordering::Equal) | None => Self::Same,
        }
    }

    /// The nodes that need an upgrade: those behind this program, or behind another node.
    pub fn left_behind<N>(nodes: &[N], version: impl Fn(&N) -> Self) -> Vec<&N> {
        let newest = nodes.iter().map(&version).fold(Self::Same, Self::max);
        nodes.iter().filter(|&node| version(node) < newest).collect()
    }
}

/// The command that upgrades these hosts, between backticks. It needs a `manager` among them.
#[must_use]
pub fn upgrade_command(manager: Option<&str>, hosts: &[&str]) -> String {
    let mut named = Vec::from_iter(manager);
    named.extend(hosts.iter().copied().filter(|host| Some(*host) != manager));
    format!("`rconctl swarm provision {}`", if named.len() > NAMED_HOSTS { "HOST…".to_owned() } else { named.join(" ") })
}

/// Checks that a specification asks nothing new of an outdated node. `service` is the one that it changes.
///
/// # Errors
/// When it adds a port to the routing mesh, which such a node would open past its firewall, or a global slot that such a node cannot fill.
pub fn check_additions(state: &State, service: Option<&v1::Service>, new: &v1::ServiceSpec) -> Result<(), Failure> {
    let old_ports = service.and_then(|service| service.spec.as_ref()?.endpoint.as_ref()).map_or(&[][..], |endpoint| &endpoint.ports);
    let mut ports = new.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
    // A rollback must stay possible, and restores ports that the node has served already.
    let is_rollback = service.is_some_and(|service| service.previous_spec.as_ref() == Some(new));
    let adds_port = !is_rollback && ports.any(|port| port.mode() == v1::PublishMode::Ingress && !old_ports.contains(port));
    let service_id = service.and_then(|service| ServiceId::from_slice(&service.id).ok());
    let adds_slot = |id: NodeId, node: &v1::Node| {
        let is_open = node.availability() == v1::Availability::Active && node.state() == v1::NodeState::Ready;
        let has_slot = service_id.is_some_and(|service| state.tasks_of_slot(service, Slot::Node(id)).next().is_some());
        new.mode().is_global() && new.schedule.is_empty() && is_open && !has_slot && constraint::satisfied(new.task.as_ref(), node)
    };
    let affected = state.nodes().filter(|&(id, node)| is_outdated(state, node) && (adds_port || adds_slot(id, node)));
    let hosts: Vec<&str> = affected.filter_map(|(_, node)| Some(node.description.as_ref()?.hostname.as_str())).collect();
    let what = if adds_port { "a new published port" } else { "a new task" };
    refuse(state, &hosts, |hosts| format!("service `{}` would have {what} on {hosts}, where rcond is outdated", new.name))
}

/// Checks that an update or a rollback replaces no task that only an outdated node could run.
///
/// # Errors
/// When `new` changes the tasks, and a slot is tied to such a node by the global mode, a volume, or the lack of another node.
pub fn check_update(state: &State, service: &v1::Service, new: &v1::ServiceSpec) -> Result<(), Failure> {
    let current = TemplateId::from_slice(&service.template_id).ok().and_then(|id| state.template(id));
    let (Ok(id), Some(current)) = (ServiceId::from_slice(&service.id), current) else { return Ok(()) };
    let gets_ingress_network = service.serves_no_route() && !new.routes.is_empty() && !has_gateway(state, current);
    let is_same = |old: &v1::Template| !gets_ingress_network && new.has_same_work(old.task.as_ref(), old.endpoint.as_ref());
    if is_same(current) {
        return Ok(());
    }
    let template = v1::Template { task: new.task.clone(), endpoint: new.endpoint.clone(), ..current.clone() };
    let other_nodes = state.nodes().filter(|(_, node)| check_node(state, &template, node).is_ok()).count() as u64;
    let has_other_node = other_nodes > 0 && replicas_per_node(new).is_none_or(|limit| limit.saturating_mul(other_nodes) >= new.replicas());
    let tied_host = |slot: Slot| {
        let mut tasks = state.tasks_of_slot(id, slot).map(|(_, task)| task);
        let last = tasks.rfind(|task| task.assigned_ms != 0).filter(|task| task.desired_state() != v1::TaskState::Remove)?;
        let node = state.node(last.node()?).filter(|node| is_outdated(state, node))?;
        let is_eligible = node.availability() != v1::Availability::Drain && constraint::satisfied(new.task.as_ref(), node);
        let is_tied = match slot {
            Slot::Number(number) => !has_other_node || volumes::bound_node(state, &template, number) == last.node(),
            Slot::Node(_) => true,
        };
        let description = node.description.as_ref()?;
        (is_eligible && is_tied && !state.template_of(last).is_some_and(is_same)).then_some(description.hostname.as_str())
    };
    let hosts = Vec::from_iter(state.slots_of_service(id).filter_map(tied_host).collect::<BTreeSet<_>>());
    refuse(state, &hosts, |hosts| {
        format!("the tasks of service `{}` cannot be replaced: some are tied to {hosts}, where rcond is outdated", new.name)
    })
}

/// Fails if there are any `hosts`.
fn refuse(state: &State, hosts: &[&str], message: impl FnOnce(String) -> String) -> Result<(), Failure> {
    if hosts.is_empty() {
        return Ok(());
    }
    let hint = format!("{}, or remove a node that is gone with `rconctl node rm`", remedy(state, hosts));
    Err(Failure::new(FailureKind::FailedPrecondition, message(rcon_types::list::abridged(hosts, NAMED_HOSTS))).hint(hint))
}

/// What lets these hosts take new tasks again.
pub(crate) fn remedy(state: &State, hosts: &[&str]) -> String {
    let ready = state.managers().filter(|(_, node)| node.state() == v1::NodeState::Ready);
    let manager = ready.filter_map(|(_, node)| Some(node.description.as_ref()?.hostname.as_str())).min();
    format!("upgrade rcond with {}", upgrade_command(manager, hosts))
}

/// Whether a pending task follows another in its slot. The first task of a slot never goes to an outdated node.
pub(crate) const fn is_replacement(task: &v1::Task) -> bool {
    task.sequence > 1
}

/// Whether one of `tasks` ran the template on a node. A difference in placement alone does not count.
pub(crate) fn has_run<'a>(
    state: &State,
    template: &v1::Template,
    node: NodeId,
    mut tasks: impl Iterator<Item = (TaskId, &'a v1::Task)>,
) -> bool {
    let service = ServiceId::from_slice(&template.service_id).ok().and_then(|id| state.service(id));
    let service = service.filter(|service| service.template_id == template.id);
    tasks.any(|(_, task)| {
        let is_here = task.service_id == template.service_id && task.assigned_ms != 0 && task.node() == Some(node);
        is_here && (task.template_id == template.id || service.is_some_and(|service| is_current(state, service, task)))
    })
}

/// The most tasks of a service that one node takes, if there is a limit.
fn replicas_per_node(spec: &v1::ServiceSpec) -> Option<u64> {
    let mut ports = spec.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
    if ports.any(|port| port.mode() == v1::PublishMode::Host && port.published != 0) {
        return Some(1);
    }
    Some(spec.task.as_ref()?.placement.as_ref()?.max_replicas_per_node).filter(|limit| *limit > 0)
}

fn has_gateway(state: &State, template: &v1::Template) -> bool {
    let mut networks = template.network_ids.iter().filter_map(|id| state.network(NetworkId::from_slice(id).ok()?)?.spec.as_ref());
    networks.any(|network| !network.internal)
}
