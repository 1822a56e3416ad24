//! The end of a failed task's log, which is shown with the failure. A log that cannot be read is left out.

use std::time::Duration;

use rcon_compat::service::logs::{LogCursor, has_started};
use rcon_proto::v1::{self, TaskState};
use rcon_rules::text::printable;
use tokio::time::timeout;

use super::frame::{Problem, slots};
use crate::{
    connect::{Agent, answer, request_to},
    verb::service::client,
};

/// Enough for the message above a usual stack trace.
const LINES: usize = 30;
/// Longer lines are cut.
const LINE_BYTES: usize = 500;
/// What is read of a log whose last lines are very long.
const READ_BYTES: usize = 1024 * 1024;
const DEADLINE: Duration = Duration::from_secs(5);

/// The log of the task that made a change fail. `changed` is the service right after that change.
pub async fn of_failure(agent: &Agent, changed: &v1::ServiceView) -> Option<Problem> {
    let request = v1::ListTasksRequest { services: vec![client::id(changed)], ..Default::default() };
    let tasks = timeout(DEADLINE, client::tasks(agent, request)).await.ok()?.ok()?;
    of_task(agent, failed_task(&tasks, changed.service.as_ref()?.updated_ms)?).await
}

/// A current task that has failed as its predecessor did. Its service may keep a command waiting for ever.
pub fn repeated_crash(tasks: &[v1::TaskView]) -> Option<&v1::TaskView> {
    let is_repeated = |task: &v1::Task| task.state() == TaskState::Failed && task.origin.as_ref().is_some_and(|origin| origin.crashes > 0);
    tasks.iter().find(|view| view.current && view.task.as_ref().is_some_and(is_repeated))
}

/// The log of a task, if it has written anything.
pub async fn of_task(agent: &Agent, view: &v1::TaskView) -> Option<Problem> {
    let lines = timeout(DEADLINE, read(agent, view)).await.ok()?.filter(|lines| !lines.is_empty())?;
    Some(Problem { task: printable(&view.name), error: text(&lines), hint: String::new() })
}

/// The newest task with an error, among those since the change and the newest of each slot. One that has ended comes first.
fn failed_task(tasks: &[v1::TaskView], changed_ms: u64) -> Option<&v1::TaskView> {
    let candidates = slots(tasks).flat_map(|slot| slot.iter().enumerate()).filter_map(|(position, view)| {
        let task = view.task.as_ref().filter(|task| position == 0 || task.created_ms >= changed_ms)?;
        let has_error = !task.status.as_ref()?.error.is_empty() && !matches!(task.state(), TaskState::Running | TaskState::Complete);
        (has_error && has_started(task) && !task.has_unfinished_requests()).then_some(((task.state().is_finished(), task.created_ms), view))
    });
    candidates.max_by_key(|(rank, _)| *rank).map(|(_, view)| view)
}

async fn read(agent: &Agent, view: &v1::TaskView) -> Option<Vec<v1::LogChunk>> {
    let node = view.task.as_ref()?.node().filter(|_| view.node_state() != v1::NodeState::Down)?;
    let request = v1::LogsRequest { container: view.container_id.clone(), tail: Some(LINES as u64), ..Default::default() };
    let mut cursor = LogCursor::new(request, READ_BYTES);
    let mut chunks = answer(agent.containers().logs(request_to(Some(node), cursor.resume()))).await.ok()?;
    let (mut lines, mut bytes) = (Vec::new(), 0);
    while bytes < READ_BYTES
        && let Some(chunk) = chunks.message().await.ok()?
    {
        bytes += chunk.data.len();
        lines.extend(cursor.push(chunk));
    }
    lines.extend(cursor.flush());
    Some(lines)
}

fn text(lines: &[v1::LogChunk]) -> String {
    let mut text = "its log ends with:".to_owned();
    for line in &lines[lines.len().saturating_sub(LINES)..] {
        let line = String::from_utf8_lossy(line.data.trim_ascii_end()).replace('\t', "    ");
        let (shown, rest) = line.split_at(line.floor_char_boundary(LINE_BYTES));
        text.extend(["\n  | ", printable(shown).as_str(), if rest.is_empty() { "" } else { "…" }]);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_is_that_of_a_task_which_this_change_has_started() {
        let view = |(state, created_ms): (TaskState, u64)| {
            let status = Some(v1::TaskStatus { state: state.into(), error: "error".to_owned(), ..Default::default() });
            v1::TaskView { task: Some(v1::Task { status, created_ms, assigned_ms: 1, ..Default::default() }), ..Default::default() }
        };
        for (slot, expected) in [
            ([(TaskState::Running, 12), (TaskState::Failed, 11)], Some(11)),
            ([(TaskState::Starting, 12), (TaskState::Failed, 11)], Some(11)),
            ([(TaskState::Rejected, 12), (TaskState::Failed, 5)], None),
            ([(TaskState::Failed, 6), (TaskState::Failed, 5)], Some(6)),
        ] {
            assert_eq!(failed_task(&slot.map(view), 10).map(|view| view.task.as_ref().unwrap().created_ms), expected, "{slot:?}");
        }
    }

    #[test]
    fn log_lines_are_bounded_and_have_no_control_characters() {
        let line = v1::LogChunk { data: format!("\x1b[2Jx{}\r\n", "é".repeat(LINE_BYTES)).into(), ..Default::default() };
        let text = text(&vec![line; 2 * LINES]);
        assert_eq!(text.lines().count(), LINES + 1);
        assert!(text.ends_with("é…") && !text.contains(['\x1b', '\r']), "{text}");
    }
}
