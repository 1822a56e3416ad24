//! Off-site backups in a restic repository. `rcon_planner::backups` decides; nodes do the work, as tasks that a manager sends them.

pub mod api;
pub mod leader;
mod restore;
pub mod settings;

use std::sync::{Mutex, OnceLock, atomic::AtomicBool};

use rcon_planner::backups::{LONGEST_RUN_MS, Schedule};
use rcon_proto::v1::{self, data_task::Task};
use rcon_spawn::BoxFuture;
use rcon_types::{Failure, FailureKind, NodeId};

use crate::shared::Shared;

/// Runs a task on a node, which may be this one. Dropping the future ends the task.
pub type RunDataTask = Box<dyn Fn(NodeId, v1::DataTask) -> BoxFuture<'static, Result<v1::DataOutcome, Failure>> + Send + Sync>;

/// What one manager has for them.
#[derive(Default)]
pub struct Backups {
    pub run_task: OnceLock<RunDataTask>,
    /// Valid only while this manager leads.
    schedule: Mutex<Schedule>,
    requested: tokio::sync::Notify,
    /// The next check reads all data.
    checks_all: AtomicBool,
}

/// Runs a task for which a user waits.
pub async fn run_on(shared: &Shared, node: NodeId, task: Task) -> Result<v1::DataOutcome, Failure> {
    run_within(shared, node, task, LONGEST_RUN_MS).await
}

/// The backups of all clusters, the oldest first.
pub async fn list(shared: &Shared) -> Result<Vec<v1::StoredBackup>, Failure> {
    Ok(run_on(shared, shared.identity.node_id(), Task::List(true)).await?.backups)
}

/// What has failed, why, and the remedy.
fn sentence(failure: Failure) -> String {
    [vec![failure.message], failure.causes].concat().join(": ") + &failure.hint.map(|hint| format!("; {hint}")).unwrap_or_default()
}

async fn list_own(shared: &Shared) -> Result<Vec<v1::StoredBackup>, Failure> {
    let own = shared.identity.cluster_id().to_string();
    Ok(list(shared).await?.into_iter().filter(|backup| backup.cluster_id == own).collect())
}

async fn run_within(shared: &Shared, node: NodeId, task: Task, limit_ms: u64) -> Result<v1::DataOutcome, Failure> {
    let needs_access = !matches!(task, Task::Snapshots(_) | Task::Connect(_));
    let repository = if needs_access { settings::stored(&shared.replica.read().await?)?.access.clone() } else { None };
    let starting = || Failure::new(FailureKind::Unavailable, "this manager is still starting").hint("try again");
    shared.backups.run_task.get().ok_or_else(starting)?(node, v1::DataTask { repository, limit_ms, task: Some(task) }).await
}
