//! Assigns a task to a node, with its endpoints. What the scheduler relied on is checked again, since its decision may be late.

use std::{collections::BTreeMap, sync::Arc};

use rcon_proto::{
    convert, devices,
    services::{INGRESS_NETWORK, endpoint_id, host_ports, ports_conflict},
    v1::{self, TaskState},
};
use rcon_types::{ContainerId, ContainerName, NetworkId, NodeId, TaskId, network_options::disables_ipv6};

use super::{Halt, Transition, claim::Claimant};
use crate::{Slot, index::EndpointIds, migrate::Rule, workloads::TaskIds};

impl Transition {
    pub(super) fn assign_task(&mut self, assign: &v1::AssignTask) -> Result<(), Halt> {
        let (id, node): (TaskId, NodeId) = (convert::id("task_id", &assign.task_id)?, convert::id("node_id", &assign.node_id)?);
        let Some(mut task) = self.state.task(id).filter(|task| task.state() == TaskState::Pending).cloned() else { return Ok(()) };
        let ids = TaskIds::of(&task)?;
        let Some(template) = self.state.workloads.templates.get(&ids.template).cloned() else { return Ok(()) };
        let uses_claims = self.state.follows(Rule::Claims);
        let needs_pin = !uses_claims && task.slot > 0 && template.task.iter().flat_map(v1::TaskSpec::local_volumes).next().is_some();
        let pin = self.state.pin(ids.service, task.slot).filter(|_| needs_pin);
        if task.node().or(pin).is_some_and(|required| required != node) || !self.accepts(node, &task, &template) {
            return Ok(());
        }
        if self.state.follows(Rule::PlacementCheck) && !self.fits_beside_others(node, &task, &template) {
            return Ok(());
        }
        if self.state.follows(Rule::FixedPlaces) && !self.has_primaries(node, &template, &assign.primary_task_ids) {
            return Ok(());
        }
        let Some(devices) = self.free_devices(node, &template) else { return Ok(()) };
        let needs_claims = uses_claims && task.slot > 0 && template.task.iter().flat_map(v1::TaskSpec::named_volumes).next().is_some();
        let claimant = Claimant { service: &template.service_name, slot: task.slot, node };
        let volumes = match assign.volumes.as_ref().filter(|_| needs_claims || (task.slot > 0 && self.state.has_slot_data())) {
            Some(planned) if self.may_claim(claimant, &planned.volumes) => &planned.volumes[..],
            None if !needs_claims => &[],
            _ => return Ok(()),
        };
        if self.state.anonymous_claims(&template, task.slot).any(|claim| volumes.iter().all(|volume| volume.name != claim.name)) {
            return Ok(());
        }
        let assigned = v1::Task { node_id: assign.node_id.clone(), ..task.clone() };
        let endpoints = match self.new_endpoints(&assigned, &template) {
            Ok(endpoints) => endpoints,
            Err(status) if task.status.as_ref().is_some_and(|old| old.error == status.error) => return Ok(()),
            Err(status) => return self.write_task(v1::Task { status: Some(*status), ..task }),
        };
        let has_alias = self.state.follows(Rule::Traffic) && ContainerName::parse_long(&assign.hostname).is_ok();
        for mut endpoint in endpoints {
            endpoint.aliases.extend(has_alias.then(|| assign.hostname.clone()));
            let ids = EndpointIds::of(&endpoint)?;
            self.state.index.insert_endpoint(ids, &endpoint);
            self.state.endpoints.insert(ids.endpoint, Arc::new(endpoint));
            self.endpoint_changed(ids);
        }
        task = v1::Task { assigned_ms: self.time_ms.max(1), status: Some(self.status(TaskState::Assigned)), devices, ..assigned };
        task.volumes = volumes.iter().filter_map(|volume| self.claim(claimant, volume)).collect();
        if self.state.follows(Rule::FixedPlaces) {
            task.primary_task_ids.clone_from(&assign.primary_task_ids);
        }
        task.pinned_slot = needs_pin && pin.is_none();
        if task.pinned_slot {
            self.state.workloads.pins.insert((ids.service, task.slot), node);
        }
        self.write_task(task)
    }

    /// Whether a node takes new tasks, and has room for the reservations of this one.
    ///
    /// A drained node takes the replacements of slots that cannot leave it. The planner knows which those are, and evicts any other.
    fn accepts(&self, id: NodeId, task: &v1::Task, template: &v1::Template) -> bool {
        let Some((node, description)) = self.state.node(id).and_then(|node| Some((node, node.description.as_ref()?))) else { return false };
        let is_active = match node.availability() {
            v1::Availability::Active | v1::Availability::Unspecified => true,
            v1::Availability::Drain => task.slot > 0 && task.sequence > 1 && self.state.has_failover(),
            v1::Availability::Pause => false,
        };
        if node.state() != v1::NodeState::Ready
            || !is_active
            || description.is_shutting_down
            || !Rule::needed_by(template).is_known_to(node)
        {
            return false;
        }
        let Some(wanted) = reservations(template) else { return true };
        let active = self.state.tasks_of_node(id).filter(|(_, task)| task.is_active());
        let reserved: Vec<&v1::Resources> = active.filter_map(|(_, task)| reservations(self.state.template_of(task)?)).collect();
        let fits = |amount: &dyn Fn(&v1::Resources) -> u64| {
            let total = reserved.iter().fold(amount(wanted), |sum, other| sum.saturating_add(amount(other)));
            amount(wanted) == 0 || total <= description.resources.as_ref().map_or(0, amount)
        };
        fits(&|resources| resources.nano_cpus)
            && fits(&|resources| resources.memory_bytes)
            && wanted
                .generic
                .keys()
                .all(|kind| description.has_device_kind(kind) || fits(&|resources| resources.generic.get(kind).copied().unwrap_or(0)))
    }

