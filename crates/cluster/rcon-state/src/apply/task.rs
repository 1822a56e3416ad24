//! Operations on tasks. They come in batches, so one that no longer applies is skipped; only a malformed one is refused.

use std::sync::Arc;

use rcon_proto::{
    convert,
    services::{DEFAULT_TASK_HISTORY, endpoint_id},
    v1::{self, TaskState},
};
use rcon_types::{NetworkId, NodeId, ServiceId, TaskId};

use super::{Halt, Transition};
use crate::{
    ObjectKey, Slot, TaskCounts,
    error::Refusal,
    index::EndpointIds,
    limits::{MAX_SERVICE_PORTS, MAX_STATUS_TEXT},
    migrate::{Rule, is_outdated},
    workloads::TaskIds,
};

impl Transition {
    pub(super) fn create_task(&mut self, asked: &v1::Task) -> Result<(), Halt> {
        let (id, service_id): (TaskId, ServiceId) = (convert::id("task.id", &asked.id)?, convert::id("service_id", &asked.service_id)?);
        let Some(service) = self.state.service(service_id).filter(|service| service.spec_version == asked.spec_version) else {
            return Ok(());
        };
        let is_global = service.spec.as_ref().is_some_and(|spec| spec.mode().is_global());
        let slot = Slot::of(asked);
        let fits_mode = if is_global { matches!(slot, Slot::Node(_)) } else { asked.slot > 0 && asked.node_id.is_empty() };
        if !fits_mode || !matches!(asked.desired_state(), TaskState::Ready | TaskState::Running | TaskState::Complete) {
            return Err(Refusal::invalid("a new task must have the desired state running, and a slot or, in global modes, a node").into());
        }
        let newest = self.state.tasks_of_slot(service_id, slot).next_back().map_or(0, |(_, task)| task.sequence);
        let lost_node = asked.node().is_some_and(|node| self.state.node(node).is_none());
        if asked.sequence != newest + 1 || lost_node || self.state.task(id).is_some() {
            return Ok(());
        }
        let names_template = !asked.template_id.is_empty() && self.state.follows(Rule::SafeUpdates);
        if names_template && self.state.template_of(asked).is_none_or(|template| template.service_id != service.id) {
            return Ok(());
        }
        let task = v1::Task {
            created_ms: self.time_ms,
            template_id: if names_template { &asked.template_id } else { &service.template_id }.clone(),
            desired_ms: self.time_ms,
            status: Some(self.status(TaskState::Pending)),
            assigned_ms: 0,
            running_ms: 0,
            withdrawn_revision: 0,
            pinned_slot: false,
            volumes: Vec::new(),
            devices: Vec::new(),
            primary_task_ids: Vec::new(),
            ..asked.clone()
        };
        if names_template {
            self.restore_addresses(service_id, &task);
        }
        self.write_task(task)
    }

    pub(super) fn set_desired_state(&mut self, set: &v1::SetDesiredState) -> Result<(), Halt> {
        if !matches!(set.state(), TaskState::Running | TaskState::Complete | TaskState::Shutdown | TaskState::Remove) {
            return Err(Refusal::invalid("a desired state advances to running, complete, shutdown or remove").into());
        }
        self.advance_desired_state(convert::id("task_id", &set.task_id)?, set.state())
    }

    pub(super) fn advance_desired_state(&mut self, id: TaskId, desired: TaskState) -> Result<(), Halt> {
        let Some(old) = self.state.task(id).filter(|task| task.desired_state() < desired) else { return Ok(()) };
        let mut task = v1::Task { desired_state: desired.into(), desired_ms: self.time_ms, ..old.clone() };
        self.note_withdrawal(old, &mut task);
        if task.is_meant_to_stop() && task.state() == TaskState::Pending {
            task.status = Some(self.status(TaskState::Shutdown));
        }
        self.write_task(task)
    }

    /// A task that stops serving keeps running until the leader releases it, whoever has ordered that.
    fn note_withdrawal(&self, old: &v1::Task, task: &mut v1::Task) {
        let has_endpoints = self.state.template_of(old).is_some_and(|template| !template.network_ids.is_empty());
        if task.is_serving() {
            task.withdrawn_revision = 0;
        } else if old.is_serving() && has_endpoints {
            task.withdrawn_revision = self.index;
        }
    }

