//! The statuses that nodes report on the sessions of this manager.
//!
//! Those that decisions need are proposed in batches. The states in between stay in memory, for whoever lists tasks. Nothing is retried
//! here: a node repeats a status until its assignments show it.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use rcon_proto::{Message, convert, services::REPORT_BATCH, v1};
use rcon_state::{State, limits::MAX_STATUS_TEXT, migrate};
use rcon_types::{MutexExt, NodeId, TaskId};
use tokio::{
    sync::Notify,
    time::{sleep, timeout},
};

use crate::{
    limits::{FLUSH_INTERVAL, HELLO_REPORTS, HELLO_REPORTS_POLL, STATUS_BYTES, STATUS_SWEEP},
    shared::Shared,
};

/// At most one entry for each task of the state in either map.
#[derive(Debug, Default)]
pub struct TaskReports {
    to_propose: Mutex<BTreeMap<TaskId, v1::TaskReport>>,
    in_memory: Mutex<BTreeMap<TaskId, v1::TaskStatus>>,
    arrived: Notify,
}

/// Becomes an operation only when its batch is proposed: an operation is several times as large, and 100,000 reports may be waiting.
#[derive(Debug, PartialEq)]
struct Report(v1::TaskReport);

impl From<Report> for v1::op::Op {
    fn from(Report(report): Report) -> Self {
        Self::ReportTask(report)
    }
}

impl TaskReports {
    /// Takes what a node reports. It speaks for its own tasks alone.
    pub fn take(&self, state: &State, node: NodeId, reports: Vec<v1::TaskReport>) {
        for report in reports.into_iter().take(REPORT_BATCH) {
            let (Ok(id), Some(mut status)) = (TaskId::from_slice(&report.task_id), report.status) else { continue };
            let Some(task) = state.task(id).filter(|task| task.node() == Some(node)) else { continue };
            for text in [&mut status.error, &mut status.hint] {
                text.truncate(text.floor_char_boundary(MAX_STATUS_TEXT));
            }
            migrate::restrict_status(state, &mut status);
            if status.encoded_len() > STATUS_BYTES {
                continue;
            }
            if task.needs(&status) {
                let report = v1::TaskReport { task_id: report.task_id, node_id: convert::id_bytes(node), status: Some(status) };
                self.to_propose.locked().insert(id, report);
                self.arrived.notify_one();
            } else if is_ahead(&status, task) {
                self.in_memory.locked().insert(id, status);
            }
        }
    }

    /// The statuses of these tasks that are only in memory.
    pub fn in_memory(&self, tasks: impl IntoIterator<Item = TaskId>) -> Vec<v1::TaskReport> {
        let known = self.in_memory.locked();
        let report = |id: TaskId| {
            Some(v1::TaskReport { task_id: convert::id_bytes(id), status: Some(known.get(&id)?.clone()), ..v1::TaskReport::default() })
        };
        tasks.into_iter().filter_map(report).collect()
    }

    /// The reports that are still news in `state`.
    fn drain(&self, state: &State) -> Vec<Report> {
        let is_news =
            |id: TaskId, report: &v1::TaskReport| state.task(id).zip(report.status.as_ref()).is_some_and(|(task, new)| task.needs(new));
        let reports = std::mem::take(&mut *self.to_propose.locked());
        reports.into_iter().filter(|(id, report)| is_news(*id, report)).map(|(_, report)| Report(report)).collect()
    }

    fn forget_outdated(&self, state: &State) {
        self.in_memory.locked().retain(|id, status| state.task(*id).is_some_and(|task| is_ahead(status, task)));
    }
}

/// Whether a status that is not stored says more than the stored one.
pub fn is_ahead(status: &v1::TaskStatus, task: &v1::Task) -> bool {
    task.is_active() && task.state() < status.state() && status.state() < v1::TaskState::Running
}

/// Stores the ends of serving tasks from a hello: once a node that was down is ready, they would get traffic again. This replica may not
/// know yet that the node was down, so its state is not asked.
///
/// Waits at most [`HELLO_REPORTS`], as managers without a quorum serve sessions too.
pub async fn store_before_ready(shared: &Shared, node: NodeId, mut reports: Vec<v1::TaskReport>) {
    reports.truncate(REPORT_BATCH);
    let serves = |state: &State, report: &v1::TaskReport| {
        TaskId::from_slice(&report.task_id).ok().and_then(|id| state.task(id)).is_some_and(v1::Task::is_serving)
    };
    let stored = async {
        loop {
            let state = shared.replica.state();
            reports.retain(|report| serves(&state, report));
            if reports.is_empty() {
                return;
            }
            // Each time, since a proposal that fails drops its reports.
            shared.task_reports.take(&state, node, reports.clone());
            sleep(HELLO_REPORTS_POLL).await;
        }
    };
    let _ = timeout(HELLO_REPORTS, stored).await;
}

/// Proposes reports for ever: at once after idleness, then at most once in [`FLUSH_INTERVAL`].
pub async fn propose_loop(shared: Arc<Shared>) {
    let reports = &shared.task_reports;
    let mut swept = shared.sessions.now();
    loop {
        let _ = timeout(STATUS_SWEEP, reports.arrived.notified()).await;
        let state = shared.replica.state();
        if let Err(failure) = shared.replica.propose_in_batches(reports.drain(&state), &state).await {
            tracing::debug!(%failure, "could not store task statuses; their nodes will resend them");
        }
        if shared.sessions.now() >= swept.after(STATUS_SWEEP) {
            reports.forget_outdated(&state);
            swept = shared.sessions.now();
        }
        drop(state);
        sleep(FLUSH_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use rcon_proto::v1::TaskState;
    use rcon_types::Role;

    use super::*;
    use crate::fixture::Fixture;

    #[test]
    fn only_what_decisions_need_is_proposed_and_only_for_the_nodes_own_tasks() {
        let mut fixture = Fixture::new();
        let [own, other] = [2, 3].map(|number| fixture.add_node(number, Role::Worker));
        let service = fixture.add_service("web", &[], None);
        let task = fixture.assign_task(service, 1, own);
        let report = |state: TaskState| {
            let status = Some(v1::TaskStatus { state: state.into(), ..Default::default() });
            vec![v1::TaskReport { task_id: convert::id_bytes(task), node_id: convert::id_bytes(own), status }]
        };
        let reports = TaskReports::default();
        reports.take(&fixture.state, other, report(TaskState::Failed));
        reports.take(&fixture.state, own, report(TaskState::Preparing));
        assert_eq!(reports.drain(&fixture.state), []);
        assert_eq!(reports.in_memory([task])[0].status, report(TaskState::Preparing)[0].status);

        reports.take(&fixture.state, own, report(TaskState::Running));
        fixture.apply(reports.drain(&fixture.state).into_iter().map(Into::into).collect());
        assert_eq!(fixture.state.task(task).unwrap().state(), TaskState::Running);
        reports.take(&fixture.state, own, report(TaskState::Running));
        reports.forget_outdated(&fixture.state);
        assert_eq!((reports.drain(&fixture.state), reports.in_memory([task])), (vec![], vec![]));
    }
}
