//! What managers, nodes and clients must derive from services and tasks in the same way: defaults, names, ids and the order of states.

use std::{borrow::Cow, net::Ipv4Addr};

use ipnet::Ipv4Net;
use rcon_types::{Backoff, EndpointId, NetworkId, NodeId, TaskId};

use crate::{
    replication::{SIZE_LABEL, is_setting},
    v1::{self, TaskState, mount::Source},
};

/// The label that makes an object part of a stack; its value is the stack's name.
pub const STACK_LABEL: &str = "com.docker.stack.namespace";
/// The label of a job that is a step of `pre_start`. It names the step's service, whose deploy removes a step that it no longer has.
pub const PRE_START_LABEL: &str = "rcon.pre-start-of";
/// The label of a scheduled job. With the value `forbid`, a time that passes during a run is skipped instead of made up.
pub const CONCURRENCY_LABEL: &str = "rcon.concurrency";
/// Precedes the IANA time zone at the start of a schedule.
pub const TIME_ZONE_PREFIX: &str = "CRON_TZ=";
/// The label that lists services, with commas. A deploy that replaces the tasks of one of them replaces this service's too.
pub const RESTART_WITH_LABEL: &str = "rcon.restart-with";

/// The network of published tasks that have no overlay with a gateway. Each node knows only its own endpoints on it.
pub const INGRESS_NETWORK: NetworkId = NetworkId::from_bytes(*b"rcon-ingress-net");
/// The IPv4 subnet of [`INGRESS_NETWORK`].
pub const INGRESS_SUBNET: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(100, 120, 0, 0), 14);
/// The addresses of nodes in the routing mesh.
pub const MESH_SUBNET: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(100, 112, 0, 0), 13);

/// Default of `ServiceSpec.reschedule_after_ms`.
pub const DEFAULT_RESCHEDULE_AFTER_MS: u64 = 15_000;
/// Default of `TaskRestartPolicy.delay_ms`, before it doubles.
pub const DEFAULT_RESTART_DELAY_MS: u64 = 5_000;
/// The longest default restart delay. A task that ran for this long also ends the doubling.
pub const MAX_RESTART_DELAY_MS: u64 = 60_000;
/// Default of `UpdateConfig.monitor_ms`.
pub const DEFAULT_MONITOR_MS: u64 = 5_000;
/// Default of `UpdateConfig.deadline_ms`.
pub const DEFAULT_UPDATE_DEADLINE_MS: u64 = 600_000;
/// How long a task with `TaskSpec.drains_requests` may finish its requests before the stop signal.
pub const DEFAULT_REQUEST_DRAIN_MS: u64 = 30_000;
/// The same for ports that are neither routed nor published, where a client may block for ever, as on a queue.
pub const INTERNAL_REQUEST_DRAIN_MS: u64 = 10_000;
/// How `TaskStatus.error` begins if the task got its stop signal while it had requests.
pub const UNFINISHED_REQUESTS: &str = "stopped with requests in progress";
/// Default of `Cluster.task_history_limit`.
pub const DEFAULT_TASK_HISTORY: u32 = 5;
/// The most reports in one `TaskReports`.
pub const REPORT_BATCH: usize = 500;

impl TaskState {
    /// Whether a task in this state has ended for good.
    #[must_use]
    pub fn is_finished(self) -> bool {
        self >= Self::Complete
    }
}

impl v1::ServiceMode {
    /// Whether tasks run to completion.
    #[must_use]
    pub const fn is_job(self) -> bool {
        matches!(self, Self::ReplicatedJob | Self::GlobalJob)
    }

    /// Whether each eligible node has one task.
    #[must_use]
    pub const fn is_global(self) -> bool {
        matches!(self, Self::Global | Self::GlobalJob)
    }
}

/// The most backends of a service that one node sends clients to.
pub const MESH_BACKENDS: usize = 32;

impl v1::Node {
    /// Whether it has announced the shutdown of its host, and has not returned since.
    #[must_use]
    pub fn is_shutting_down(&self) -> bool {
        self.description.as_ref().is_some_and(|described| described.is_shutting_down)
    }
}

impl v1::Task {
    /// The stored state.
    #[must_use]
    pub fn state(&self) -> TaskState {
        self.status.as_ref().map_or(TaskState::Pending, v1::TaskStatus::state)
    }

    /// Whether the desired state is SHUTDOWN or REMOVE.
    #[must_use]
    pub fn is_meant_to_stop(&self) -> bool {
        self.desired_state() >= TaskState::Shutdown
    }

    /// Whether it was assigned and has not finished: it holds addresses, host ports and reservations.
    #[must_use]
    pub fn is_active(&self) -> bool {
        (TaskState::Assigned..=TaskState::Running).contains(&self.state())
    }

    /// Whether it gets traffic.
    #[must_use]
    pub fn is_serving(&self) -> bool {
        self.state() == TaskState::Running && !self.is_meant_to_stop() && !self.is_withdrawn_by_node()
    }

    /// Whether it would get traffic if it listened.
    #[must_use]
    pub fn awaits_port(&self) -> bool {
        self.state() == TaskState::Starting && !self.is_meant_to_stop() && self.status.as_ref().is_some_and(|status| status.awaits_port)
    }

