//! Bugs that the simulation must find. They are planted by corrupting what is written to the log.

use rcon_proto::v1::{self, TaskCause, TaskState, op::Op};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bug {
    /// The new task of an update starts before the old one has stopped.
    StartsWithoutWaiting,
    /// Updates replace all slots at once.
    IgnoresParallelism,
    /// Nodes seem to have more memory than they do.
    OverstatesCapacity,
    /// A slot loses its pin with each new task.
    ForgetsPins,
    /// A task that failed gets no successor.
    LosesRestarts,
}

impl Bug {
    pub fn corrupt_plan(self, ops: Vec<Op>) -> Vec<Op> {
        let corrupt = |op: Op| {
            let Op::CreateTask(task) = &op else { return vec![op] };
            match (self, task.origin.as_ref().unwrap().cause()) {
                (Self::StartsWithoutWaiting, TaskCause::Update) => {
                    vec![Op::CreateTask(v1::Task { desired_state: TaskState::Running.into(), ..task.clone() })]
                }
                (Self::ForgetsPins, _) => {
                    vec![Op::PinSlot(v1::SlotPin { service_id: task.service_id.clone(), slot: task.slot, ..Default::default() }), op]
                }
                (Self::LosesRestarts, TaskCause::Restart) => Vec::new(),
                _ => vec![op],
            }
        };
        ops.into_iter().flat_map(corrupt).collect()
    }
}
