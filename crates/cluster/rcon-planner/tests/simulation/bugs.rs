//! Bugs that the simulation must find. Most are planted by corrupting what is written to the log.

use rcon_proto::v1::{self, TaskCause, TaskState, op::Op};

use super::workloads::PER_REPLICA;
use crate::harness::log::Log;

/// By then the replicas have written to their volumes.
const SWAP_STEP: u64 = 40;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bug {
    /// The new task of an update starts before the old one has stopped.
    StartsWithoutWaiting,
    /// Updates replace all slots at once.
    IgnoresParallelism,
    /// Nodes seem to have more memory than they do.
    OverstatesCapacity,
    /// A task that failed gets no successor.
    LosesRestarts,
    /// Assignments lack their volumes, so the state machine skips them.
    OmitsVolumes,
    /// The leader knows no volume of any node.
    ForgetsVolumes,
    /// Nodes start a task whatever else runs there.
    IgnoresRivals,
    /// Two replicas get each other's claims.
    SwapsClaims,
    /// A prune removes every volume that no container has.
    PrunesUnasked,
    /// The last status of a task does not say what it has written as it stopped.
    SkipsLastCheck,
    /// Every anonymous volume counts as changed.
    ReportsAllAsChanged,
}

impl Bug {
    pub fn corrupt_state(self, log: &mut Log, step: u64) {
        match self {
            Self::ForgetsVolumes => log.edit_stored(|snapshot| {
                let Some(volumes) = &mut snapshot.volumes else { return };
                (volumes.copies, volumes.claims) = (Vec::new(), Vec::new());
                volumes.inventories.iter_mut().for_each(|inventory| inventory.volumes.clear());
            }),
            Self::SwapsClaims if step == SWAP_STEP => log.edit_stored(|snapshot| {
                let claims = snapshot.volumes.iter_mut().flat_map(|volumes| &mut volumes.claims);
                claims.filter(|claim| claim.name == PER_REPLICA && claim.slot <= 2).for_each(|claim| claim.slot = 3 - claim.slot);
            }),
            _ => {}
        }
    }

    pub fn corrupt_reports(self, reports: &mut [Op]) {
        for op in reports {
            let Op::ReportTask(v1::TaskReport { status: Some(status), .. }) = op else { continue };
            match self {
                Self::SkipsLastCheck if status.state().is_finished() => status.anonymous_volumes.clear(),
                Self::ReportsAllAsChanged => status.anonymous_volumes.iter_mut().for_each(|volume| volume.is_changed = true),
                _ => {}
            }
        }
    }

    pub fn corrupt_plan(self, ops: Vec<Op>) -> Vec<Op> {
        let corrupt = |op: Op| {
            let task = match &op {
                Op::CreateTask(task) => task,
                Op::AssignTask(assign) if self == Self::OmitsVolumes => {
                    return vec![Op::AssignTask(v1::AssignTask { volumes: None, ..assign.clone() })];
                }
                _ => return vec![op],
            };
            match (self, task.origin.as_ref().unwrap().cause()) {
                (Self::StartsWithoutWaiting, TaskCause::Update) => {
                    vec![Op::CreateTask(v1::Task { desired_state: TaskState::Running.into(), ..task.clone() })]
                }
                (Self::LosesRestarts, TaskCause::Restart) => Vec::new(),
                _ => vec![op],
            }
        };
        ops.into_iter().flat_map(corrupt).collect()
    }
}
