//! The filters that a node must pass to get a task, and their explanations.

use rcon_proto::{
    services::SERVICES_LEVEL,
    v1::{self, Availability, NodeState},
};

use super::usage::Load;
use crate::{
    constraint,
    spec::{host_ports, ports_conflict, supports_platform},
};

/// The filters in their order: a node counts against the first that it fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Filter {
    Available,
    FeatureLevel,
    Secrets,
    Resources,
    Drivers,
    Constraints,
    Platform,
    HostPorts,
    ReplicasPerNode,
}

impl Filter {
    /// Swarm's wording, which scripts may look for.
    pub fn explain(self, count: usize) -> String {
        let nodes = if count == 1 { "1 node".to_owned() } else { format!("{count} nodes") };
        match self {
            Self::Available => format!("{nodes} not available for new tasks"),
            Self::FeatureLevel => format!("rcond is too old for services on {nodes}: upgrade it"),
            Self::Secrets => format!("rcond is too old for secrets and configs on {nodes}: upgrade it"),
            Self::Resources => format!("insufficient resources on {nodes}"),
            Self::Drivers => format!("missing plugin on {nodes}"),
            Self::Constraints => format!("scheduling constraints not satisfied on {nodes}"),
            Self::Platform => format!("unsupported platform on {nodes}"),
            Self::HostPorts => format!("host-mode port already in use on {nodes}"),
            Self::ReplicasPerNode => "max replicas per node limit exceed".to_owned(),
        }
    }
}

/// Whether a node is ready and active.
pub(crate) fn takes_tasks(node: &v1::Node) -> bool {
    node.state() == NodeState::Ready && matches!(node.availability(), Availability::Active | Availability::Unspecified)
}

/// The filters that do not depend on the node's tasks.
pub(crate) fn check_node(template: &v1::Template, node: &v1::Node) -> Result<(), Filter> {
    let task = template.task.as_ref();
    let description = node.description.as_ref().filter(|_| takes_tasks(node)).ok_or(Filter::Available)?;
    require(description.feature_level >= SERVICES_LEVEL, Filter::FeatureLevel)?;
    require(description.feature_level >= template.node_level(), Filter::Secrets)?;
    require(task.and_then(|task| task.container.as_ref()).is_none_or(|container| has_drivers(container, description)), Filter::Drivers)?;
    require(constraint::satisfied(task, node), Filter::Constraints)?;
    require(supports_platform(task, node), Filter::Platform)
}

/// The filters that depend on the node's tasks.
pub(super) fn check_load(template: &v1::Template, node: &v1::Node, load: &Load) -> Result<(), Filter> {
    let task = template.task.as_ref();
    let capacity = node.description.as_ref().and_then(|description| description.resources.as_ref());
    let wanted = task.and_then(|task| task.reservations.as_ref());
    require(wanted.is_none_or(|wanted| has_room(wanted, &load.usage.reserved, capacity)), Filter::Resources)?;
    require(!host_ports(template).any(|port| load.usage.ports.iter().any(|taken| ports_conflict(port, taken))), Filter::HostPorts)?;
    let limit = task.and_then(|task| task.placement.as_ref()).map_or(0, |placement| placement.max_replicas_per_node);
    require(limit == 0 || load.replicas < limit, Filter::ReplicasPerNode)
}

const fn require(holds: bool, filter: Filter) -> Result<(), Filter> {
    if holds { Ok(()) } else { Err(filter) }
}

fn has_room(wanted: &v1::Resources, reserved: &v1::Resources, capacity: Option<&v1::Resources>) -> bool {
    let fits = |amount: &dyn Fn(&v1::Resources) -> u64| amount(wanted) <= capacity.map_or(0, amount).saturating_sub(amount(reserved));
    fits(&|resources| resources.nano_cpus)
        && fits(&|resources| resources.memory_bytes)
        && wanted.generic.keys().all(|kind| fits(&|resources| resources.generic.get(kind).copied().unwrap_or(0)))
}

fn has_drivers(container: &v1::CreateContainerRequest, node: &v1::NodeDescription) -> bool {
    let has_volume_drivers = container.mounts.iter().all(|mount| match &mount.source {
        Some(v1::mount::Source::Volume(volume)) => {
            matches!(volume.driver.as_str(), "" | "local") || node.volume_drivers.contains(&volume.driver)
        }
        _ => true,
    });
    let has_log_driver =
        |log: &v1::LogSettings| matches!(log.driver.as_str(), "" | "json-file" | "none") || node.log_drivers.contains(&log.driver);
    has_volume_drivers && container.log.as_ref().is_none_or(has_log_driver)
}
