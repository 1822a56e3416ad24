//! Carries out the managers' data tasks: snapshots, backups, restores and the upkeep of the repository.

mod back_up;
mod remote;
mod restore;

use std::{sync::Arc, time::Duration};

use rcon_engine::Engine;
use rcon_membership::volume_inventory::VolumeInventory;
use rcon_peers::client::Peers;
use rcon_proto::v1::{self, data_task::Task};
use rcon_repository::{Client, Launcher};
use rcon_session::ledger::Ledger;
use rcon_types::{Failure, FailureKind, NodeId};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

pub(crate) use self::remote::Calls;
use crate::{limits::DATA_TASK, standby};

/// Runs data tasks on this node and on others.
#[derive(Clone)]
pub struct DataTasks {
    pub(crate) engine: Engine,
    pub(crate) launcher: Launcher,
    pub(crate) peers: Peers,
    pub(crate) ledger: Arc<Ledger>,
    pub(crate) inventory: VolumeInventory,
    pub(crate) calls: Calls,
    /// Ends all tasks on this node.
    pub(crate) stop: CancellationToken,
}

/// One task on this node. It is never dropped halfway: `stop` makes its current step fail, and it cleans up as after any failure.
#[derive(Clone)]
struct Job {
    node: DataTasks,
    access: v1::RepositoryAccess,
    stop: CancellationToken,
}

impl DataTasks {
    /// Starts the processes that work on a repository.
    pub fn launcher(&self) -> &Launcher {
        &self.launcher
    }

    /// Runs a task on a node, or on this one without any. The task ends when its limit passes or the future is dropped.
    pub async fn run_on(&self, node: Option<NodeId>, task: v1::DataTask) -> Result<v1::DataOutcome, Failure> {
        let (limit, own) = (Duration::from_millis(task.limit_ms).min(DATA_TASK), self.peers.members().own().map(|own| own.node_id()));
        let running = match node.filter(|node| Some(*node) != own) {
            Some(other) => rcon_spawn::boxed(self.call(other, task)),
            None => rcon_spawn::boxed(self.run_here(task)),
        };
        let late = Failure::new(FailureKind::DeadlineExceeded, format!("the node has not finished within {} s", limit.as_secs()));
        timeout(limit, running).await.map_err(|_| late.hint("check its disk, and its connection to the repository"))?
    }

    async fn run_here(&self, task: v1::DataTask) -> Result<v1::DataOutcome, Failure> {
        let job = Job { node: self.clone(), access: task.repository.unwrap_or_default(), stop: self.stop.child_token() };
        let _ends_with_caller = job.stop.clone().drop_guard();
        let running = rcon_spawn::task(job.run(task.task.ok_or_else(|| invalid("the task is empty"))?));
        running.await.map_err(|error| Failure::from_error(FailureKind::Internal, &error))?
    }
}

impl Job {
    async fn run(self, task: Task) -> Result<v1::DataOutcome, Failure> {
        let (DataTasks { engine, launcher, ledger, .. }, mut outcome) = (&self.node, v1::DataOutcome::default());
        match task {
            Task::Snapshots(task) => outcome = self.step(standby::run_snapshot_task(engine, ledger.replica_orders(), task)).await?,
            Task::BackUp(task) => outcome.backups = Box::pin(self.back_up(task)).await?,
            Task::Restore(task) => outcome = Box::pin(self.restore(task)).await?,
            Task::Connect(login) => outcome.repository = Some(self.step(launcher.connect(&login, true)).await?),
            Task::List(_) => outcome.backups = self.step(self.open().await?.list()).await?,
            Task::Maintain(task) => outcome.damage = self.step(self.open().await?.maintain(&task)).await?,
        }
        Ok(outcome)
    }

    async fn open(&self) -> Result<Client, Failure> {
        self.step(self.node.launcher.open(&self.access)).await
    }

    /// Runs work that may be dropped at any point.
    fn step<'a, T: Send + 'a>(
        &'a self,
        work: impl Future<Output = Result<T, Failure>> + Send + 'a,
    ) -> rcon_spawn::BoxFuture<'a, Result<T, Failure>> {
        let interrupted = || Err(Failure::new(FailureKind::Unavailable, "the task was interrupted").hint("try again"));
        Box::pin(async move { self.stop.run_until_cancelled(work).await.unwrap_or_else(interrupted) })
    }
}

fn invalid(message: impl Into<String>) -> Failure {
    Failure::new(FailureKind::InvalidArgument, message)
}