    fn is_withdrawn_by_node(&self) -> bool {
        self.status.as_ref().is_some_and(|status| status.withdrawn)
    }

    /// Its TCP ports, if its node has reported them.
    #[must_use]
    pub fn listening(&self) -> Option<&v1::ListeningPorts> {
        self.status.as_ref()?.listening.as_deref()
    }

    /// Whether it was stopped while it had requests. Its error is then a warning.
    #[must_use]
    pub fn has_unfinished_requests(&self) -> bool {
        self.status.as_ref().is_some_and(|status| status.error.starts_with(UNFINISHED_REQUESTS))
    }

    /// Its node. A global task has one before it is assigned.
    #[must_use]
    pub fn node(&self) -> Option<NodeId> {
        NodeId::from_slice(&self.node_id).ok()
    }

    /// SERVICE.SLOT, or SERVICE.NODE_ID in global modes.
    #[must_use]
    pub fn slot_name(&self, service: &str) -> String {
        match self.node().filter(|_| self.slot == 0) {
            Some(node) => format!("{service}.{node}"),
            None => format!("{service}.{}", self.slot),
        }
    }

    /// The name of the task, its container and its endpoints: the slot's name and the task's id. At most 115 characters.
    #[must_use]
    pub fn name(&self, service: &str) -> String {
        let id = TaskId::from_slice(&self.id).map(|id| id.to_string()).unwrap_or_default();
        format!("{}.{id}", self.slot_name(service))
    }

    /// Whether a status that its node reports belongs in the log, and is not there yet.
    #[must_use]
    pub fn needs(&self, reported: &v1::TaskStatus) -> bool {
        let restarts = self.status.as_ref().map_or(0, |status| status.local_restarts);
        match reported.state() {
            _ if !self.is_active() => false,
            TaskState::Ready => self.state() < TaskState::Ready && self.desired_state() == TaskState::Ready,
            TaskState::Starting if !reported.awaits_port || self.is_meant_to_stop() => false,
            TaskState::Starting if self.awaits_port() => self.status.as_ref().is_some_and(|status| status.error != reported.error),
            TaskState::Starting => self.state() < TaskState::Starting,
            TaskState::Running if self.state() < TaskState::Running || reported.local_restarts > restarts => true,
            TaskState::Running => {
                let has_other_ports = reported.listening.is_some() && reported.listening.as_deref() != self.listening();
                let has_changed = has_other_ports || reported.withdrawn != self.is_withdrawn_by_node();
                let is_known = |new: &v1::AnonymousVolume| {
                    self.anonymous_volumes().iter().any(|old| old.name == new.name && (old.is_changed || !new.is_changed))
                };
                let has_other_volumes = !reported.anonymous_volumes.iter().all(is_known);
                reported.local_restarts == restarts && (has_other_volumes || (has_changed && !self.is_meant_to_stop()))
            }
            state => state.is_finished() && state != TaskState::Remove,
        }
    }
}

impl v1::ServiceSpec {
    /// Lets the managers choose the orders of updates and of rollbacks that the user has not named.
    pub fn request_automatic_orders(&mut self, [names_update, names_rollback]: [bool; 2]) {
        let is_job = self.mode().is_job();
        for (config, is_named) in [(&mut self.update, names_update), (&mut self.rollback, names_rollback)] {
            if !is_job && !is_named {
                config.get_or_insert_default().automatic_order = true;
            }
        }
    }

    /// Whether it is a job without a schedule, such as a migration.
    #[must_use]
    pub fn runs_once(&self) -> bool {
        self.mode().is_job() && self.schedule.is_empty()
    }

    /// The stack that it belongs to.
    #[must_use]
    pub fn stack(&self) -> Option<&str> {
        self.labels.get(STACK_LABEL).map(String::as_str)
    }

    /// Whether it has these tasks and ports, wherever it places them, and whatever the standbys, snapshots and backups of their volumes.
    #[must_use]
    pub fn has_same_work(&self, task: Option<&v1::TaskSpec>, endpoint: Option<&v1::EndpointSpec>) -> bool {
        let (Some(wanted), Some(actual)) = (&self.task, task) else { return false };
        // Without `..`, so that a new field cannot be forgotten.
        let v1::TaskSpec {
            container,
            reservations,
            placement: _,
            restart,
            force_update,
            stop_drain_ms,
            entrypoint_args,
            secrets,
            drains_requests,
            restricts_api_socket,
            seeds,
            post_start,
            pre_stop,
        } = wanted;
        container.as_ref().map(without_standby_settings) == actual.container.as_ref().map(without_standby_settings)
            && (reservations, restart, secrets) == (&actual.reservations, &actual.restart, &actual.secrets)
            && (*force_update, *stop_drain_ms, entrypoint_args) == (actual.force_update, actual.stop_drain_ms, &actual.entrypoint_args)
            && (*drains_requests, *restricts_api_socket) == (actual.drains_requests, actual.restricts_api_socket)
            && (seeds, post_start, pre_stop) == (&actual.seeds, &actual.post_start, &actual.pre_stop)
            && self.endpoint.as_ref() == endpoint
    }
}

