//! Services, templates and tasks with their indexes. Every write goes through the methods here, which keep the indexes in step.

mod read;

use std::{net::IpAddr, sync::Arc};

use bytes::Bytes;
use imbl::{OrdMap, OrdSet};
use rcon_proto::{convert, secrets::SecretId, v1};
use rcon_types::{NetworkId, NodeId, ServiceId, TaskId, TemplateId};

use crate::{
    allocate::FixedAddress,
    certificates::Certificates,
    logins::Logins,
    secrets::{Secrets, references},
    stacks::stack_of,
    volumes::Volumes,
};

const FNV_PRIME: u64 = 0x100_0000_01b3;

/// The place of a task in its service. A replacement takes the slot of the task before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Slot {
    /// In replicated modes, from 1.
    Number(u64),
    /// In global modes.
    Node(NodeId),
}

impl Slot {
    pub(crate) const FIRST: Self = Self::Number(0);
    pub(crate) const LAST: Self = Self::Node(NodeId::from_bytes([0xff; 16]));

    /// The slot of a task.
    #[must_use]
    pub fn of(task: &v1::Task) -> Self {
        task.node().filter(|_| task.slot == 0).map_or(Self::Number(task.slot), Self::Node)
    }
}

/// How many tasks of one service a node has.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TaskCounts {
    /// Assigned and not finished.
    pub active: u32,
    /// Those of them that run.
    pub running: u32,
    /// Those that run, and are not meant to stop.
    pub wanted: u32,
    /// Those of them that get traffic.
    pub serving: u32,
    /// Those of them that were withdrawn, and are not released yet.
    pub withdrawn: u32,
    /// A sum over the ids of the serving and the withdrawn ones, which differs when either set does.
    pub digest: u64,
}

impl TaskCounts {
    /// What one task adds.
    pub(crate) fn of(task: &v1::Task) -> Self {
        let is_withdrawn = task.is_active() && task.withdrawn_revision != 0;
        let id = task.id.iter().fold(0_u64, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(FNV_PRIME).wrapping_add(1));
        Self {
            active: task.is_active().into(),
            running: (task.state() == v1::TaskState::Running).into(),
            wanted: (task.state() == v1::TaskState::Running && !task.is_meant_to_stop()).into(),
            serving: task.is_serving().into(),
            withdrawn: is_withdrawn.into(),
            digest: if task.is_serving() {
                id
            } else if is_withdrawn {
                id.rotate_left(32)
            } else {
                0
            },
        }
    }

    /// Without what only routes depend on.
    pub(crate) const fn of_ports(self) -> Self {
        Self { withdrawn: 0, digest: 0, ..self }
    }
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Workloads {
    pub(crate) services: OrdMap<ServiceId, Arc<v1::Service>>,
    pub(crate) templates: OrdMap<TemplateId, Arc<v1::Template>>,
    pub(crate) tasks: OrdMap<TaskId, Arc<v1::Task>>,
    pub(crate) pins: OrdMap<(ServiceId, u64), NodeId>,
    pub(crate) logins: Logins,
    pub(crate) stacks: OrdMap<String, Arc<v1::Stack>>,
    pub(crate) removed_stacks: OrdMap<String, v1::RemovedStack>,
    /// By the id of the upload.
    pub(crate) staged: OrdMap<Bytes, Arc<v1::StagedRelease>>,
    /// Only a state that awaits its migration has any.
    pub(crate) saved_stacks: OrdMap<String, Arc<v1::SavedStack>>,
    pub(crate) alerting: Option<Arc<v1::Alerting>>,
    pub(crate) secrets: Secrets,
    pub(crate) certificates: Certificates,
    pub(crate) volumes: Volumes,
    pub(crate) index: WorkloadIndex,
}

/// Derived from the objects alone; never in a snapshot.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct WorkloadIndex {
    pub(crate) names: OrdMap<String, ServiceId>,
    pub(crate) stack_services: OrdSet<(String, ServiceId)>,
    /// By the name of a primary in the current specification.
    pub(crate) sidecars: OrdSet<(String, ServiceId)>,
    pub(crate) network_services: OrdSet<(NetworkId, ServiceId)>,
    /// By the current and the previous specification.
    pub(crate) secret_services: OrdSet<(SecretId, ServiceId)>,
    pub(crate) vips: OrdSet<(NetworkId, IpAddr)>,
    /// By the current and the previous specification.
    pub(crate) fixed_addresses: OrdSet<(FixedAddress, ServiceId)>,
    /// Published ports of all protocols and both modes.
    pub(crate) ports: OrdSet<(u32, ServiceId)>,
    /// By host and path.
    pub(crate) routes: OrdMap<(String, String), ServiceId>,
    /// The paths that numbered slots bind, each with whether the mount is read-only.
    pub(crate) bound_paths: OrdSet<(String, bool, ServiceId)>,
    /// The mesh ports of routes.
    pub(crate) route_ports: OrdMap<u32, ServiceId>,
    /// Services with ports or routes in the routing mesh.
    pub(crate) in_mesh: OrdSet<ServiceId>,
    /// The number is the task's sequence.
    pub(crate) slots: OrdMap<(ServiceId, Slot, u64), TaskId>,
    pub(crate) node_tasks: OrdSet<(NodeId, TaskId)>,
    pub(crate) template_tasks: OrdSet<(TemplateId, TaskId)>,
    pub(crate) pending: OrdSet<TaskId>,
    pub(crate) withdrawn: OrdSet<TaskId>,
    /// Without entries for nodes that have no active task.
    pub(crate) counts: OrdMap<(ServiceId, NodeId), TaskCounts>,
    /// How many nodes have such tasks of a service. Without services that have none.
    pub(crate) backend_counts: OrdMap<ServiceId, TaskCounts>,
}