    /// Whether `ids` has a task on the node for each primary of the template, in the order of their names, and no other.
    fn has_primaries(&self, node: NodeId, template: &v1::Template, ids: &[bytes::Bytes]) -> bool {
        let service_here = |id: &bytes::Bytes| {
            let task = self.state.task(TaskId::from_slice(id).ok()?).filter(|task| task.assigned_ms != 0 && task.node() == Some(node))?;
            Some(self.state.template_of(task)?.service_name.as_str())
        };
        template.task.iter().flat_map(v1::TaskSpec::primaries).map(Some).eq(ids.iter().map(service_here))
    }

    /// The CDI devices that a task of the template gets on a node; `None` if they are missing or reserved.
    fn free_devices(&self, node: NodeId, template: &v1::Template) -> Option<Vec<v1::CdiDevice>> {
        let Some(spec) = &template.task else { return Some(Vec::new()) };
        let taken = self.state.tasks_of_node(node).filter(|(_, task)| task.is_active()).flat_map(|(_, task)| &task.devices);
        devices::assign(spec, self.state.node(node)?.description.as_ref()?, taken).ok()
    }

    /// Whether the node's tasks leave it its host ports, and a place within `--replicas-max-per-node`.
    ///
    /// As in the scheduler, the tasks of its own slot are no replicas, and a task that is held at READY does not need their ports yet.
    fn fits_beside_others(&self, node: NodeId, task: &v1::Task, template: &v1::Template) -> bool {
        let limit = template.task.as_ref().and_then(|spec| spec.placement.as_ref()).map_or(0, |placement| placement.max_replicas_per_node);
        if limit == 0 && host_ports(template).next().is_none() {
            return true;
        }
        let active = || self.state.tasks_of_node(node).map(|(_, other)| other).filter(|other| other.is_active());
        let is_in_slot = |other: &v1::Task| other.service_id == task.service_id && Slot::of(other) == Slot::of(task);
        let replicas = active().filter(|other| other.service_id == task.service_id && !is_in_slot(other) && !other.is_meant_to_stop());
        let holders = active().filter(|other| !is_in_slot(other) || task.desired_state() != TaskState::Ready);
        let mut taken = holders.filter_map(|other| self.state.template_of(other)).flat_map(host_ports);
        let mut wanted: BTreeMap<u32, Vec<&v1::ServicePort>> = BTreeMap::new();
        host_ports(template).for_each(|port| wanted.entry(port.published).or_default().push(port));
        (limit == 0 || (replicas.count() as u64) < limit)
            && !taken.any(|taken| wanted.get(&taken.published).into_iter().flatten().any(|port| ports_conflict(port, taken)))
    }

    /// An endpoint for each network of the template, or the status that says why the task stays pending.
    ///
    /// The texts are stored, so they are made here and not taken from refusals, whose wording may differ between managers' versions.
    fn new_endpoints(&mut self, task: &v1::Task, template: &v1::Template) -> Result<Vec<v1::Endpoint>, Box<v1::TaskStatus>> {
        let pending = self.status(TaskState::Pending);
        let because = |error: String, hint: &str| Box::new(v1::TaskStatus { error, hint: hint.to_owned(), ..pending.clone() });
        if let Some(awaited) = self.free_fixed_addresses(template) {
            return Err(because(awaited, ""));
        }
        let mut endpoints = Vec::new();
        let Ok(id) = TaskId::from_slice(&task.id) else { return Ok(endpoints) };
        let security = template.task.as_ref().and_then(|task| task.container.as_ref()?.security.as_ref());
        let without_ipv6 =
            self.state.follows(Rule::NetworkOptions) && security.is_some_and(|security| disables_ipv6(&security.sysctls, "all"));
        for network in template.network_ids.iter().filter_map(|network| NetworkId::from_slice(network).ok()) {
            let exists = network != INGRESS_NETWORK || self.ensure_ingress_network().is_ok();
            let Some(name) = self.state.network(network).filter(|_| exists).and_then(|n| n.spec.as_ref()).map(|spec| spec.name.clone())
            else {
                return Err(because(format!("network {network} was removed"), "update the service"));
            };
            let free = self.task_addresses(network, template).ok().filter(|_| self.state.endpoint(endpoint_id(id, network)).is_none());
            let free = free.ok_or_else(|| {
                because(format!("network `{name}` has no free address"), "run fewer tasks on it, or use a network with a larger --subnet")
            })?;
            endpoints.push(v1::Endpoint {
                id: convert::id_bytes(endpoint_id(id, network)),
                version: self.index,
                created_ms: self.time_ms,
                network_id: convert::id_bytes(network),
                node_id: task.node_id.clone(),
                container_id: ContainerId::of_task(id).to_string(),
                name: task.name(&template.service_name),
                task_id: task.id.clone(),
                service_id: task.service_id.clone(),
                slot: task.slot,
                ipv6: if without_ipv6 { Default::default() } else { free.ipv6.clone() },
                without_ipv6,
                ..free
            });
        }
        Ok(endpoints)
    }
}

fn reservations(template: &v1::Template) -> Option<&v1::Resources> {
    template.task.as_ref()?.reservations.as_ref()
}