    pub(super) fn release_task(&mut self, id: &[u8]) -> Result<(), Halt> {
        match self.state.task(convert::id("task_id", id)?) {
            Some(task) if task.withdrawn_revision != 0 => self.write_task(v1::Task { withdrawn_revision: 0, ..task.clone() }),
            _ => Ok(()),
        }
    }

    /// The report comes from a node, and is not trusted: whatever makes no sense is skipped or cut.
    pub(super) fn report_task(&mut self, report: &v1::TaskReport) -> Result<(), Halt> {
        let task = TaskId::from_slice(&report.task_id).ok().and_then(|id| self.state.task(id));
        let Some((old, reported)) = task.zip(report.status.as_ref()) else { return Ok(()) };
        if old.node_id != report.node_id || !old.needs(reported) {
            return Ok(());
        }
        let mut status = reported.clone();
        status.time_ms = old.status.as_ref().filter(|old| old.state == status.state).map_or(self.time_ms, |old| old.time_ms);
        for text in [&mut status.error, &mut status.hint] {
            text.truncate(text.floor_char_boundary(MAX_STATUS_TEXT));
        }
        status.listening.iter_mut().for_each(|ports| ports.truncate());
        // The verdict of a change compares the ports of its tasks with those of their predecessors.
        if status.state().is_finished() && status.listening.is_none() && self.state.follows(Rule::Releases) {
            status.listening = old.listening().cloned().map(Box::new);
        }
        status.host_ports.truncate(MAX_SERVICE_PORTS);
        status.host_ports.retain(|port| port.protocol.len() <= "sctp".len() && port.address.len() <= size_of::<u128>());
        if status.anonymous_volumes.is_empty() {
            status.anonymous_volumes = old.anonymous_volumes().to_vec();
        }
        let mut task = v1::Task { status: Some(status), ..old.clone() };
        self.note_withdrawal(old, &mut task);
        let changed = task.changed_volumes().filter(|new| old.changed_volumes().all(|known| known.name != new.name)).cloned().collect();
        self.claim_changed_volumes(&task, changed);
        if task.state() == TaskState::Running && task.running_ms == 0 {
            task.running_ms = self.time_ms.max(1);
        }
        if task.state() == TaskState::Rejected {
            self.unpin_unused(&task)?;
        }
        self.confirm_routes(&task);
        self.write_task(task)
    }

    /// Ends the tasks of a node that is being removed. Those of global services go with it, as their slot does.
    pub(super) fn orphan_tasks(&mut self, node: NodeId) -> Result<(), Halt> {
        let waiting = self.state.pending_tasks().filter(|(_, task)| task.node() == Some(node));
        let ids: Vec<TaskId> = self.state.tasks_of_node(node).chain(waiting).map(|(id, _)| id).collect();
        for id in ids {
            // History that was trimmed by the round before is gone.
            let Some(mut task) = self.state.task(id).cloned() else { continue };
            if !task.state().is_finished() {
                task.status = Some(v1::TaskStatus { error: "its node was removed".to_owned(), ..self.status(TaskState::Orphaned) });
            }
            if task.slot == 0 {
                task.set_desired_state(TaskState::Remove);
            }
            self.write_task(task)?;
        }
        Ok(())
    }

    pub(super) fn status(&self, state: TaskState) -> v1::TaskStatus {
        v1::TaskStatus { state: state.into(), time_ms: self.time_ms, ..v1::TaskStatus::default() }
    }

