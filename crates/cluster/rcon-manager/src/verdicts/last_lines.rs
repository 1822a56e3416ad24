//! The end of a failed task's log, which is shown with the failure. A log that cannot be read is left out.

use std::time::Duration;

use rcon_compat::service::{
    logs::{LogCursor, has_started},
    progress::is_well,
};
use rcon_proto::v1::{self, TaskState};
use rcon_rpc::{Channel, status_to_failure, v1::containers_client::ContainersClient};
use rcon_rules::text::printable;
use rcon_state::{Slot, State};
use rcon_types::{Failure, ServiceId};
use tokio::time::timeout;

use super::stalls::crashes;
use crate::{services::tasks, shared::Shared};

/// Enough for the message above a usual stack trace.
const LINES: usize = 30;
/// Longer lines are cut.
const LINE_BYTES: usize = 500;
/// The limit of `Verdict.log`. Earlier lines are left out.
const LOG_BYTES: usize = 2_048;
/// What is read of a log whose last lines are very long.
const READ_BYTES: usize = 1024 * 1024;
/// A rollback waits for the log.
const DEADLINE: Duration = Duration::from_secs(2);

/// The newest task with an error, among those since a change and the newest of each slot. One that has ended comes first. With
/// `or_serving`, as for a route that does not answer, a task that runs will do.
pub(super) fn failed_task(state: &State, id: ServiceId, spec_version: u64, or_serving: bool) -> Option<v1::TaskView> {
    let is_newest = |task: &v1::Task| state.tasks_of_slot(id, Slot::of(task)).next_back().is_some_and(|(_, newest)| newest.id == task.id);
    let has_error = |task: &v1::Task| task.status.as_ref().is_some_and(|status| !status.error.is_empty()) && !is_well(task);
    let candidates = state.tasks_of_service(id).filter(|(_, task)| {
        let has_failed = has_error(task) && has_started(task) && !task.has_unfinished_requests();
        if or_serving { task.is_serving() } else { has_failed && (task.spec_version >= spec_version || is_newest(task)) }
    });
    candidates.max_by_key(|(_, task)| (task.state().is_finished(), task.created_ms)).map(|(id, task)| tasks::view(state, id, task))
}

/// A current task that has failed as its predecessor did.
pub(super) fn repeated_crash(tasks: &[v1::TaskView]) -> Option<&v1::TaskView> {
    let is_repeated = |task: &v1::Task| task.state() == TaskState::Failed && crashes(task) > 0;
    tasks.iter().find(|view| view.current && view.task.as_ref().is_some_and(is_repeated))
}

/// Gives a verdict its task and that task's log.
pub(super) async fn add(shared: &Shared, verdict: &mut v1::Verdict, task: Option<v1::TaskView>) {
    if let Some(task) = task {
        verdict.log = of_task(shared, &task).await;
        verdict.task = task.name;
    }
}

/// Lines without control characters; empty if the task has written nothing.
pub(super) async fn of_task(shared: &Shared, view: &v1::TaskView) -> String {
    text(&read(shared, view).await.unwrap_or_default())
}

async fn read(shared: &Shared, view: &v1::TaskView) -> Option<Vec<v1::LogChunk>> {
    let node = view.task.as_ref()?.node().filter(|_| view.node_state() != v1::NodeState::Down)?;
    let channel = shared.daemon().ok()?.forwarded_to(&node.to_string())?;
    timeout(DEADLINE, Box::pin(read_log(channel, view.container_id.clone()))).await.ok()?.ok()
}

/// The last lines of a container's log.
pub(crate) async fn read_log(channel: Channel, container: String) -> Result<Vec<v1::LogChunk>, Failure> {
    let mut client = ContainersClient::new(channel);
    let mut cursor = LogCursor::new(v1::LogsRequest { container, tail: Some(LINES as u64), ..Default::default() }, READ_BYTES);
    let mut chunks = client.logs(cursor.resume()).await.map_err(status_to_failure)?.into_inner();
    let (mut lines, mut bytes) = (Vec::new(), 0);
    while bytes < READ_BYTES
        && let Some(chunk) = chunks.message().await.map_err(status_to_failure)?
    {
        bytes += chunk.data.len();
        lines.extend(cursor.push(chunk));
    }
    lines.extend(cursor.flush());
    Ok(lines)
}

fn text(lines: &[v1::LogChunk]) -> String {
    let mut text = String::new();
    for line in lines.iter().rev().take(LINES) {
        let line = printable(&String::from_utf8_lossy(line.data.trim_ascii_end()).replace('\t', "    "));
        let (shown, rest) = line.split_at(line.floor_char_boundary(LINE_BYTES));
        let line = format!("{shown}{}\n", if rest.is_empty() { "" } else { "…" });
        if text.len() + line.len() > LOG_BYTES {
            break;
        }
        text.insert_str(0, &line);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_lines_are_bounded_and_have_no_control_characters() {
        let line = |text: String| v1::LogChunk { data: text.into(), ..Default::default() };
        let numbers: Vec<_> = (0..2 * LINES).map(|number| line(format!("{number}\n"))).collect();
        assert_eq!(text(&numbers).lines().collect::<Vec<_>>(), (LINES..2 * LINES).map(|number| number.to_string()).collect::<Vec<_>>());
        let text = text(&vec![line(format!("\x1b[2Jx{}\r\n", "é".repeat(LINE_BYTES))); 2 * LINES]);
        assert!(text.len() <= LOG_BYTES && text.ends_with("é…\n") && !text.contains(['\x1b', '\r']), "{text}");
    }
}
