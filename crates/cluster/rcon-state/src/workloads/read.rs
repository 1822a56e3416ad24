//! How services, templates and tasks are read.

use std::sync::Arc;

use imbl::ordmap::DiffItem;
use rcon_proto::v1;
use rcon_types::{NetworkId, NodeId, ServiceId, TaskId, TemplateId};

use super::{Slot, TaskCounts};
use crate::{
    State,
    index::{first, last},
};

impl State {
    /// A service.
    #[must_use]
    pub fn service(&self, id: ServiceId) -> Option<&v1::Service> {
        self.workloads.services.get(&id).map(Arc::as_ref)
    }

    /// All services, in order of their ids.
    pub fn services(&self) -> impl Iterator<Item = (ServiceId, &v1::Service)> {
        self.workloads.services.iter().map(|(id, service)| (*id, service.as_ref()))
    }

    /// The id of the service of a name.
    #[must_use]
    pub fn service_by_name(&self, name: &str) -> Option<ServiceId> {
        self.workloads.index.names.get(name).copied()
    }

    /// The service of a name.
    #[must_use]
    pub fn service_named(&self, name: &str) -> Option<&v1::Service> {
        self.service(self.service_by_name(name)?)
    }

    /// The specification of the service of a name.
    #[must_use]
    pub fn spec_named(&self, name: &str) -> Option<&v1::ServiceSpec> {
        self.service_named(name)?.spec.as_ref()
    }

    /// The services whose specification names a network, in order of their ids.
    pub fn services_of_network(&self, network: NetworkId) -> impl Iterator<Item = (ServiceId, &v1::Service)> {
        let ids = self.workloads.index.network_services.range((network, first())..=(network, last()));
        ids.filter_map(|(_, id)| Some((*id, self.service(*id)?)))
    }

