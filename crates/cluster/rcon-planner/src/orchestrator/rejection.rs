//! Sends a task that its node has rejected to another node at once.
//!
//! The cause may well be the node's, such as a full disk, and the task never ran. So neither the restart policy nor an update counts
//! the rejection while other nodes are left to try.

use rcon_proto::v1::{self, TaskCause, TaskState};
use rcon_state::Slot;

use super::{
    slot::SlotPlanner,
    task::{is_rolling, origin, status_ms},
};
use crate::scheduler::check_node;

/// The most rejections in a row that are followed by another try at once. Where all nodes reject a task, the cause is not theirs.
const MAX_RELOCATIONS: u64 = 4;

impl SlotPlanner<'_> {
    /// Creates the newest task once more if it was just rejected and may succeed elsewhere. The scheduler ranks its node last.
    pub fn relocate_rejected(&mut self) -> bool {
        let Some(task) = self.newest().filter(|task| self.may_succeed_elsewhere(task)) else { return false };
        self.create(origin(task).clone());
        true
    }

    /// A rejection is not acknowledged while this manager's clock is behind its time. Until then any node that becomes available may take
    /// the task, so the slot keeps its permit.
    pub fn summarize_open_rejection(&mut self) {
        let Some(task) = self.newest().filter(|task| task.state() == TaskState::Rejected && !task.is_meant_to_stop()) else { return };
        if !self.reached(status_ms(task)) {
            self.decision.depends_on_all_nodes = true;
            self.decision.summary.busy |= is_rolling(origin(task).cause());
        }
    }

    fn may_succeed_elsewhere(&self, task: &v1::Task) -> bool {
        let context = self.context;
        let is_rejected = |task: &v1::Task| task.state() == TaskState::Rejected && task.template_id == context.service.template_id;
        // An acknowledged rejection has been decided, so a node that joins later revives nothing. A rebalance chose its node itself.
        let is_open = is_rejected(task) && !task.is_meant_to_stop() && origin(task).cause() != TaskCause::Rebalance;
        if !is_open || matches!(self.slot, Slot::Node(_)) || self.pin().is_some() || self.live.len() > 1 {
            return false;
        }
        let tries: Vec<&v1::Task> = self.tasks.iter().rev().map(|(_, task)| *task).take_while(|task| is_rejected(task)).collect();
        // Tries that were trimmed from the history cannot be counted.
        let before = self.tasks.iter().rev().nth(tries.len()).map_or(0, |(_, task)| task.sequence);
        let is_untried = |id| tries.iter().all(|task| task.node() != Some(id));
        // The scheduler returns to a node only if no other has room.
        let is_repeated = tries.iter().skip(1).any(|earlier| earlier.node_id == task.node_id);
        !is_repeated
            && task.sequence - before <= MAX_RELOCATIONS
            && context.state.nodes().any(|(id, node)| is_untried(id) && check_node(context.state, context.template, node).is_ok())
    }
}
