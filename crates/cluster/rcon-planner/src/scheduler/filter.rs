//! The filters that a node must pass to get a task, and their explanations.

use std::borrow::Cow;

use rcon_proto::{
    devices,
    v1::{self, Availability, NodeState},
};
use rcon_state::State;
use rcon_types::{NodeId, device::Unavailable};

use super::usage::Load;
use crate::{
    constraint, outdated,
    policy::enforces_policy,
    spec::{host_ports, ports_conflict, supports_platform},
};

/// The filters in their order: a node counts against the first that it fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Filter {
    Available,
    Resources,
    MissingDevices,
    ReservedDevices,
    Drivers,
    Standbys,
    Constraints,
    Platform,
    Policy,
    HostPorts,
    ReplicasPerNode,
    /// The last, so that a node which fails it has passed the others.
    Outdated,
}

const OF_NODE: [Filter; 7] =
    [Filter::Available, Filter::Drivers, Filter::Standbys, Filter::Constraints, Filter::Platform, Filter::Policy, Filter::Outdated];
const OF_LOAD: [Filter; 5] =
    [Filter::Resources, Filter::MissingDevices, Filter::ReservedDevices, Filter::HostPorts, Filter::ReplicasPerNode];

impl Filter {
    fn passes(self, state: &State, template: &v1::Template, node: &v1::Node, load: &Load) -> bool {
        let (task, description) = (template.task.as_ref(), node.description.as_ref());
        match self {
            Self::Available => description.is_some() && takes_tasks(node),
            Self::Resources => {
                task.and_then(|task| task.reservations.as_ref()).is_none_or(|wanted| has_room(wanted, &load.usage.reserved, description))
            }
            Self::MissingDevices => matches!(unavailable_device(template, node, load), None | Some(Unavailable::Reserved(_))),
            Self::ReservedDevices => !matches!(unavailable_device(template, node, load), Some(Unavailable::Reserved(_))),
            Self::Drivers => {
                let container = task.and_then(|task| task.container.as_ref()).zip(description);
                container
                    .is_none_or(|(container, node)| missing_volume_driver(container, node).is_none() && has_log_driver(container, node))
            }
            Self::Standbys => crate::volumes::standby::supports(template, node),
            Self::Constraints => constraint::satisfied(task, node),
            Self::Platform => supports_platform(task, node),
            Self::Policy => description.is_none() || enforces_policy(state, template, node),
            Self::HostPorts => !host_ports(template).any(|port| load.usage.ports.iter().any(|taken| ports_conflict(port, taken))),
            Self::ReplicasPerNode => {
                let limit = task.and_then(|task| task.placement.as_ref()).map_or(0, |placement| placement.max_replicas_per_node);
                limit == 0 || load.replicas < limit
            }
            Self::Outdated => description.is_none() || !outdated::is_outdated(state, node),
        }
    }

    /// Swarm's wording, which scripts may look for.
    pub fn explain(self, count: usize) -> String {
        let nodes = if count == 1 { "1 node".to_owned() } else { format!("{count} nodes") };
        match self {
            Self::Available => format!("{nodes} not available for new tasks"),
            Self::Standbys => {
                format!("no support for volumes with a standby or a size on {nodes}: they need btrfs, btrfs-progs and loop devices")
            }
            Self::Resources => format!("insufficient resources on {nodes}"),
            Self::MissingDevices => format!("insufficient resources on {nodes}: missing CDI devices"),
            Self::ReservedDevices => format!("insufficient resources on {nodes}: CDI devices reserved by other tasks"),
            Self::Drivers => format!("missing plugin on {nodes}"),
            Self::Constraints => format!("scheduling constraints not satisfied on {nodes}"),
            Self::Platform => format!("unsupported platform on {nodes}"),
            Self::Policy => format!("network policy cannot be enforced on {nodes}"),
            Self::HostPorts => format!("host-mode port already in use on {nodes}"),
            Self::ReplicasPerNode => "max replicas per node limit exceed".to_owned(),
            Self::Outdated => format!("rcond is outdated on {nodes}"),
        }
    }
}

/// Whether a node is ready and active, and is not shutting down.
pub(crate) fn takes_tasks(node: &v1::Node) -> bool {
    node.state() == NodeState::Ready
        && matches!(node.availability(), Availability::Active | Availability::Unspecified)
        && !node.is_shutting_down()
}

