//! The commands that end a task's wait for a node or an address. Those about volumes are in `volumes::advice`.
//!
//! A remedy removes every obstacle of one node, since removing only the first would leave the task pending.

use std::collections::BTreeMap;

use rcon_proto::{
    policy_support,
    v1::{self, Availability, NodeState},
};
use rcon_state::State;
use rcon_types::{NetworkId, NodeId, TaskId, device::Unavailable};

use super::{
    Tables,
    filter::{self, Filter},
    usage::Load,
};
use crate::{
    constraint, outdated,
    spec::{host_ports, ports_conflict},
    volumes,
};

/// The most alternatives in a message.
const MAX_REMEDIES: usize = 3;
/// The smallest reservation of memory that is worth suggesting, in MiB.
const LEAST_MEMORY_MIB: u64 = 16;
const ADD_NODE: &str = "with the command that `rconctl swarm join-token worker` prints";

pub(super) struct Remedies<'a> {
    pub state: &'a State,
    pub tables: &'a Tables,
    pub template: &'a v1::Template,
}

/// A node that cannot take the task.
struct Candidate<'a> {
    id: NodeId,
    node: &'a v1::Node,
    load: Load,
    /// How many nodes have the same obstacles.
    peers: u64,
}

impl Remedies<'_> {
    /// Alternatives, each of which lets one of these nodes take the task. Those that take the fewest steps come first.
    pub fn for_nodes(&self, nodes: impl Iterator<Item = (NodeId, Load)>) -> String {
        let mut candidates = BTreeMap::new();
        for (id, load) in nodes {
            let Some(node) = self.state.node(id) else { continue };
            let obstacles = filter::failures(self.state, self.template, node, &load);
            let is_hard = |filter: &Filter| {
                matches!(
                    filter,
                    Filter::Outdated | Filter::MissingDevices | Filter::Drivers | Filter::Platform | Filter::Policy | Filter::Standbys
                )
            };
            let effort = (node.state() != NodeState::Ready || obstacles.iter().any(is_hard), obstacles.len());
            candidates.entry((effort, obstacles)).or_insert(Candidate { id, node, load, peers: 0 }).peers += 1;
        }
        let (mut remedies, mut covered) = (Vec::new(), Vec::<&[Filter]>::new());
        for ((_, obstacles), candidate) in &candidates {
            if covered.iter().any(|easier| easier.iter().all(|filter| obstacles.contains(filter))) {
                continue;
            }
            covered.push(obstacles);
            let labels = constraint::label_flags(self.template.task.as_ref(), candidate.node).filter(|flags| !flags.is_empty());
            remedies.extend(labels.map(|labels| self.remedy(candidate, obstacles, Some(&labels))));
            remedies.push(self.remedy(candidate, obstacles, None));
        }
        remedies.truncate(MAX_REMEDIES);
        if remedies.is_empty() { format!("add a node {ADD_NODE}") } else { remedies.join(", or ") }
    }

    /// For a task whose assignment found a network removed or full.
    pub fn for_address(&self) -> String {
        let (state, service) = (self.state, &self.template.service_name);
        let mut networks = self.template.network_ids.iter().filter_map(|id| NetworkId::from_slice(id).ok());
        if let Some(removed) = networks.find(|id| state.network(*id).is_none()) {
            return format!("detach the service with `rconctl service update --network-rm {removed} {service}`");
        }
        let replicas = state.spec_named(service).and_then(|spec| spec.replicas);
        let fitting = replicas.map(|replicas| replicas.saturating_sub(self.waiting_tasks())).filter(|replicas| *replicas > 0);
        let larger =
            "create a larger network with `rconctl network create --driver overlay --subnet SUBNET NAME` and move the service to it";
        fitting.map_or_else(
            || larger.to_owned(),
            |replicas| format!("run fewer tasks with `rconctl service scale {service}={replicas}`, or {larger}"),
        )
    }

    /// With `labels`, the node is made to satisfy the constraints. Without, the service drops them.
    fn remedy(&self, candidate: &Candidate<'_>, obstacles: &[Filter], labels: Option<&str>) -> String {
        let (node, task, service) = (candidate.node, self.template.task.as_ref(), &self.template.service_name);
        let host = volumes::node_name(self.state, "", candidate.id);
        let (mut steps, mut node_flags, mut flags) = (Vec::new(), labels.unwrap_or_default().to_owned(), Vec::new());
        if node.state() != NodeState::Ready || node.description.is_none() {
            steps.push(format!("start rcond on node {host} (`rconctl node ls` shows its status)"));
        }
        if matches!(node.availability(), Availability::Pause | Availability::Drain) {
            node_flags.push_str(" --availability active");
        }
        for obstacle in obstacles {
            match obstacle {
                Filter::Outdated => steps.push(outdated::remedy(self.state, &[host.as_str()])),
                Filter::Policy => {
                    let step = policy_support::remedy(&host, node.description.as_ref().and_then(|node| node.policy_support.as_ref()));
                    if !steps.contains(&step) {
                        steps.push(step);
                    }
                }
                Filter::Standbys => {
                    let why = volumes::standby::check_support(node).err().unwrap_or_default();
                    steps.push(format!("make node {host} support standbys ({why})"));
                }
                Filter::Drivers => {
                    let Some((container, description)) = task.and_then(|task| task.container.as_ref()).zip(node.description.as_ref())
                    else {
                        continue;
                    };
                    if let Some(driver) = filter::missing_volume_driver(container, description) {
                        let driver = constraint::quoted(driver);
                        steps.push(format!("install the plugin {driver} on node {host} (`rconctl node inspect {host}` lists its plugins)"));
                    }
                    flags.extend((!filter::has_log_driver(container, description)).then(|| " --log-driver json-file".to_owned()));
                }
                Filter::Constraints if labels.is_none() => flags.push(constraint::removal_flags(task, node)),
                Filter::Platform => {
                    let exclusion = format!("node.platform.arch!={}", crate::platform::architecture(node).unwrap_or_default());
                    let other = if self.template.mode().is_global() {
                        format!(
                            "leave such nodes out with `rconctl service update --constraint-add {} {service}`",
                            constraint::quoted(&exclusion)
                        )
                    } else {
                        format!("add a node of the image's platform {ADD_NODE}")
                    };
                    return format!(
                        "{other}, or choose an image for node {host} with `rconctl service update --image IMAGE {service}`, or deploy again \
                         if its stack builds the image"
                    );
                }
                Filter::Resources => flags.extend(self.reservation_flags(candidate)),
                Filter::MissingDevices | Filter::ReservedDevices => steps.extend(self.device_step(candidate, &host)),
                Filter::HostPorts => flags.extend(self.port_flags(candidate)),
                Filter::ReplicasPerNode => {
                    let limit = candidate.load.replicas + self.waiting_tasks().div_ceil(candidate.peers);
                    flags.push(format!(" --replicas-max-per-node {limit}"));
                }
                Filter::Available | Filter::Constraints => {}
            }
        }
        if !node_flags.is_empty() {
            steps.push(format!("run `rconctl node update{node_flags} {host}`"));
        }
        if !flags.is_empty() {
            steps.push(format!("run `rconctl service update{} {service}`", flags.concat()));
        }
        steps.join(" and ")
    }

    /// Reservations with which the waiting tasks fit on the node, beside the service's tasks there.
    fn reservation_flags(&self, candidate: &Candidate<'_>) -> Vec<String> {
        let Some(wanted) = self.template.task.as_ref().and_then(|task| task.reservations.as_ref()) else { return Vec::new() };
        let is_own = |task: &v1::Task| task.is_active() && task.service_id == self.template.service_id;
        let own: Vec<TaskId> = self.state.tasks_of_node(candidate.id).filter(|(_, task)| is_own(task)).map(|(id, _)| id).collect();
        let others = self.tables.load_without(candidate.id, self.template, &own).usage.reserved;
        let capacity = candidate.node.description.as_ref().and_then(|description| description.resources.as_ref());
        let tasks = own.len() as u64 + self.waiting_tasks();
        let lowered = |amount: &dyn Fn(&v1::Resources) -> u64| {
            Some(capacity.map_or(0, amount).saturating_sub(amount(&others)) / tasks).filter(|share| *share < amount(wanted))
        };
        let hundredths = lowered(&|resources| resources.nano_cpus).map(|share| share / 10_000_000);
        let cpus = hundredths.map(|share| format!(" --reserve-cpu {}.{:02}", share / 100, share % 100));
        let memory = lowered(&|resources| resources.memory_bytes).map(|share| share >> 20);
        let memory =
            memory.map(|mib| if mib < LEAST_MEMORY_MIB { " --reserve-memory 0".to_owned() } else { format!(" --reserve-memory {mib}m") });
        let is_counted = |kind: &&String| !candidate.node.description.as_ref().is_some_and(|node| node.has_device_kind(kind));
        let lacking = wanted
            .generic
            .keys()
            .filter(is_counted)
            .filter(|kind| lowered(&|resources| resources.generic.get(*kind).copied().unwrap_or(0)).is_some());
        cpus.into_iter().chain(memory).chain(lacking.map(|kind| format!(" --generic-resource-rm {}", constraint::quoted(kind)))).collect()
    }

    /// What gives the node the CDI devices of the task.
    fn device_step(&self, candidate: &Candidate<'_>, host: &str) -> Option<String> {
        let node = candidate.node.description.as_ref()?;
        Some(match filter::unavailable_device(self.template, candidate.node, &candidate.load)? {
            Unavailable::Reserved(name) => {
                let wanted = node.cdi_devices.iter().find(|device| device.name == name)?.held();
                let holds = |task: &v1::Task| task.devices.iter().flat_map(v1::CdiDevice::held).any(|held| wanted.contains(held));
                let (_, holder) = self.state.tasks_of_node(candidate.id).find(|(_, task)| task.is_active() && holds(task))?;
                let service = &self.state.template_of(holder)?.service_name;
                format!(
                    "free {name} on node {host} by scaling down service {service} with `rconctl service scale`, or add a node with such a device"
                )
            }
            missing => format!("install the device and its CDI specification on node {host} ({missing})"),
        })
    }

    /// Replaces each host port that is taken by one that the node chooses.
    fn port_flags(&self, candidate: &Candidate<'_>) -> Vec<String> {
        let taken = host_ports(self.template).filter(|port| candidate.load.usage.ports.iter().any(|other| ports_conflict(port, other)));
        let automatic = taken.map(|port| format!("target={},protocol={},mode=host", port.target, port.protocol));
        automatic.map(|port| format!(" --publish-rm {port} --publish-add {port}")).collect()
    }

    /// How many tasks compete for a node; at least one.
    fn waiting_tasks(&self) -> u64 {
        if self.template.mode().is_global() {
            return 1;
        }
        self.state.pending_tasks().filter(|(_, task)| task.template_id == self.template.id).count().max(1) as u64
    }
}
