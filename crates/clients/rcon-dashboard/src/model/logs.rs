//! Log lines, and the choice of the logs to follow.

use std::{
    cmp::Reverse,
    collections::{BTreeSet, VecDeque},
};

use rcon_health::{cluster::Cluster, service::Task};
use rcon_proto::v1;
use serde::Serialize;

use crate::limits;

/// The tasks of a service whose logs can be read now, or `only` that one. Unfinished ones come first, then the latest to finish.
pub fn readable<'a>(cluster: &'a Cluster, service: &str, only: Option<&str>) -> Vec<&'a Task> {
    let ready: BTreeSet<String> = cluster.ready_nodes().into_iter().collect();
    let is_wanted = |task: &&Task| task.has_log && ready.contains(&task.node) && only.is_none_or(|only| task.id == only);
    let mut tasks: Vec<&Task> = cluster.tasks_of(service).filter(is_wanted).collect();
    tasks.sort_by_key(|task| task.finished.then_some(Reverse(task.since_ms)));
    tasks
}

/// One line of a task's log.
#[derive(Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Line {
    time_ms: u64,
    /// The task's name.
    task: String,
    /// `stdout`, `stderr`, or `notice` for a line of the dashboard's own.
    source: &'static str,
    text: String,
}

impl Line {
    pub fn new(task: &Task, line: &v1::LogChunk) -> Self {
        let kept = &line.data[..line.data.len().min(limits::LOG_LINE_BYTES)];
        let ellipsis = if line.data.trim_ascii_end().len() > kept.len() { "…" } else { "" };
        Self {
            time_ms: line.time_ns / 1_000_000,
            task: task.name.clone(),
            source: if line.stream == 2 { "stderr" } else { "stdout" },
            text: format!("{}{ellipsis}", String::from_utf8_lossy(kept.trim_ascii_end())),
        }
    }

    pub fn notice(task: &Task, time_ms: u64, text: String) -> Self {
        Self { time_ms, task: task.name.clone(), source: "notice", text }
    }
}

/// Adds a line to a batch. A task that writes faster than anybody reads must not delay the newest lines, so the oldest are dropped.
pub fn keep_newest(batch: &mut VecDeque<Line>, line: Line) {
    if batch.len() == limits::LOG_BATCH {
        batch.pop_front();
    }
    batch.push_back(line);
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcon_health::cluster::Node;

    #[test]
    fn long_lines_are_cut_and_a_flood_keeps_its_newest_lines() {
        let line = |data: Vec<u8>| Line::new(&Task::default(), &v1::LogChunk { data: data.into(), ..Default::default() });
        assert_eq!(line(b"a\xff\r\n".to_vec()).text, "a\u{fffd}");
        assert_eq!(line(vec![b'x'; 9000]).text, "x".repeat(limits::LOG_LINE_BYTES) + "…");
        let mut batch = VecDeque::new();
        (0..limits::LOG_BATCH + 2).for_each(|number| keep_newest(&mut batch, line(number.to_string().into_bytes())));
        assert_eq!((batch.len(), batch[0].text.as_str()), (limits::LOG_BATCH, "2"));
    }

    #[test]
    fn running_tasks_are_followed_first_and_those_of_down_nodes_not_at_all() {
        let task = |id: &str, node: &str, finished, since_ms| Task {
            id: id.to_owned(),
            node: node.to_owned(),
            has_log: id != "new",
            finished,
            since_ms,
            ..Default::default()
        };
        let cluster = Cluster {
            nodes: ["up", "down"].map(|id| Node { id: id.to_owned(), down: id == "down", ..Default::default() }).to_vec(),
            tasks: vec![
                task("old", "up", true, 1),
                task("recent", "up", true, 2),
                task("lost", "down", false, 0),
                task("new", "up", false, 0),
                task("running", "up", false, 0),
            ],
            ..Default::default()
        };
        let ids = |only| readable(&cluster, "", only).iter().map(|task| task.id.clone()).collect::<Vec<_>>();
        assert_eq!(ids(None), ["running", "recent", "old"]);
        assert_eq!(ids(Some("old")), ["old"]);
    }
}