    /// The only way in which a task changes. Its endpoints and its slot's history follow.
    pub(super) fn write_task(&mut self, mut task: v1::Task) -> Result<(), Halt> {
        let (ids, slot, finished) = (TaskIds::of(&task)?, Slot::of(&task), task.state().is_finished());
        let old = self.state.task(ids.task).map(TaskCounts::of);
        task.version = self.index;
        if finished {
            task.withdrawn_revision = 0;
        }
        if finished || task.is_meant_to_stop() {
            self.services_with_changed_tasks.insert(ids.service);
        }
        let known = |counts: TaskCounts| if self.state.has_failover() { counts } else { TaskCounts { wanted: 0, ..counts } };
        let (before, after) = (known(old.unwrap_or_default()), known(TaskCounts::of(&task)));
        let is_recounted = before.of_ports() != after.of_ports();
        if is_recounted || task.state() == TaskState::Starting {
            self.update_endpoints(ids.task, &task);
        }
        if is_recounted {
            self.settle_claims(&task);
        }
        if before != after && self.state.mesh_service(ids.service).is_some_and(|service| is_recounted || !service.mesh_routes.is_empty()) {
            self.dirty.keys.insert(ObjectKey::Service(ids.service));
        }
        if finished && task.desired_state() == TaskState::Remove {
            return self.delete_task(&task);
        }
        self.dirty.keys.insert(ObjectKey::Task(ids.task));
        // The first task of a slot is alone in it.
        let has_predecessors = old.is_none() && task.sequence > 1;
        self.state.workloads.write_task(ids, Some(task));
        if finished || has_predecessors { self.trim_history(ids.service, slot) } else { Ok(()) }
    }

    fn update_endpoints(&mut self, id: TaskId, task: &v1::Task) {
        let networks = self.state.template_of(task).map(|template| template.network_ids.clone()).unwrap_or_default();
        let Some(node) = task.node() else { return };
        let (serving, awaits_port) = (task.is_serving(), task.awaits_port());
        let is_meant_to_stop = task.is_meant_to_stop() && self.state.has_failover();
        for network in networks.iter().filter_map(|network| NetworkId::from_slice(network).ok()) {
            let ids = EndpointIds { endpoint: endpoint_id(id, network), network, node };
            match self.state.endpoint(ids.endpoint).filter(|endpoint| endpoint.task_id == task.id) {
                Some(_) if !task.is_active() => self.drop_endpoint(ids),
                Some(endpoint)
                    if (endpoint.serving, endpoint.awaits_port, endpoint.is_meant_to_stop) != (serving, awaits_port, is_meant_to_stop) =>
                {
                    let endpoint = v1::Endpoint { version: self.index, serving, awaits_port, is_meant_to_stop, ..endpoint.clone() };
                    self.state.endpoints.insert(ids.endpoint, Arc::new(endpoint));
                    self.endpoint_changed(ids);
                }
                _ => {}
            }
        }
    }

    /// Deletes the oldest finished tasks of a slot that has more than the limit. The newest task always stays.
    fn trim_history(&mut self, service: ServiceId, slot: Slot) -> Result<(), Halt> {
        let limit = self.state.cluster().and_then(|cluster| cluster.task_history_limit).unwrap_or(DEFAULT_TASK_HISTORY).max(1);
        // An outdated node gets only what it has run, and the history is the record of that.
        let is_on_outdated_node = |task: &v1::Task| {
            let node = task.node().and_then(|id| self.state.node(id)).filter(|_| self.state.follows(Rule::OutdatedHistory));
            node.is_some_and(|node| is_outdated(&self.state, node))
        };
        let last_assigned = self.state.tasks_of_slot(service, slot).rfind(|(_, task)| task.assigned_ms != 0);
        let kept = last_assigned.filter(|(_, task)| is_on_outdated_node(task)).map(|(id, _)| id);
        let beyond = self.state.tasks_of_slot(service, slot).rev().skip(limit as usize).filter(|(id, _)| Some(*id) != kept);
        let old: Vec<v1::Task> = beyond.filter(|(_, task)| task.state().is_finished()).map(|(_, task)| task.clone()).collect();
        old.iter().try_for_each(|task| self.delete_task(task))
    }

    fn delete_task(&mut self, task: &v1::Task) -> Result<(), Halt> {
        let ids = TaskIds::of(task)?;
        self.dirty.keys.insert(ObjectKey::Task(ids.task));
        self.state.workloads.write_task(ids, None);
        self.collect_template(ids.service, ids.template);
        Ok(())
    }
}
