//! Keeps one worker for each task that is in the ledger or has left something on this host, and tells it of changes.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use futures::StreamExt;
use rcon_membership::membership::Membership;
use rcon_operations::Operations;
use rcon_proto::{Bytes, v1};
use rcon_session::{
    ledger::{Ledger, Validity},
    reports::Statuses,
};
use rcon_types::{ServiceId, TaskId};
use tokio::{
    sync::watch,
    task::{self, JoinError, JoinSet},
};
use tracing::{Instrument, Span, error, info_span};

use super::{
    executor::{Executor, TaskFiles},
    inputs::{Assigned, Assignment},
    slots::is_leaving,
    worker::Worker,
};

/// Runs this node's tasks. Dropping it leaves their containers as they are.
pub struct Runner {
    executor: Arc<Executor>,
    statuses: watch::Sender<Statuses>,
    assignments: BTreeMap<TaskId, watch::Sender<Assignment>>,
    workers: JoinSet<()>,
    worker_tasks: HashMap<task::Id, TaskId>,
}

impl Runner {
    /// A runner that publishes the statuses of tasks in `statuses`.
    pub fn new(
        operations: Operations,
        membership: Arc<Membership>,
        ledger: Arc<Ledger>,
        files: TaskFiles,
        statuses: watch::Sender<Statuses>,
    ) -> Self {
        let executor = Arc::new(Executor::new(operations, membership, ledger, files));
        Self { executor, statuses, assignments: BTreeMap::new(), workers: JoinSet::new(), worker_tasks: HashMap::new() }
    }

    /// Runs for as long as the agent.
    pub async fn run(mut self) {
        let executor = self.executor.clone();
        let (mut validity, mut sets) = (executor.ledger.validity(), executor.ledger.watch());
        let mut withdrawals = executor.membership.withdrawals().watch();
        let mut changes = executor.operations.containers.task_changes();
        let mut leftovers = [executor.operations.containers.tasks(), executor.markers.tasks(), executor.secret_files.tasks()].concat();
        loop {
            let is_valid = *validity.borrow_and_update();
            let set = sets.borrow_and_update().clone();
            self.distribute(&set, is_valid, std::mem::take(&mut leftovers));
            loop {
                tokio::select! {
                    _ = validity.changed() => break,
                    _ = sets.changed() => break,
                    Ok(()) = withdrawals.changed() => self.wake(None),
                    Some(task) = changes.next() => self.wake(task),
                    Some(ended) = self.workers.join_next_with_id() => if self.forget(ended) { break },
                }
            }
        }
    }

    /// Gives each worker its assignment, and starts the workers that are missing.
    fn distribute(&mut self, set: &v1::Assignments, validity: Validity, leftovers: Vec<TaskId>) {
        let mut next = if validity == Validity::Revoked { BTreeMap::new() } else { assignments(set, validity == Validity::Confirmed) };
        let absent = if validity == Validity::Unconfirmed { Assignment::Unknown } else { Assignment::Removed };
        for id in self.assignments.keys().copied().chain(leftovers) {
            next.entry(id).or_insert_with(|| absent.clone());
        }
        // Before any worker hears of its assignment: that of a new task may act before that of a removed one has looked at its own.
        self.executor.occupancy.set_leaving(next.iter().filter(|(_, assignment)| is_leaving(assignment)).map(|(id, _)| *id).collect());
        let (known, new): (Vec<_>, Vec<_>) = next.into_iter().partition(|(id, _)| self.assignments.contains_key(id));
        // A worker notes its container when it is made, so none runs before all are: it could miss a container of its slot.
        let workers: Vec<_> = new.into_iter().map(|(id, assignment)| self.new_worker(id, assignment)).collect();
        for (id, assignment) in known {
            if let Some(sender) = self.assignments.get(&id).filter(|sender| *sender.borrow() != assignment) {
                sender.send_replace(assignment);
            }
        }
        for (id, worker, span) in workers {
            self.worker_tasks.insert(self.workers.spawn(worker.run().instrument(span)).id(), id);
        }
    }

    fn new_worker(&mut self, id: TaskId, assignment: Assignment) -> (TaskId, Worker, Span) {
        let service = match &assignment {
            Assignment::Assigned(assigned) => ServiceId::from_slice(&assigned.task.service_id).ok(),
            Assignment::Unknown | Assignment::Removed => None,
        };
        let span = info_span!("task", service = service.map(tracing::field::display), task = %id);
        let (sender, receiver) = watch::channel(assignment);
        let worker = Worker::new(id, self.executor.clone(), receiver, self.statuses.clone());
        self.assignments.insert(id, sender);
        (id, worker, span)
    }

    /// Has the workers of a task and of its sidecars, or every worker, look at the containers.
    fn wake(&self, task: Option<TaskId>) {
        let is_sidecar = |assignment: &Assignment, primary: TaskId| match assignment {
            Assignment::Assigned(assigned) => assigned.task.primary_task_ids.iter().any(|id| id[..] == primary.to_bytes()),
            Assignment::Unknown | Assignment::Removed => false,
        };
        for (id, sender) in &self.assignments {
            sender.send_if_modified(|assignment| task.is_none_or(|task| task == *id || is_sidecar(assignment, task)));
        }
    }

    /// Forgets a worker that has ended; whether its task has come back meanwhile and needs a new one.
    fn forget(&mut self, ended: Result<(task::Id, ()), JoinError>) -> bool {
        let worker = ended.as_ref().map_or_else(JoinError::id, |(worker, ())| *worker);
        let Some(id) = self.worker_tasks.remove(&worker) else { return false };
        let last = self.assignments.remove(&id);
        if let Err(error) = &ended {
            error!(task = %id, %error, "the worker of a task has failed; the next change of the assignments replaces it");
        }
        ended.is_ok() && last.is_some_and(|last| *last.borrow() != Assignment::Removed)
    }
}

fn assignments(set: &v1::Assignments, confirmed: bool) -> BTreeMap<TaskId, Assignment> {
    let templates: BTreeMap<&Bytes, _> = set.templates.iter().map(|template| (&template.id, Arc::new(template.clone()))).collect();
    let assignment = |task: &v1::Task| match templates.get(&task.template_id) {
        Some(template) => Assignment::Assigned(Assigned { task: Arc::new(task.clone()), template: template.clone(), confirmed }),
        None => Assignment::Unknown,
    };
    set.tasks.iter().filter_map(|task| Some((TaskId::from_slice(&task.id).ok()?, assignment(task)))).collect()
}