    /// The services whose specification names a primary, in order of their ids.
    pub fn sidecars_of<'a>(&'a self, primary: &str) -> impl Iterator<Item = (ServiceId, &'a v1::Service)> + use<'a> {
        let ids = self.workloads.index.sidecars.range((primary.to_owned(), first())..=(primary.to_owned(), last()));
        ids.filter_map(|(_, id)| Some((*id, self.service(*id)?)))
    }

    /// Whether any specification names a primary.
    #[must_use]
    pub fn has_sidecars(&self) -> bool {
        !self.workloads.index.sidecars.is_empty()
    }

    /// The services that have ports or routes in the routing mesh, in order of their ids.
    pub fn mesh_services(&self) -> impl Iterator<Item = (ServiceId, &v1::Service)> {
        self.workloads.index.in_mesh.iter().filter_map(|id| Some((*id, self.service(*id)?)))
    }

    /// A service, if it has ports or routes in the routing mesh.
    #[must_use]
    pub fn mesh_service(&self, id: ServiceId) -> Option<&v1::Service> {
        self.workloads.index.in_mesh.contains(&id).then(|| self.service(id)).flatten()
    }

    /// The active tasks of a service on a node; `None` if it has none.
    #[must_use]
    pub fn task_counts(&self, service: ServiceId, node: NodeId) -> Option<TaskCounts> {
        self.workloads.index.counts.get(&(service, node)).copied()
    }

    /// Where [`State::task_counts`] differs from an earlier state, in order. What the two states share is not visited.
    pub fn changed_task_counts<'a>(&'a self, earlier: &'a Self) -> impl Iterator<Item = (ServiceId, NodeId)> + 'a {
        earlier.workloads.index.counts.diff(&self.workloads.index.counts).map(|item| match item {
            DiffItem::Add(key, _) | DiffItem::Remove(key, _) | DiffItem::Update { new: (key, _), .. } => *key,
        })
    }

    /// The slot of each task of a service, in order.
    pub fn slots_of_service(&self, service: ServiceId) -> impl Iterator<Item = Slot> + '_ {
        self.workloads.index.slots.range((service, Slot::FIRST, 0)..=(service, Slot::LAST, u64::MAX)).map(|((_, slot, _), _)| *slot)
    }

    /// The nodes that have active tasks of a service, in order of their ids.
    pub fn nodes_of_service(&self, service: ServiceId) -> impl Iterator<Item = (NodeId, TaskCounts)> + '_ {
        self.workloads.index.counts.range((service, first())..=(service, last())).map(|((_, node), counts)| (*node, *counts))
    }

    /// A template.
    #[must_use]
    pub fn template(&self, id: TemplateId) -> Option<&v1::Template> {
        self.workloads.templates.get(&id).map(Arc::as_ref)
    }

    /// All templates, in order of their ids. Those of a removed service stay while it has tasks.
    pub fn templates(&self) -> impl Iterator<Item = &v1::Template> {
        self.workloads.templates.values().map(Arc::as_ref)
    }

    /// The template of a task. Every stored task has one.
    #[must_use]
    pub fn template_of(&self, task: &v1::Task) -> Option<&v1::Template> {
        self.template(TemplateId::from_slice(&task.template_id).ok()?)
    }

    /// A task.
    #[must_use]
    pub fn task(&self, id: TaskId) -> Option<&v1::Task> {
        self.workloads.tasks.get(&id).map(Arc::as_ref)
    }

    /// All tasks, in order of their ids.
    pub fn tasks(&self) -> impl Iterator<Item = (TaskId, &v1::Task)> {
        self.workloads.tasks.iter().map(|(id, task)| (*id, task.as_ref()))
    }

    /// The tasks of a service by slot, oldest first within a slot.
    pub fn tasks_of_service(&self, service: ServiceId) -> impl DoubleEndedIterator<Item = (TaskId, &v1::Task)> {
        self.tasks_of_slots(service, Slot::FIRST, Slot::LAST)
    }

    /// The tasks of a slot, oldest first.
    pub fn tasks_of_slot(&self, service: ServiceId, slot: Slot) -> impl DoubleEndedIterator<Item = (TaskId, &v1::Task)> {
        self.tasks_of_slots(service, slot, slot)
    }

    /// The tasks that were assigned to a node, finished ones included, in order of their ids.
    pub fn tasks_of_node(&self, node: NodeId) -> impl Iterator<Item = (TaskId, &v1::Task)> {
        self.workloads.index.node_tasks.range((node, first())..=(node, last())).filter_map(|(_, id)| self.keyed_task(*id))
    }

    /// The tasks of a template, finished ones included, in order of their ids.
    pub fn tasks_of_template(&self, template: TemplateId) -> impl Iterator<Item = (TaskId, &v1::Task)> {
        self.workloads.index.template_tasks.range((template, first())..=(template, last())).filter_map(|(_, id)| self.keyed_task(*id))
    }

    /// The tasks that wait for the scheduler, in order of their ids.
    pub fn pending_tasks(&self) -> impl Iterator<Item = (TaskId, &v1::Task)> {
        self.workloads.index.pending.iter().filter_map(|id| self.keyed_task(*id))
    }

    /// The tasks that get no more traffic and wait for permission to stop, in order of their ids.
    pub fn withdrawn_tasks(&self) -> impl Iterator<Item = (TaskId, &v1::Task)> {
        self.workloads.index.withdrawn.iter().filter_map(|id| self.keyed_task(*id))
    }

    fn tasks_of_slots(&self, service: ServiceId, from: Slot, to: Slot) -> impl DoubleEndedIterator<Item = (TaskId, &v1::Task)> {
        self.workloads.index.slots.range((service, from, 0)..=(service, to, u64::MAX)).filter_map(|(_, id)| self.keyed_task(*id))
    }

    fn keyed_task(&self, id: TaskId) -> Option<(TaskId, &v1::Task)> {
        self.task(id).map(|task| (id, task))
    }
}