/// Whether a node takes the replacements of a slot.
pub(crate) fn takes_tasks_of(state: &State, template: &v1::Template, slot: u64, id: NodeId) -> bool {
    node_for_slot(state, template, slot, id).is_some_and(|node| takes_tasks(&node))
}

/// A node as the filters see it for the replacements of a slot. A drained one is active for the slots that cannot leave it.
pub(super) fn node_for_slot<'a>(state: &'a State, template: &v1::Template, slot: u64, id: NodeId) -> Option<Cow<'a, v1::Node>> {
    let mut node = Cow::Borrowed(state.node(id)?);
    if node.availability() == Availability::Drain && state.has_failover() && crate::volumes::tied_node(state, template, slot) == Some(id) {
        node.to_mut().set_availability(Availability::Active);
    }
    Some(node)
}

/// The filters that do not depend on the node's tasks.
pub(crate) fn check_node(state: &State, template: &v1::Template, node: &v1::Node) -> Result<(), Filter> {
    OF_NODE.into_iter().find(|filter| !filter.passes(state, template, node, &Load::default())).map_or(Ok(()), Err)
}

/// [`check_node`] for a task that follows another in its slot. An outdated node passes if it has run the template.
pub(super) fn check_node_for_replacement(state: &State, template: &v1::Template, id: NodeId) -> Result<(), Filter> {
    check_known_node(state, template, id, state.node(id).ok_or(Filter::Available)?)
}

/// The same in a given slot, which a drained node may have to keep.
pub(super) fn check_node_for_slot(state: &State, template: &v1::Template, slot: u64, id: NodeId) -> Result<(), Filter> {
    let node = node_for_slot(state, template, slot, id).ok_or(Filter::Available)?;
    check_known_node(state, template, id, &node)
}

fn check_known_node(state: &State, template: &v1::Template, id: NodeId, node: &v1::Node) -> Result<(), Filter> {
    match check_node(state, template, node) {
        Err(Filter::Outdated) if outdated::has_run(state, template, id, state.tasks_of_node(id)) => Ok(()),
        checked => checked,
    }
}

/// The filters that depend on the node's tasks.
pub(super) fn check_load(state: &State, template: &v1::Template, node: &v1::Node, load: &Load) -> Result<(), Filter> {
    OF_LOAD.into_iter().find(|filter| !filter.passes(state, template, node, load)).map_or(Ok(()), Err)
}

/// All filters that a node fails.
pub(super) fn failures(state: &State, template: &v1::Template, node: &v1::Node, load: &Load) -> Vec<Filter> {
    OF_NODE.into_iter().chain(OF_LOAD).filter(|filter| !filter.passes(state, template, node, load)).collect()
}

/// Why a task cannot get its CDI devices on a node.
pub(super) fn unavailable_device(template: &v1::Template, node: &v1::Node, load: &Load) -> Option<Unavailable> {
    devices::assign(template.task.as_ref()?, node.description.as_ref()?, &load.usage.devices).err()
}

fn has_room(wanted: &v1::Resources, reserved: &v1::Resources, node: Option<&v1::NodeDescription>) -> bool {
    let capacity = node.and_then(|node| node.resources.as_ref());
    let mut counted = wanted.generic.keys().filter(|kind| !node.is_some_and(|node| node.has_device_kind(kind)));
    let fits = |amount: &dyn Fn(&v1::Resources) -> u64| amount(wanted) <= capacity.map_or(0, amount).saturating_sub(amount(reserved));
    fits(&|resources| resources.nano_cpus)
        && fits(&|resources| resources.memory_bytes)
        && counted.all(|kind| fits(&|resources| resources.generic.get(kind).copied().unwrap_or(0)))
}

/// A volume plugin of the container that the node lacks.
pub(super) fn missing_volume_driver<'a>(container: &'a v1::CreateContainerRequest, node: &v1::NodeDescription) -> Option<&'a String> {
    let mut drivers = container.mounts.iter().filter_map(|mount| match &mount.source {
        Some(v1::mount::Source::Volume(volume)) => Some(&volume.driver),
        _ => None,
    });
    drivers.find(|driver| !matches!(driver.as_str(), "" | "local") && !node.volume_drivers.contains(driver))
}

pub(super) fn has_log_driver(container: &v1::CreateContainerRequest, node: &v1::NodeDescription) -> bool {
    container
        .log
        .as_ref()
        .is_none_or(|log| matches!(log.driver.as_str(), "" | "json-file" | "none") || node.log_drivers.contains(&log.driver))
}