/// The leader applies those labels to a volume while its tasks run. Only a move into an image needs a new task.
fn without_standby_settings(container: &v1::CreateContainerRequest) -> Cow<'_, v1::CreateContainerRequest> {
    let mut plain = Cow::Borrowed(container);
    for (position, mount) in container.mounts.iter().enumerate() {
        if matches!(&mount.source, Some(Source::Volume(volume)) if volume.labels.keys().any(|label| is_setting(label)))
            && let Some(Source::Volume(volume)) = &mut plain.to_mut().mounts[position].source
        {
            let has_image = matches!(volume.replication(), Ok(Some(_)));
            volume.labels.retain(|label, _| !is_setting(label));
            volume.labels.extend(has_image.then(|| (SIZE_LABEL.to_owned(), String::new())));
        }
    }
    plain
}

impl v1::TaskView {
    /// Whether it is not replaced although its node is down.
    #[must_use]
    pub fn awaits_its_node(&self) -> bool {
        self.node_state() == v1::NodeState::Down && self.pending_reason() == v1::PendingReason::Volume
    }
}

impl v1::TaskRestartPolicy {
    /// The delay before a restart, after this many earlier crashes in a row.
    ///
    /// The default does not double where attempts are counted in a window: it would outgrow the window, and the limit would never be reached.
    #[must_use]
    pub fn delay_after_ms(&self, crashes: u32) -> u64 {
        let doublings = if self.max_attempts > 0 && self.window_ms > 0 { 0 } else { crashes };
        let [first, limit] = [DEFAULT_RESTART_DELAY_MS, MAX_RESTART_DELAY_MS].map(std::time::Duration::from_millis);
        self.delay_ms.unwrap_or_else(|| Backoff::new(first, limit).delay(doublings).as_millis() as u64)
    }
}

impl v1::NetworkAttachment {
    /// Whether it names an IP or MAC address.
    #[must_use]
    pub fn has_fixed_address(&self) -> bool {
        !(self.ipv4.is_empty() && self.ipv6.is_empty() && self.mac.is_empty())
    }
}

impl v1::TaskSpec {
    /// Whether it can write to a volume or a bind.
    #[must_use]
    pub fn has_data(&self) -> bool {
        let mut mounts = self.container.iter().flat_map(|container| &container.mounts);
        mounts.any(|mount| !mount.read_only && !matches!(mount.source, Some(v1::mount::Source::Tmpfs(_))))
    }

    /// How long its `pre_stop` hooks and its stop signal may take together.
    #[must_use]
    pub fn stop_limit_ms(&self) -> u64 {
        let grace_s = self.container.as_ref().and_then(|container| container.stop_timeout_s).unwrap_or(0);
        u64::from(grace_s) * if self.pre_stop.is_empty() { 1_000 } else { 2_000 }
    }

    /// Whether an automatic order may run it beside another task of its slot: it has no data, host port, host network, fixed address
    /// or device.
    #[must_use]
    pub fn can_overlap(&self, endpoint: Option<&v1::EndpointSpec>) -> bool {
        let is_fixed = |on: &v1::NetworkAttachment| on.network == "host" || on.has_fixed_address();
        let has_device = |security: &v1::Security| {
            !(security.devices.is_empty() && security.device_requests.is_empty() && security.device_cgroup_rules.is_empty())
        };
        !self.has_data()
            && endpoint.into_iter().flat_map(|endpoint| &endpoint.ports).all(|port| port.mode() != v1::PublishMode::Host)
            && !self.container.iter().any(|container| container.networks.iter().any(is_fixed) || container.security.iter().any(has_device))
            && self.reservations.iter().all(|reserved| reserved.devices.is_empty() && reserved.generic.is_empty())
    }

    /// The names of its named local volumes, before templates are expanded. Volumes with another driver or with driver options are left
    /// out: their data need not be on the node.
    pub fn local_volumes(&self) -> impl Iterator<Item = &str> {
        self.named_volumes().filter(|(_, volume)| !volume.is_external()).map(|(_, volume)| volume.name.as_str())
    }
}

/// The id of a task's endpoint on a network.
#[must_use]
pub fn endpoint_id(task: TaskId, network: NetworkId) -> EndpointId {
    EndpointId::from_bytes((u128::from_be_bytes(task.to_bytes()) ^ u128::from_be_bytes(network.to_bytes())).to_be_bytes())
}

/// The `mode=host` ports that have a fixed number.
pub fn host_ports(template: &v1::Template) -> impl Iterator<Item = &v1::ServicePort> {
    let ports = template.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
    ports.filter(|port| port.mode() == v1::PublishMode::Host && port.published != 0)
}

/// Whether two ports cannot both be published on one node.
#[must_use]
pub fn ports_conflict(one: &v1::ServicePort, other: &v1::ServicePort) -> bool {
    let is_wildcard = |port: &v1::ServicePort| port.address.iter().all(|byte| *byte == 0);
    one.published == other.published
        && one.protocol == other.protocol
        && (one.address == other.address || is_wildcard(one) || is_wildcard(other))
}
