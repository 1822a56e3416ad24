//! Runs the planner: gives it each change of the state, and proposes what it decides.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use rcon_planner::{CompactOp, Plan, Planner};
use rcon_raft::Mailbox;
use rcon_state::{ObjectKey, State, migrate};
use rcon_types::{ContainerId, Failure, FailureKind, TaskId};
use sha2::{Digest, Sha256};
use tokio::time::{sleep, timeout};

use crate::{
    limits::{FLUSH_INTERVAL, PLANNER_PAUSE, PLANNER_RETRY, PLANNER_SLEEP},
    random::{self, RandomError},
    shared::Shared,
};

/// Plans for as long as this manager leads.
pub(super) async fn run(shared: Arc<Shared>) {
    loop {
        let Err(failure) = plan_until_failure(&shared).await;
        tracing::debug!(%failure, "restarting the planner");
        sleep(PLANNER_RETRY).await;
    }
}

/// A failed proposal may yet be committed, and a leader without a quorum has heard no node for a while. So after any failure the
/// planner starts as a new leader's does.
async fn plan_until_failure(shared: &Shared) -> Result<std::convert::Infallible, Failure> {
    let now_ms = || shared.replica.consensus().now_ms();
    let mailbox = shared.replica.subscribe_to_all();
    let mut state = shared.replica.read().await?;
    if !migrate::is_plannable(&state) {
        return Err(Failure::new(FailureKind::Unavailable, "the state awaits its migration"));
    }
    let mut worker = Worker { planner: Planner::new(now_ms()), seed: random::id().map_err(RandomError::failure)?, ids: 0 };
    let mut changed = None;
    loop {
        let plan;
        (worker, plan) = worker.plan(state.clone(), changed, now_ms()).await?;
        let revision = shared.replica.propose_in_batches(plan.ops, &state).await?;
        if revision == 0 {
            sleep(PLANNER_PAUSE).await;
        }
        let wait = plan.wake_at_ms.map_or(PLANNER_SLEEP, |at| Duration::from_millis(at.saturating_sub(now_ms())).min(PLANNER_SLEEP));
        let _ = timeout(wait, mailbox.changed()).await;
        changed = catch_up(&mailbox, &mut state, revision).await;
    }
}

/// Advances `state` to at least `revision`, so that the planner sees what became of its operations. Returns the keys that changed.
async fn catch_up(mailbox: &Mailbox, state: &mut State, revision: u64) -> Option<BTreeSet<ObjectKey>> {
    let mut changed = Some(BTreeSet::new());
    loop {
        let newer = match mailbox.take() {
            Some(mut changes) => {
                changed = changed.filter(|_| !changes.everything);
                changed.iter_mut().for_each(|keys| keys.append(&mut changes.keys));
                Some(changes.state)
            }
            None => mailbox.quiet(),
        };
        if let Some(newer) = newer.filter(|newer| newer.revision() > state.revision()) {
            *state = newer;
        }
        if state.revision().0 >= revision {
            return changed;
        }
        let _ = timeout(FLUSH_INTERVAL, mailbox.changed()).await;
    }
}

/// The planner, and the source of its task ids.
struct Worker {
    planner: Planner,
    seed: TaskId,
    ids: u64,
}

impl Worker {
    /// On a thread of its own: placing thousands of tasks must not delay heartbeats.
    async fn plan(mut self, state: State, changed: Option<BTreeSet<ObjectKey>>, now_ms: u64) -> Result<(Self, Plan<CompactOp>), Failure> {
        let planned = rcon_spawn::blocking(move || {
            let mut new_id = || next_task_id(self.seed, &mut self.ids);
            let plan = self.planner.plan_compact(&state, changed.as_ref(), now_ms, &mut new_id);
            plan.ops.iter().for_each(|op| log(&state, op));
            (self, plan)
        });
        planned.await.map_err(|error| Failure::from_error(FailureKind::Internal, &error))
    }
}

/// Skips an id whose container's short id is all digits. That is the default hostname, and resolvers would parse it as an address.
fn next_task_id(seed: TaskId, drawn: &mut u64) -> TaskId {
    loop {
        *drawn += 1;
        let digest = Sha256::new().chain_update(seed.to_bytes()).chain_update(drawn.to_be_bytes()).finalize();
        let id = TaskId::from_bytes(std::array::from_fn(|index| digest[index]));
        if !ContainerId::of_task(id).short().bytes().all(|byte| byte.is_ascii_digit()) {
            return id;
        }
    }
}

fn log(state: &State, op: &CompactOp) {
    use rcon_proto::v1::op::Op;
    let name = |id: &[u8]| Some(state.service(rcon_types::ServiceId::from_slice(id).ok()?)?.spec.as_ref()?.name.as_str());
    let task = |id: &[u8]| TaskId::from_slice(id).map(|id| id.to_string()).unwrap_or_default();
    match op {
        CompactOp::CreateTask(new) => {
            tracing::debug!(service = name(&new.service_id), slot = new.slot, task = task(&new.id), "creating a task")
        }
        CompactOp::SetDesiredState(set) => {
            tracing::debug!(task = task(&set.task_id), desired = ?set.state(), "changing a task's desired state")
        }
        CompactOp::Other(other) => {
            if let Op::UpdateService(update) = &**other {
                tracing::warn!(service = name(&update.service_id), "an update has failed; rolling back");
            }
        }
        CompactOp::AssignTask(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_task_gets_a_hostname_that_is_a_number() {
        let mut drawn = 0;
        let ids: BTreeSet<TaskId> = (0..5000).map(|_| next_task_id(TaskId::from_bytes([1; 16]), &mut drawn)).collect();
        assert_eq!(ids.len(), 5000);
        assert!(drawn > 5000, "about one id in 280 is skipped");
        for id in ids {
            let hostname = ContainerId::of_task(id).short();
            assert!(hostname.parse::<u64>().is_err(), "{hostname}");
        }
    }
}
