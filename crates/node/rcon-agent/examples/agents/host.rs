//! What stands in for a node's host: it applies assignments at once, and reports each task in its desired state.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use rcon_proto::v1::{self, TaskState};
use rcon_session::reports::Statuses;
use rcon_types::{Revision, TaskId};
use tokio::{
    sync::watch,
    time::{Instant, timeout_at},
};

use crate::reach::Reach;

/// What all hosts share.
#[derive(Clone, Default)]
pub struct Hosts(Arc<Mutex<Common>>);

#[derive(Default)]
pub struct Common {
    /// How long a task takes to start.
    pub start_time: Duration,
    /// Present during a measurement.
    pub reach: Option<Reach>,
}

impl Hosts {
    pub fn lock(&self) -> MutexGuard<'_, Common> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub struct Host {
    pub number: usize,
    pub hosts: Hosts,
    pub applied: watch::Sender<Revision>,
    pub statuses: watch::Sender<Statuses>,
    /// When each starting task will run.
    pub starting: BTreeMap<TaskId, Instant>,
}

impl Host {
    pub async fn follow(mut self, mut sets: watch::Receiver<Arc<v1::Assignments>>) {
        loop {
            let changed = match self.starting.values().min() {
                Some(due) => timeout_at(*due, sets.changed()).await.unwrap_or(Ok(())),
                None => sets.changed().await,
            };
            if changed.is_err() {
                return;
            }
            self.apply(&sets.borrow_and_update());
        }
    }

    fn apply(&mut self, set: &v1::Assignments) {
        let (mut common, now, starting) = (self.hosts.lock(), Instant::now(), std::mem::take(&mut self.starting));
        common.reach.iter_mut().for_each(|reach| reach.arrive(self.number, set));
        self.applied.send_if_modified(|applied| std::mem::replace(applied, Revision(set.revision)).0 != set.revision);
        let wanted: Vec<(TaskId, TaskState)> = set.tasks.iter().filter_map(wanted_state).collect();
        self.statuses.send_if_modified(|statuses| {
            statuses.retain(|id, _| wanted.binary_search_by_key(id, |(task, _)| *task).is_ok());
            let mut is_modified = false;
            for (id, state) in wanted {
                if statuses.get(&id).is_some_and(|known| [state, TaskState::Failed].contains(&known.state())) {
                    continue;
                }
                if state == TaskState::Running {
                    let due = starting.get(&id).copied().unwrap_or(now + common.start_time);
                    if due > now {
                        self.starting.insert(id, due);
                        continue;
                    }
                    common.reach.iter_mut().for_each(|reach| reach.report(id, state));
                }
                statuses.insert(id, v1::TaskStatus { state: state.into(), ..Default::default() });
                is_modified = true;
            }
            is_modified
        });
    }
}

/// The state that an unfinished task is to reach.
fn wanted_state(task: &v1::Task) -> Option<(TaskId, TaskState)> {
    let state = match task.desired_state() {
        _ if !task.is_active() => return None,
        _ if task.withdrawn_revision != 0 => TaskState::Running,
        TaskState::Remove => TaskState::Shutdown,
        desired => desired,
    };
    Some((TaskId::from_slice(&task.id).ok()?, state))
}