/// The parsed ids of a task.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TaskIds {
    pub(crate) task: TaskId,
    pub(crate) service: ServiceId,
    pub(crate) template: TemplateId,
}

impl TaskIds {
    pub(crate) fn of(task: &v1::Task) -> Result<Self, convert::Malformed> {
        Ok(Self {
            task: convert::id("task.id", &task.id)?,
            service: convert::id("task.service_id", &task.service_id)?,
            template: convert::id("task.template_id", &task.template_id)?,
        })
    }
}

/// What the indexes have of a task; the default for one that does not exist.
#[derive(Clone, Copy, Default)]
struct TaskFacts {
    /// Its slot and its sequence.
    position: Option<(Slot, u64)>,
    pending: bool,
    withdrawn: bool,
    node: Option<NodeId>,
    /// What it adds to the counts of that node.
    counts: TaskCounts,
}

impl TaskFacts {
    fn of(task: &v1::Task) -> Self {
        Self {
            position: Some((Slot::of(task), task.sequence)),
            pending: task.state() == v1::TaskState::Pending,
            withdrawn: task.withdrawn_revision != 0,
            node: assigned_node(task),
            counts: TaskCounts::of(task),
        }
    }
}

/// The node that a task was assigned to.
pub(crate) fn assigned_node(task: &v1::Task) -> Option<NodeId> {
    task.node().filter(|_| task.assigned_ms > 0)
}

pub(crate) fn service_name(service: &v1::Service) -> &str {
    service.spec.as_ref().map_or("", |spec| &spec.name)
}

/// Adds a member to a set, or removes it.
fn set<T: Ord + Clone>(set: &mut OrdSet<T>, member: T, present: bool) {
    if present {
        set.insert(member);
    } else {
        set.remove(&member);
    }
}

impl Workloads {
    /// Stores or removes a service, and returns the one that was there.
    pub(crate) fn write_service(&mut self, id: ServiceId, service: Option<v1::Service>) -> Option<Arc<v1::Service>> {
        let old = self.services.remove(&id);
        if let Some(old) = &old {
            self.index.service(id, old, false);
        }
        if let Some(service) = service {
            self.index.service(id, &service, true);
            self.services.insert(id, Arc::new(service));
        }
        old
    }

    /// Stores or removes a task.
    pub(crate) fn write_task(&mut self, ids: TaskIds, task: Option<v1::Task>) {
        let new = task.as_ref().map(TaskFacts::of).unwrap_or_default();
        let old = match task {
            Some(task) => self.tasks.insert(ids.task, Arc::new(task)),
            None => self.tasks.remove(&ids.task),
        };
        self.index.task(ids, old.as_deref().map(TaskFacts::of).unwrap_or_default(), new);
    }
}

