//! Takes tasks out of DNS, VIPs and the routing mesh before something on this node stops them.
//!
//! Whoever is about to stop tasks holds a [`Withdrawal`] and waits on it. Their workers report that to the managers, and record here what
//! traffic is left. A task that still runs when the withdrawal is dropped serves again.

use std::{collections::BTreeMap, time::Duration};

use rcon_types::TaskId;
use tokio::{sync::watch, time::timeout};

use crate::limits::WITHDRAWAL;

/// The traffic of a running task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Traffic {
    /// Nodes may send it new connections.
    Open,
    /// It gets no new connections, and is finishing the open ones.
    Draining,
}

/// The tasks that a withdrawal is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// One task.
    Task(TaskId),
    /// All tasks of this node, also those that start meanwhile.
    Node,
}

impl Scope {
    fn contains(self, task: TaskId) -> bool {
        self == Self::Node || self == Self::Task(task)
    }
}

/// The withdrawals that are held on this node. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Withdrawals {
    /// One entry for each [`Withdrawal`].
    held: watch::Sender<Vec<Scope>>,
    /// Without the tasks that have none.
    traffic: watch::Sender<BTreeMap<TaskId, Traffic>>,
}

impl Withdrawals {
    /// Begins to withdraw tasks.
    pub fn request(&self, scope: Scope) -> Withdrawal {
        self.held.send_modify(|held| held.push(scope));
        Withdrawal { withdrawals: self.clone(), scope }
    }

    /// Whether a withdrawal is held for this task.
    #[must_use]
    pub fn is_requested(&self, task: TaskId) -> bool {
        self.held.borrow().iter().any(|scope| scope.contains(task))
    }

    /// Whether all tasks are withdrawn, which only the host's shutdown asks for.
    #[must_use]
    pub fn is_host_stopping(&self) -> bool {
        self.held.borrow().contains(&Scope::Node)
    }

    /// Changes whenever a withdrawal begins or ends.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<Vec<Scope>> {
        self.held.subscribe()
    }

    /// Records what traffic a task has.
    pub fn set_traffic(&self, task: TaskId, traffic: Option<Traffic>) {
        self.traffic.send_if_modified(|all| match traffic {
            Some(traffic) => all.insert(task, traffic) != Some(traffic),
            None => all.remove(&task).is_some(),
        });
    }
}

/// Keeps tasks withdrawn until it is dropped.
#[derive(Debug)]
#[must_use = "the tasks serve again when it is dropped"]
pub struct Withdrawal {
    withdrawals: Withdrawals,
    scope: Scope,
}

impl Withdrawal {
    /// Waits until the tasks get no new connections, and then for at most `drain` until they have finished the open ones.
    pub async fn wait(&self, drain: Duration) {
        let mut traffic = self.withdrawals.traffic.subscribe();
        let in_scope = |task: &TaskId| self.scope.contains(*task);
        let is_closed = |all: &BTreeMap<TaskId, Traffic>| !all.iter().any(|(task, traffic)| in_scope(task) && *traffic == Traffic::Open);
        // Workers give up after `WITHDRAWAL`; this limit is for one that is busy with something else.
        let _ = timeout(WITHDRAWAL * 2, traffic.wait_for(is_closed)).await;
        let _ = timeout(drain, traffic.wait_for(|all| !all.keys().any(in_scope))).await;
    }
}

impl Drop for Withdrawal {
    fn drop(&mut self) {
        self.withdrawals.held.send_modify(|held| {
            if let Some(position) = held.iter().position(|scope| *scope == self.scope) {
                held.swap_remove(position);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use futures::poll;

    use super::*;

    const ONE: TaskId = TaskId::from_bytes([1; 16]);
    const OTHER: TaskId = TaskId::from_bytes([2; 16]);

    #[test]
    fn a_task_is_withdrawn_until_the_last_request_for_it_is_dropped() {
        let withdrawals = Withdrawals::default();
        let requested = || [ONE, OTHER].map(|task| withdrawals.is_requested(task));
        let [first, second, node] = [Scope::Task(ONE), Scope::Task(ONE), Scope::Node].map(|scope| withdrawals.request(scope));
        assert_eq!(requested(), [true, true]);
        drop((node, first));
        assert_eq!(requested(), [true, false]);
        drop(second);
        assert_eq!(requested(), [false, false]);
    }

    #[tokio::test]
    async fn a_withdrawal_waits_for_the_traffic_of_its_own_tasks_alone() {
        let withdrawals = Withdrawals::default();
        withdrawals.set_traffic(OTHER, Some(Traffic::Open));
        let withdrawal = withdrawals.request(Scope::Task(ONE));
        let mut waiting = Box::pin(withdrawal.wait(Duration::from_secs(60)));
        for traffic in [Some(Traffic::Open), Some(Traffic::Draining), None] {
            withdrawals.set_traffic(ONE, traffic);
            assert_eq!(poll!(&mut waiting).is_ready(), traffic.is_none());
        }
    }
}
