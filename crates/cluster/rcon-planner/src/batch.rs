//! Collects the operations of one plan, and shows their effects to the scheduler at once, so that later decisions build on them.

use rcon_proto::{
    convert::id_bytes,
    devices,
    v1::{self, TaskState, op::Op},
};
use rcon_rules::task_template;
use rcon_state::{Slot, State};
use rcon_types::{NodeId, TaskId};

use crate::{scheduler::Tables, sidecars::Primaries, volumes};

pub(crate) struct Batch<'a> {
    pub state: &'a State,
    pub primaries: Primaries<'a>,
    pub tables: &'a mut Tables,
    pub new_id: &'a mut dyn FnMut() -> TaskId,
    pub ops: Vec<CompactOp>,
}

/// An operation of a plan. [`Op`] is as large as a service with two specifications, and a plan may have 200,000 operations.
#[derive(Debug, Clone, PartialEq)]
pub enum CompactOp {
    /// [`Op::CreateTask`].
    CreateTask(Box<v1::Task>),
    /// [`Op::AssignTask`].
    AssignTask(v1::AssignTask),
    /// [`Op::SetDesiredState`].
    SetDesiredState(v1::SetDesiredState),
    /// Any other, of which a plan has few.
    Other(Box<Op>),
}

impl From<CompactOp> for Op {
    fn from(op: CompactOp) -> Self {
        match op {
            CompactOp::CreateTask(task) => Self::CreateTask(*task),
            CompactOp::AssignTask(assign) => Self::AssignTask(assign),
            CompactOp::SetDesiredState(set) => Self::SetDesiredState(set),
            CompactOp::Other(op) => *op,
        }
    }
}

impl Batch<'_> {
    /// Gives the task an id and creates it, from the service's current template unless it names another.
    pub fn create(&mut self, service: &v1::Service, task: v1::Task) -> TaskId {
        let id = (self.new_id)();
        let task = v1::Task { id: id_bytes(id), service_id: service.id.clone(), spec_version: service.spec_version, ..task };
        let template_id = if task.template_id.is_empty() { &service.template_id } else { &task.template_id }.clone();
        self.tables.assume(self.state, id, &v1::Task { template_id, ..task.clone() });
        self.ops.push(CompactOp::CreateTask(Box::new(task)));
        id
    }

    pub fn set_desired_state(&mut self, id: TaskId, desired: TaskState) {
        if let Some(task) = self.state.task(id) {
            self.tables.assume(self.state, id, &v1::Task { desired_state: desired.into(), ..task.clone() });
        }
        self.ops.push(CompactOp::SetDesiredState(v1::SetDesiredState { task_id: id_bytes(id), state: desired.into() }));
    }

    pub fn assign(&mut self, id: TaskId, node: NodeId) {
        let (mut volumes, mut hostname, mut primary_task_ids) = (None, String::new(), Vec::new());
        if let Some(task) = self.tables.pending(id) {
            volumes = volumes::planned(self.state, task, node);
            let (taken, mut devices) = (self.tables.reserved_devices(node), Vec::new());
            if let Some((template, node)) = self.state.template_of(task).zip(self.state.node(node)) {
                hostname = task_template::hostname(template, task, node);
                let primaries = self.primaries.tasks(template, Slot::of(task)).unwrap_or_default();
                primary_task_ids.extend(primaries.into_iter().map(|(id, _)| id_bytes(id)));
                // The state makes the same choice when it applies the assignment.
                let asked = template.task.as_ref().zip(node.description.as_ref());
                devices = asked.and_then(|(spec, node)| devices::assign(spec, node, taken).ok()).unwrap_or_default();
            }
            let status = Some(v1::TaskStatus { state: TaskState::Assigned.into(), ..v1::TaskStatus::default() });
            self.tables.assume(self.state, id, &v1::Task { node_id: id_bytes(node), status, devices, ..task.clone() });
        }
        let assign = v1::AssignTask { task_id: id_bytes(id), node_id: id_bytes(node), volumes, hostname, primary_task_ids };
        self.ops.push(CompactOp::AssignTask(assign));
    }

    pub fn set_status(&mut self, service: &v1::Service, status: v1::ServiceStatus) {
        let set = v1::SetServiceStatus { service_id: service.id.clone(), spec_version: service.spec_version, status: Some(status) };
        self.push(Op::SetServiceStatus(set));
    }

    /// Adds an operation that does not concern the scheduler.
    pub fn push(&mut self, op: Op) {
        self.ops.push(CompactOp::Other(Box::new(op)));
    }
}
