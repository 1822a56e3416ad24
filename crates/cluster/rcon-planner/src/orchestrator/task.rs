//! What the stored states and times of a task say about its life.

use std::sync::LazyLock;

use rcon_proto::v1::{self, NodeState, TaskCause, TaskState, op::Op};
use rcon_state::State;

/// The warning of a task that the leader has withdrawn.
const NODE_DOWN: &str = "its node is down";

/// How and when a task ended, or began to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct End {
    pub time_ms: u64,
    /// False if the leader stopped it or gave it up, or its node stopped it for a reason of its own.
    pub by_itself: bool,
}

/// `None` while the task is meant to run and has not finished.
///
/// A task that ends by itself gets the desired state SHUTDOWN afterwards, so the order of the two times tells the cases apart.
pub(super) fn end(task: &v1::Task) -> Option<End> {
    let (state, time_ms) = (task.state(), status_ms(task));
    if task.is_meant_to_stop() && (!state.is_finished() || state == TaskState::Shutdown || task.desired_ms < time_ms) {
        Some(End { time_ms: task.desired_ms, by_itself: false })
    } else {
        state.is_finished().then_some(End { time_ms, by_itself: !matches!(state, TaskState::Orphaned | TaskState::Shutdown) })
    }
}

/// Whether its node has taken a running task out of service. It does so with an unhealthy one long before that has ended.
pub(crate) fn is_withdrawn_by_node(task: &v1::Task) -> bool {
    let is_by_leader = task.status.as_ref().is_some_and(|status| status.error == NODE_DOWN);
    task.state() == TaskState::Running && !task.is_meant_to_stop() && !task.is_serving() && !is_by_leader
}

/// Takes a running task out of service in the name of its node, which is down. The node's next report undoes that.
pub(super) fn withdrawal(task: &v1::Task) -> Op {
    let logged = task.status.clone().unwrap_or_default();
    let status = v1::TaskStatus { withdrawn: true, error: NODE_DOWN.to_owned(), hint: String::new(), ..logged };
    Op::ReportTask(v1::TaskReport { task_id: task.id.clone(), node_id: task.node_id.clone(), status: Some(status) })
}

pub(crate) fn is_on_down_node(state: &State, task: &v1::Task) -> bool {
    task.node().and_then(|id| state.node(id)).is_some_and(|node| node.state() == NodeState::Down)
}

pub(super) fn status_ms(task: &v1::Task) -> u64 {
    task.status.as_ref().map_or(0, |status| status.time_ms)
}

pub(super) fn origin(task: &v1::Task) -> &v1::TaskOrigin {
    static NONE: LazyLock<v1::TaskOrigin> = LazyLock::new(v1::TaskOrigin::default);
    task.origin.as_ref().unwrap_or_else(|| &NONE)
}

/// Whether a task of this cause replaces another by the update order and parallelism.
pub(super) const fn is_rolling(cause: TaskCause) -> bool {
    matches!(cause, TaskCause::Update | TaskCause::Drain | TaskCause::Rebalance)
}

/// Why a task ended, for people.
pub(super) fn describe_end(task: &v1::Task) -> String {
    match &task.status {
        // The error of a task that has completed is a warning.
        Some(status) if !status.error.is_empty() && status.state() != TaskState::Complete => status.error.clone(),
        Some(v1::TaskStatus { exit_code: Some(code), .. }) => format!("exited with code {code}"),
        _ => "ended early".to_owned(),
    }
}
