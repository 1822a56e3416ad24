//! The leader's loop: gives the [`Table`] each change of the state, and stores what it decides.

use std::{
    convert::Infallible,
    sync::Arc,
    time::{Duration, Instant},
};

use rcon_proto::v1::{self, op::Op};
use rcon_state::migrate;
use rcon_types::{Failure, FailureKind, MutexExt, NodeId};
use tokio::{
    task::JoinSet,
    time::{sleep, timeout},
};

use super::{
    last_lines,
    table::{FailedRelease, Table},
};
use crate::{
    limits::{PLANNER_PAUSE, PLANNER_RETRY, PLANNER_SLEEP},
    services::views::off_runtime,
    shared::Shared,
};

/// After a round the loop pauses for this many times its duration, so that it takes little from the planner.
const PAUSE_FACTOR: u32 = 3;
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
/// The most logs that are read for one write.
const LOGS: usize = 20;

/// Judges for as long as this manager leads.
pub(crate) async fn run(shared: Arc<Shared>) {
    let mut revision = shared.replica.revision();
    // No verdict may be written while a manager of an earlier format is left.
    while !migrate::is_current(&shared.replica.state()) {
        if revision.changed().await.is_err() {
            return;
        }
    }
    loop {
        let Err(failure) = judge_until_failure(&shared).await;
        tracing::debug!(%failure, "could not store a verdict; judging again");
        sleep(PLANNER_RETRY).await;
    }
}

/// A leader without a quorum has heard no node for a while, so after any failure all timers start again.
async fn judge_until_failure(shared: &Arc<Shared>) -> Result<Infallible, Failure> {
    let now_ms = || shared.replica.consensus().now_ms();
    let mailbox = shared.replica.subscribe_to_all();
    let mut table = Table::new(&shared.replica.read().await?, now_ms());
    // Failures are stored beside the loop, as their logs come from nodes. The table repeats those that have to wait for their turn.
    let mut writes: [JoinSet<Result<(), Failure>>; 2] = [JoinSet::new(), JoinSet::new()];
    loop {
        for write in &mut writes {
            write.try_join_next().and_then(Result::ok).transpose()?;
        }
        let (changes, state) = (mailbox.take(), shared.replica.state());
        if let Some(changes) = changes {
            table.notice(&changes, &state, now_ms());
        }
        let mut pause = PLANNER_PAUSE;
        if table.wake_ms().is_some_and(|wake_ms| wake_ms <= now_ms()) {
            let (manager, snapshot, time_ms, started) = (Arc::clone(shared), state.clone(), now_ms(), Instant::now());
            let decisions;
            (table, decisions) = off_runtime(move || {
                let decisions = table.judge(&snapshot, time_ms, &|node| applied_revision(&manager, node));
                (table, decisions)
            })
            .await?;
            pause = (started.elapsed() * PAUSE_FACTOR).clamp(PLANNER_PAUSE, LONGEST_PAUSE);
            if writes[0].is_empty() && !decisions.failed_services.is_empty() {
                writes[0].spawn(rcon_spawn::boxed(fail_services(Arc::clone(shared), decisions.failed_services)));
            }
            if writes[1].is_empty() && !decisions.failed_releases.is_empty() {
                writes[1].spawn(rcon_spawn::boxed(fail_releases(Arc::clone(shared), decisions.failed_releases)));
            }
            shared.replica.propose_in_batches(decisions.serving, &state).await?;
        }
        drop(state);
        sleep(pause).await;
        match table.wake_ms() {
            Some(wake_ms) => {
                let _ = timeout(Duration::from_millis(wake_ms.saturating_sub(now_ms())).min(PLANNER_SLEEP), mailbox.changed()).await;
            }
            None => mailbox.changed().await,
        }
    }
}

fn applied_revision(shared: &Shared, node: NodeId) -> u64 {
    let now = shared.sessions.now();
    let heard = shared.sessions.heard_of(node).or_else(|| shared.liveness.locked().as_ref()?.heard_of(node, now));
    heard.map_or(0, |heard| heard.applied_revision)
}

async fn fail_services(shared: Arc<Shared>, failed: Vec<(v1::SetServiceVerdict, Option<v1::TaskView>)>) -> Result<(), Failure> {
    let (mut reads, mut ops) = (JoinSet::new(), Vec::new());
    for (mut op, task) in failed {
        if task.is_none() || reads.len() >= LOGS {
            ops.push(Op::SetServiceVerdict(op));
            continue;
        }
        let shared = Arc::clone(&shared);
        reads.spawn(async move {
            last_lines::add(&shared, op.verdict.get_or_insert_default(), task).await;
            Op::SetServiceVerdict(op)
        });
    }
    ops.extend(reads.join_all().await);
    shared.replica.propose_in_batches(ops, &shared.replica.state()).await.map(drop)
}

async fn fail_releases(shared: Arc<Shared>, failed: Vec<FailedRelease>) -> Result<(), Failure> {
    for FailedRelease { mut op, task, rolls_back } in failed {
        let verdict = op.verdict.get_or_insert_default();
        last_lines::add(&shared, verdict, task).await;
        if rolls_back {
            match Box::pin(crate::stacks::fail(&shared, &op.stack, op.version, verdict.clone())).await {
                Ok(()) => continue,
                Err(failure) if failure.kind == FailureKind::Conflict => continue,
                Err(failure) if matches!(failure.kind, FailureKind::Unavailable | FailureKind::DeadlineExceeded) => return Err(failure),
                Err(failure) => verdict.notes.push(format!("the stack could not be rolled back: {}", failure.message)),
            }
        }
        tracing::warn!(stack = op.stack.as_str(), reason = verdict.reason.as_str(), "a release has failed");
        shared.replica.propose_in_batches(vec![Op::SetReleaseVerdict(op)], &shared.replica.state()).await?;
    }
    Ok(())
}
