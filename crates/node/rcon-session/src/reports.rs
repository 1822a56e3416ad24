//! Which statuses of tasks a session sends, and when. Pure: the time is passed in.
//!
//! A status that belongs in the log is repeated until the assignments show it. The others are sent once a session.

use std::{collections::BTreeMap, time::Duration};

use rcon_proto::{heartbeat::Interval, services::REPORT_BATCH, v1};
use rcon_types::TaskId;
use tokio::time::Instant;

use crate::limits::{REPORT_INTERVAL, REPORT_REPEAT};

/// The statuses of this node's unfinished tasks, as the node sees them.
pub type Statuses = BTreeMap<TaskId, v1::TaskStatus>;

/// Whether each active task has a status.
pub(super) fn are_complete(tasks: &[v1::Task], statuses: &Statuses) -> bool {
    tasks.iter().all(|task| !task.is_active() || status_of(task, statuses).is_some())
}

/// The reports for a session's hello: the ends of tasks that the assignments do not show.
pub(super) fn ended_tasks(tasks: &[v1::Task], statuses: &Statuses) -> Vec<v1::TaskReport> {
    let report = |task: &v1::Task| {
        let status = status_of(task, statuses).filter(|status| status.state().is_finished() && task.needs(status))?;
        Some(v1::TaskReport { task_id: task.id.clone(), status: Some(status.clone()), ..Default::default() })
    };
    tasks.iter().filter_map(report).take(REPORT_BATCH).collect()
}

fn status_of<'a>(task: &v1::Task, statuses: &'a Statuses) -> Option<&'a v1::TaskStatus> {
    statuses.get(&TaskId::from_slice(&task.id).ok()?)
}

/// What one session has sent.
pub(super) struct Outbox {
    sent: BTreeMap<TaskId, (v1::TaskStatus, Instant)>,
    last_look: Instant,
    next_look: Instant,
    /// After this time a status is sent again.
    repeat: Duration,
}

impl Outbox {
    pub(super) fn new(now: Instant) -> Self {
        Self { sent: BTreeMap::new(), last_look: now, next_look: now, repeat: REPORT_REPEAT }
    }

    /// The managers of a large cluster get more time to store a status.
    pub(super) fn set_interval(&mut self, interval: Interval) {
        self.repeat = REPORT_REPEAT * interval.seconds();
    }

    /// When [`Self::take_due`] is to be called next.
    pub(super) fn next_look(&self) -> Instant {
        self.next_look
    }

    /// A status has changed: it is due at once, or with the next batch if one has just been sent.
    pub(super) fn look_soon(&mut self) {
        self.next_look = self.last_look + REPORT_INTERVAL;
    }

    /// Nothing can be sent now.
    pub(super) fn postpone(&mut self, now: Instant) {
        self.last_look = now;
        self.look_soon();
    }

    /// The next batch, which counts as sent.
    pub(super) fn take_due(&mut self, tasks: &[v1::Task], statuses: &Statuses, now: Instant) -> Vec<v1::TaskReport> {
        (self.last_look, self.next_look) = (now, now + self.repeat);
        self.sent.retain(|id, _| statuses.contains_key(id));
        let mut reports = Vec::new();
        for task in tasks.iter().filter(|task| task.is_active()) {
            let Some((&id, status)) = TaskId::from_slice(&task.id).ok().and_then(|id| statuses.get_key_value(&id)) else { continue };
            let is_due = match self.sent.get(&id) {
                Some((sent, at)) if sent == status => task.needs(status) && now >= *at + self.repeat,
                _ => task.needs(status) || status.state() > task.state(),
            };
            if !is_due {
                continue;
            }
            if reports.len() == REPORT_BATCH {
                self.look_soon();
                break;
            }
            self.sent.insert(id, (status.clone(), now));
            reports.push(v1::TaskReport { task_id: task.id.clone(), status: Some(status.clone()), ..Default::default() });
        }
        reports
    }
}

#[cfg(test)]
mod tests {
    use rcon_proto::{convert::id_bytes, v1::TaskState};

    use super::*;

    fn id(number: usize) -> TaskId {
        TaskId::from_bytes((number as u128).to_be_bytes())
    }

    fn status(state: TaskState) -> v1::TaskStatus {
        v1::TaskStatus { state: state.into(), ..Default::default() }
    }

    fn task(number: usize, logged: TaskState) -> v1::Task {
        v1::Task { id: id_bytes(id(number)), desired_state: TaskState::Running.into(), status: Some(status(logged)), ..Default::default() }
    }

    #[test]
    fn a_status_for_the_log_is_repeated_until_the_assignments_show_it() {
        let start = Instant::now();
        let mut outbox = Outbox::new(start);
        let statuses = [(id(1), status(TaskState::Running))].into();
        let mut sent = |logged, repeats| outbox.take_due(&[task(1, logged)], &statuses, start + REPORT_REPEAT * repeats).len();
        assert_eq!([sent(TaskState::Assigned, 0), sent(TaskState::Assigned, 0), sent(TaskState::Assigned, 1)], [1, 0, 1]);
        assert_eq!(sent(TaskState::Running, 2), 0);
    }

    #[test]
    fn a_state_in_between_is_sent_once_and_a_change_at_once() {
        let start = Instant::now();
        let mut outbox = Outbox::new(start);
        let tasks = [task(1, TaskState::Assigned)];
        let mut sent = |state, repeats| outbox.take_due(&tasks, &[(id(1), status(state))].into(), start + REPORT_REPEAT * repeats).len();
        assert_eq!([sent(TaskState::Preparing, 0), sent(TaskState::Preparing, 5), sent(TaskState::Starting, 5)], [1, 0, 1]);
    }

    #[test]
    fn more_statuses_than_fit_in_a_batch_follow_in_the_next() {
        let now = Instant::now();
        let mut outbox = Outbox::new(now);
        let tasks: Vec<_> = (0..=REPORT_BATCH).map(|number| task(number, TaskState::Assigned)).collect();
        let statuses = (0..=REPORT_BATCH).map(|number| (id(number), status(TaskState::Failed))).collect();
        assert_eq!(outbox.take_due(&tasks, &statuses, now).len(), REPORT_BATCH);
        assert_eq!(outbox.next_look(), now + REPORT_INTERVAL);
        assert_eq!(outbox.take_due(&tasks, &statuses, outbox.next_look()).len(), 1);
    }

    #[test]
    fn a_hello_has_only_the_ends_that_the_assignments_lack() {
        let tasks = [task(1, TaskState::Running), task(2, TaskState::Assigned), task(3, TaskState::Failed)];
        let mut statuses = Statuses::from([(id(1), status(TaskState::Failed))]);
        assert!(!are_complete(&tasks, &statuses));
        statuses.insert(id(2), status(TaskState::Running));
        assert!(are_complete(&tasks, &statuses));
        statuses.insert(id(3), status(TaskState::Failed));
        assert_eq!(Vec::from_iter(ended_tasks(&tasks, &statuses).into_iter().map(|report| report.task_id)), [id_bytes(id(1))]);
    }
}
