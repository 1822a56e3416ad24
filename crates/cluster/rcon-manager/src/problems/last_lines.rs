//! Reads the end of the log of each task that a problem names. These tasks have ended, so each log is read once.

use std::collections::BTreeMap;

use rcon_health::{last_line, problems::Problem, service::Task};
use rcon_rpc::Channel;
use rcon_types::{Failure, FailureKind, MutexExt};
use tokio::{task::JoinSet, time::timeout};

use super::nodes::ANSWER;
use crate::{shared::Shared, verdicts::read_log};

/// The problems that get a line.
const PROBLEMS: usize = 32;

/// Sets `last_line` of the worst problems that name one of `tasks`.
pub(super) async fn add(shared: &Shared, tasks: &[Task], problems: &mut [Problem]) {
    let Ok(daemon) = shared.daemon() else { return };
    let (known, mut lines, mut calls) = (shared.problems.last_lines.locked().clone(), BTreeMap::new(), JoinSet::new());
    for id in problems.iter().filter_map(|problem| problem.task.clone()).take(PROBLEMS) {
        if let Some(line) = known.get(&id) {
            lines.insert(id, line.clone());
        } else if let Some(task) = tasks.iter().find(|task| task.id == id)
            && let Some(channel) = daemon.forwarded_to(&task.node)
        {
            let call = timeout(ANSWER, rcon_spawn::boxed(read(channel, task.container.clone())));
            calls.spawn(async move { (id, call.await) });
        }
    }
    for (id, answer) in calls.join_all().await {
        // Any other failure means that the container is gone, or that its log driver keeps nothing.
        let is_final = |read: &Result<String, Failure>| !read.as_ref().is_err_and(|failure| failure.kind == FailureKind::Unavailable);
        lines.extend(answer.ok().filter(is_final).map(|read| (id, read.unwrap_or_default())));
    }
    for problem in problems {
        if let Some(line) = problem.task.as_ref().and_then(|id| lines.get(id)) {
            problem.last_line.clone_from(line);
        }
    }
    *shared.problems.last_lines.locked() = lines;
}

async fn read(channel: Channel, container: String) -> Result<String, Failure> {
    let log: Vec<u8> = read_log(channel, container).await?.into_iter().flat_map(|line| line.data).collect();
    Ok(last_line::of(&String::from_utf8_lossy(&log)))
}
