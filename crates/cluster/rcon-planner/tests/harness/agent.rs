//! A model of a node's task runner. Starting and stopping take a second each; the image's name says what else a container does:
//!
//! | image | behaviour |
//! |---|---|
//! | `missing` | is rejected |
//! | `not-on-h1` | is rejected by that node |
//! | `unhealthy` | never gets beyond starting |
//! | `hangs` | is withdrawn as unhealthy after two seconds, and keeps running |
//! | `crash` | exits with 1 after two seconds |
//! | `batch` | exits with 0 after two seconds |
//! | `server` | reports that it listens on port 80 |
//! | `loopback` | the same, on its loopback address only |
//! | `stubborn` | takes 100 seconds to stop |

use std::collections::BTreeMap;

use rcon_proto::v1::{self, TaskState, op::Op};
use rcon_state::State;
use rcon_types::TaskId;

use super::log::node_id;

pub struct Agent {
    number: u16,
    pub containers: BTreeMap<TaskId, Container>,
    pub events: Vec<String>,
}

pub struct Container {
    /// The task as the node last heard of it.
    pub task: v1::Task,
    pub image: String,
    pub status: v1::TaskStatus,
    since_ms: u64,
    stopping_since_ms: Option<u64>,
}

impl Container {
    /// Whether its process exists.
    pub fn is_alive(&self) -> bool {
        matches!(self.status.state(), TaskState::Starting | TaskState::Running)
    }

    fn next_status(&mut self, now_ms: u64) -> Option<v1::TaskStatus> {
        let status = |state: TaskState| v1::TaskStatus { state: state.into(), ..Default::default() };
        if self.status.state().is_finished() {
            return None;
        }
        if self.task.is_meant_to_stop() && self.task.withdrawn_revision == 0 {
            let elapsed_ms = now_ms - *self.stopping_since_ms.get_or_insert(now_ms);
            let has_stopped = !self.is_alive() || elapsed_ms >= if self.image == "stubborn" { 100_000 } else { 1_000 };
            return has_stopped.then(|| status(TaskState::Shutdown));
        }
        match (self.status.state(), self.image.as_str(), now_ms - self.since_ms) {
            (TaskState::Unspecified, "missing", _) => Some(v1::TaskStatus { error: "no such image".into(), ..status(TaskState::Rejected) }),
            (TaskState::Unspecified, "not-on-h1", _) if self.task.node() == Some(node_id(1)) => {
                Some(v1::TaskStatus { error: "no space left on device".into(), ..status(TaskState::Rejected) })
            }
            (TaskState::Unspecified, ..) => Some(status(TaskState::Ready)),
            (TaskState::Ready, ..) if self.task.desired_state() > TaskState::Ready => Some(status(TaskState::Starting)),
            (TaskState::Starting, image @ ("server" | "loopback"), 1_000..) => {
                let (ports, loopback) = if image == "server" { (vec![80], Vec::new()) } else { (Vec::new(), vec![80]) };
                let listening = Some(Box::new(v1::ListeningPorts { ports, loopback, ..Default::default() }));
                Some(v1::TaskStatus { listening, ..status(TaskState::Running) })
            }
            (TaskState::Starting, image, 1_000..) if image != "unhealthy" => Some(status(TaskState::Running)),
            (TaskState::Running, "hangs", 2_000..) if !self.status.withdrawn => {
                Some(v1::TaskStatus { withdrawn: true, ..status(TaskState::Running) })
            }
            (TaskState::Running, "crash", 2_000..) => Some(exited(1)),
            (TaskState::Running, "batch", 2_000..) => Some(exited(0)),
            _ => None,
        }
    }
}

fn exited(code: i32) -> v1::TaskStatus {
    let state = if code == 0 { TaskState::Complete } else { TaskState::Failed };
    v1::TaskStatus { state: state.into(), exit_code: Some(code), ..Default::default() }
}

impl Agent {
    pub const fn new(number: u16) -> Self {
        Self { number, containers: BTreeMap::new(), events: Vec::new() }
    }

    /// Takes the node's assignments. A container whose task has finished or is gone is removed.
    pub fn receive(&mut self, state: &State) {
        self.containers.retain(|id, _| state.task(*id).is_some_and(v1::Task::is_active));
        for (id, task) in state.tasks_of_node(node_id(self.number)).filter(|(_, task)| task.is_active()) {
            let container = self.containers.entry(id).or_insert_with(|| {
                let image = state.template_of(task).unwrap().task.as_ref().unwrap().container.as_ref().unwrap().image.clone();
                Container { task: task.clone(), image, status: v1::TaskStatus::default(), since_ms: 0, stopping_since_ms: None }
            });
            container.task.clone_from(task);
        }
    }

    pub fn work(&mut self, now_ms: u64) {
        for container in self.containers.values_mut() {
            while let Some(status) = container.next_status(now_ms) {
                let event = match status.state() {
                    TaskState::Running => Some(if status.withdrawn { "withdrawn" } else { "up" }),
                    TaskState::Rejected => Some("rejected"),
                    state => (state.is_finished() && container.is_alive()).then_some("down"),
                };
                let slot = if container.task.slot == 0 { format!("h{}", self.number) } else { container.task.slot.to_string() };
                self.events.extend(event.map(|event| format!("{event} {slot} {}", container.image)));
                (container.status, container.since_ms) = (status, now_ms);
            }
        }
    }

    /// Ends a container, if it is this node's and alive.
    pub fn exit(&mut self, id: TaskId, code: i32) {
        if let Some(container) = self.containers.get_mut(&id).filter(|container| container.is_alive()) {
            container.status = exited(code);
        }
    }

    /// The reports that the node's assignments do not show yet.
    pub fn reports(&self) -> Vec<Op> {
        let unconfirmed = self.containers.values().filter(|container| container.task.needs(&container.status));
        unconfirmed.map(|container| report(&container.task, container.status.clone())).collect()
    }
}

pub fn report(task: &v1::Task, status: v1::TaskStatus) -> Op {
    Op::ReportTask(v1::TaskReport { task_id: task.id.clone(), node_id: task.node_id.clone(), status: Some(status) })
}
