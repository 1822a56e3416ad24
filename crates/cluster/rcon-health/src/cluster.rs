//! One snapshot of the cluster, with its nodes.

use std::collections::{BTreeMap, BTreeSet};

use rcon_planner::outdated::Version;
use rcon_proto::{convert, v1};
use rcon_rules::text::id_text;
use rcon_types::{Failure, id::NodeKind};
use serde::Serialize;

use super::{
    Message,
    network::Network,
    route::{Certificate, Route},
    safeguards::Safeguards,
    service::{Service, Task},
    stack::FailedRelease,
};

/// The cluster as the daemon last reported it.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Cluster {
    pub status: Status,
    pub host: Host,
    /// Why the daemon does not answer, or why a manager has no quorum. The lists are then the last known ones.
    pub error: Option<Message>,
    pub revision: u64,
    pub nodes: Vec<Node>,
    pub services: Vec<Service>,
    /// By service and slot, newest first within a slot.
    pub tasks: Vec<Task>,
    pub networks: Vec<Network>,
    /// By host and path.
    pub routes: Vec<Route>,
    /// By name.
    pub certificates: Vec<Certificate>,
    #[serde(skip)]
    pub safeguards: Safeguards,
    /// Those of off-site backups, as the leader has found them.
    #[serde(skip)]
    pub backup_problems: Vec<v1::Problem>,
    #[serde(skip)]
    pub failed_releases: Vec<FailedRelease>,
    #[serde(skip)]
    pub floating: Option<rcon_proto::v1::FloatingStatus>,
}

impl Cluster {
    pub fn has_quorum(&self) -> bool {
        self.status == Status::Manager && self.error.is_none()
    }

    /// The same after the daemon has stopped answering.
    pub fn disconnected(&self, failure: Failure) -> Self {
        Self { status: Status::Disconnected, error: Some(failure.into()), ..self.clone() }
    }

    /// The ids of the nodes that are not down.
    pub fn ready_nodes(&self) -> Vec<String> {
        self.nodes.iter().filter(|node| !node.down).map(|node| node.id.clone()).collect()
    }

    pub fn tasks_of<'a>(&'a self, service: &str) -> impl Iterator<Item = &'a Task> {
        self.tasks.iter().filter(move |task| task.service == service)
    }
}

/// What the daemon can show.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    #[default]
    Connecting,
    Disconnected,
    /// In no cluster.
    Standalone,
    Locked,
    Worker,
    Manager,
}

impl Status {
    pub fn of(info: &v1::InfoResponse) -> Self {
        match info.role() {
            _ if info.locked => Self::Locked,
            v1::Role::Manager => Self::Manager,
            v1::Role::Worker => Self::Worker,
            v1::Role::Unspecified => Self::Standalone,
        }
    }
}

/// The host of the daemon.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Host {
    pub name: String,
    pub version: String,
    /// HOST:PORT of the managers that it knows.
    pub managers: Vec<String>,
    /// Why it cannot take part in its cluster.
    pub error: String,
}

impl From<&v1::InfoResponse> for Host {
    fn from(info: &v1::InfoResponse) -> Self {
        Self {
            name: info.hostname.clone(),
            version: info.version.clone(),
            managers: info.manager_addresses.clone(),
            error: info.cluster_error.clone(),
        }
    }
}

/// A node's part in Raft.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Rank {
    #[default]
    Worker,
    Leader,
    Reachable,
    Unreachable,
    Learner,
}

/// A member of the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Node {
    pub id: String,
    pub name: String,
    pub rank: Rank,
    pub down: bool,
    /// When it last went down or came back; 0 if unknown.
    pub since_ms: u64,
    /// `active`, `pause` or `drain`.
    pub availability: String,
    pub address: String,
    /// Whether it is ready and not behind NAT. Otherwise another host or another site may have its address.
    #[serde(skip)]
    pub needs_unique_address: bool,
    pub version: String,
    /// How its format relates to that of this program.
    #[serde(skip)]
    pub format: Version,
    pub cpus: u64,
    pub memory_bytes: u64,
    pub labels: BTreeMap<String, String>,
    /// Why managers refuse its session.
    pub warning: String,
    /// As in its description.
    #[serde(skip)]
    pub disk_pressure_percent: u32,
    /// While it is down: the slots, as SERVICE.SLOT, whose volumes are on it.
    #[serde(skip)]
    pub bound_slots: BTreeSet<String>,
    /// While it is down: the slots that wait until their writer on shared storage is known to have stopped.
    #[serde(skip)]
    pub waiting_writers: Vec<String>,
}

impl From<&v1::NodeView> for Node {
    fn from(view: &v1::NodeView) -> Self {
        let node = view.node.clone().unwrap_or_default();
        let down = node.state() == v1::NodeState::Down;
        let is_ready = node.state() == v1::NodeState::Ready;
        let format = Version::of(&node);
        let description = node.description.unwrap_or_default();
        let resources = description.resources.unwrap_or_default();
        Self {
            id: id_text::<NodeKind>(&node.id),
            name: description.hostname,
            rank: match view.rank() {
                v1::ManagerRank::None => Rank::Worker,
                v1::ManagerRank::Leader => Rank::Leader,
                v1::ManagerRank::Reachable => Rank::Reachable,
                v1::ManagerRank::Unreachable => Rank::Unreachable,
                v1::ManagerRank::Learner => Rank::Learner,
            },
            down,
            since_ms: node.state_changed_ms,
            availability: convert::availability(node.availability).to_string(),
            needs_unique_address: is_ready && !description.behind_nat,
            address: if node.control_address_override.is_empty() { description.control_address } else { node.control_address_override },
            version: description.engine_version,
            format,
            cpus: resources.nano_cpus / 1_000_000_000,
            memory_bytes: resources.memory_bytes,
            labels: node.labels,
            warning: view.warning.clone(),
            disk_pressure_percent: description.disk_pressure_percent,
            bound_slots: BTreeSet::new(),
            waiting_writers: Vec::new(),
        }
    }
}