impl WorkloadIndex {
    fn service(&mut self, id: ServiceId, service: &v1::Service, present: bool) {
        if present && !service.is_draining() {
            self.names.insert(service_name(service).to_owned(), id);
        } else if !service.is_draining() {
            self.names.remove(service_name(service));
        }
        if let Some(stack) = stack_of(service) {
            set(&mut self.stack_services, (stack.to_owned(), id), present);
        }
        for (path, read_only) in service.spec.iter().flat_map(v1::ServiceSpec::bound_paths) {
            set(&mut self.bound_paths, (path, read_only, id), present);
        }
        for primary in service.spec.iter().flat_map(|spec| &spec.task).flat_map(v1::TaskSpec::primaries) {
            set(&mut self.sidecars, (primary.to_owned(), id), present);
        }
        for secret in references(service).filter_map(v1::SecretReference::id) {
            set(&mut self.secret_services, (secret, id), present);
        }
        for address in service.spec.iter().chain(&service.previous_spec).flat_map(|spec| FixedAddress::all_of(spec.task.as_ref())) {
            set(&mut self.fixed_addresses, (address, id), present);
        }
        for address in &service.addresses {
            let Ok(network) = NetworkId::from_slice(&address.network_id) else { continue };
            set(&mut self.network_services, (network, id), present);
            for vip in [&address.ipv4, &address.ipv6].into_iter().filter_map(|bytes| convert::ip("vip", bytes).ok().flatten()) {
                set(&mut self.vips, (network, vip), present);
            }
        }
        for route in service.spec.iter().flat_map(|spec| &spec.routes) {
            let key = (route.host.clone(), route.path.clone());
            if present {
                self.routes.insert(key, id);
            } else {
                self.routes.remove(&key);
            }
        }
        for number in service.mesh_routes.iter().flat_map(v1::MeshRoute::mesh_ports) {
            set(&mut self.in_mesh, id, present);
            if present {
                self.route_ports.insert(number, id);
            } else {
                self.route_ports.remove(&number);
            }
        }
        for port in service.ports.iter().filter(|port| port.published != 0) {
            set(&mut self.ports, (port.published, id), present);
            if port.mode() == v1::PublishMode::Ingress {
                set(&mut self.in_mesh, id, present);
            }
        }
    }

    /// Writes only the indexes that differ: each write copies a path of a map that readers share.
    fn task(&mut self, ids: TaskIds, old: TaskFacts, new: TaskFacts) {
        if old.position != new.position {
            if let Some((slot, sequence)) = old.position {
                self.slots.remove(&(ids.service, slot, sequence));
            }
            if let Some((slot, sequence)) = new.position {
                self.slots.insert((ids.service, slot, sequence), ids.task);
            }
            set(&mut self.template_tasks, (ids.template, ids.task), new.position.is_some());
        }
        if old.pending != new.pending {
            set(&mut self.pending, ids.task, new.pending);
        }
        if old.withdrawn != new.withdrawn {
            set(&mut self.withdrawn, ids.task, new.withdrawn);
        }
        if old.node == new.node {
            return self.recount(ids.service, new.node, old.counts, new.counts);
        }
        for (node, present) in [(old.node, false), (new.node, true)] {
            if let Some(node) = node {
                set(&mut self.node_tasks, (node, ids.task), present);
            }
        }
        self.recount(ids.service, old.node, old.counts, TaskCounts::default());
        self.recount(ids.service, new.node, TaskCounts::default(), new.counts);
    }

    /// Replaces one task's share of a node's counts.
    fn recount(&mut self, service: ServiceId, node: Option<NodeId>, old: TaskCounts, new: TaskCounts) {
        let Some(node) = node.filter(|_| old != new) else { return };
        let [before, after] = replace_share(&mut self.counts, (service, node), old, new).map(|tasks| TaskCounts {
            active: tasks.active.min(1),
            running: tasks.running.min(1),
            serving: tasks.serving.min(1),
            ..TaskCounts::default()
        });
        if before != after {
            replace_share(&mut self.backend_counts, service, before, after);
        }
    }
}

/// Replaces one share of a sum, and returns the sum before and after.
fn replace_share<Key: Ord + Clone>(sums: &mut OrdMap<Key, TaskCounts>, key: Key, old: TaskCounts, new: TaskCounts) -> [TaskCounts; 2] {
    let before = sums.get(&key).copied().unwrap_or_default();
    let after = TaskCounts {
        active: (before.active + new.active).saturating_sub(old.active),
        running: (before.running + new.running).saturating_sub(old.running),
        wanted: (before.wanted + new.wanted).saturating_sub(old.wanted),
        serving: (before.serving + new.serving).saturating_sub(old.serving),
        withdrawn: (before.withdrawn + new.withdrawn).saturating_sub(old.withdrawn),
        digest: before.digest.wrapping_add(new.digest).wrapping_sub(old.digest),
    };
    if after.active == 0 {
        sums.remove(&key);
    } else {
        sums.insert(key, after);
    }
    [before, after]
}
