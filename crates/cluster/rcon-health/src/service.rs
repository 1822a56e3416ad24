//! Services and their tasks.

use std::collections::BTreeMap;

use rcon_compat::service::{logs::has_started, ports};
use rcon_proto::v1;
use rcon_rules::{service::words, text::id_text};
use rcon_types::id::{NodeKind, ServiceKind, TaskKind};
use serde::Serialize;

use super::{
    settings::{Placement, Schedule, Settings},
    state::ServiceState,
};

/// A service, with the counts of `service ls`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Service {
    pub id: String,
    pub name: String,
    /// Set once its tasks and routes are read.
    pub state: ServiceState,
    /// As `--mode` names it.
    pub mode: &'static str,
    pub job: bool,
    pub image: String,
    pub ports: String,
    /// The names of its overlay networks.
    pub networks: Vec<String>,
    pub constraints: Vec<String>,
    pub labels: BTreeMap<String, String>,
    pub desired: u64,
    pub running: u64,
    pub up_to_date: u64,
    /// Of a job's current run, or a service whose tasks have finished: the completions so far, and those that it needs.
    pub completed: u64,
    pub completions: u64,
    /// Slots whose restart policy allows no further attempt.
    pub exhausted: u64,
    pub updated_ms: u64,
    pub update: Option<Update>,
    /// The TCP ports that the routing mesh publishes on all addresses of every node.
    pub mesh_ports: Vec<u32>,
    pub settings: Settings,
    pub schedule: Option<Schedule>,
    pub placement: Placement,
    #[serde(skip)]
    pub rolled_back_automatically: bool,
}

/// The latest update or rollback.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Update {
    /// As `UpdateStatus.State` of `service inspect`.
    pub state: &'static str,
    pub message: String,
    pub started_ms: u64,
}

impl Service {
    /// Its constraints are checked against `nodes`.
    pub fn new(view: &v1::ServiceView, nodes: &[v1::NodeView]) -> Self {
        let service = view.service.clone().unwrap_or_default();
        let schedule = Schedule::of(&service);
        let rolled_back_automatically = service.change() == v1::ServiceChange::AutomaticRollback;
        let spec = service.spec.unwrap_or_default();
        let mode = spec.mode();
        let task = spec.task.unwrap_or_default();
        let settings = Settings::from(&task);
        let container = task.container.unwrap_or_default();
        let constraints = task.placement.unwrap_or_default().constraints;
        let is_in_mesh =
            |port: &&v1::ServicePort| port.protocol == "tcp" && port.mode() == v1::PublishMode::Ingress && port.address.is_empty();
        let update = service.status.and_then(|status| status.update).filter(|update| update.state() != v1::UpdateState::Unspecified);
        Self {
            id: id_text::<ServiceKind>(&service.id),
            name: spec.name,
            state: ServiceState::default(),
            mode: words::mode(mode),
            job: mode.is_job(),
            image: container.image,
            ports: ports::text(&service.ports),
            networks: container.networks.iter().filter_map(|attachment| view.network_names.get(&attachment.network).cloned()).collect(),
            mesh_ports: service.ports.iter().filter(is_in_mesh).map(|port| port.published).collect(),
            settings,
            schedule,
            placement: Placement::new(&constraints, nodes),
            constraints,
            labels: spec.labels,
            desired: view.desired_tasks,
            running: view.running_tasks,
            up_to_date: view.up_to_date_tasks,
            completed: view.completed_tasks,
            completions: view.total_completions,
            exhausted: view.exhausted_slots,
            updated_ms: service.updated_ms,
            rolled_back_automatically,
            update: update.map(|update| Update {
                state: words::update_state(update.state()),
                started_ms: update.started_ms,
                message: update.message,
            }),
        }
    }
}

/// A task, finished or not.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Task {
    pub id: String,
    /// The id of its service.
    pub service: String,
    /// SERVICE.SLOT, or SERVICE.HOSTNAME in global modes.
    pub name: String,
    /// The id of its node; empty while it has none.
    pub node: String,
    pub container: String,
    pub image: String,
    /// As in `service ps`, in lower case.
    pub state: &'static str,
    pub since_ms: u64,
    pub finished: bool,
    /// Whether it is meant to stop.
    pub stopping: bool,
    /// Whether it has the service's current specification.
    pub current: bool,
    pub has_log: bool,
    /// Why it failed or is pending, and the remedy.
    pub error: String,
    pub hint: String,
    pub created_ms: u64,
    pub exit_code: Option<i32>,
    /// How often its slot was restarted since the service last changed.
    pub restarts: u64,
    /// The named volumes that it mounts.
    pub volumes: Vec<String>,
    /// Whether it is pending because of a volume. Its error then includes the remedy.
    #[serde(skip)]
    pub waits_for_volume: bool,
    /// The parts of its error while it is pending.
    #[serde(skip)]
    pub pending: Option<v1::PendingDetail>,
    /// How many tasks before it crashed in a row.
    #[serde(skip)]
    pub crashes: u32,
    /// Whether it gets traffic for a port on which it does not listen. Its error then says so.
    #[serde(skip)]
    pub lacks_port: bool,
}

impl Task {
    /// Whether it is on its way up on a node. These steps are not stored, so no revision announces them.
    pub fn is_starting(&self) -> bool {
        !self.finished && !self.stopping && !matches!(self.state, "new" | "pending" | "running")
    }

    pub fn has_failed(&self) -> bool {
        matches!(self.state, "failed" | "rejected")
    }
}

impl From<&v1::TaskView> for Task {
    fn from(view: &v1::TaskView) -> Self {
        let task = view.task.clone().unwrap_or_default();
        let status = task.status.clone().unwrap_or_default();
        let is_named_by_node = task.slot == 0 && !view.node_hostname.is_empty();
        Self {
            id: id_text::<TaskKind>(&task.id),
            service: id_text::<ServiceKind>(&task.service_id),
            name: if is_named_by_node { format!("{}.{}", view.service_name, view.node_hostname) } else { view.name.clone() },
            node: id_text::<NodeKind>(&task.node_id),
            container: view.container_id.clone(),
            image: view.image.clone(),
            state: words::task_state(task.state()),
            since_ms: status.time_ms.max(task.created_ms),
            finished: task.state().is_finished(),
            stopping: task.is_meant_to_stop(),
            current: view.current,
            has_log: has_started(&task),
            lacks_port: task.is_serving() && status.listening.as_ref().is_some_and(|ports| !ports.missing.is_empty()),
            error: status.error,
            hint: status.hint,
            created_ms: task.created_ms,
            exit_code: status.exit_code,
            restarts: task.origin.as_ref().map_or(0, |origin| origin.restarts) + u64::from(status.local_restarts),
            volumes: task.volumes.iter().map(|volume| volume.name.clone()).collect(),
            waits_for_volume: view.pending_reason() == v1::PendingReason::Volume,
            pending: view.pending_detail.clone(),
            crashes: task.origin.map_or(0, |origin| origin.crashes),
        }
    }
}
