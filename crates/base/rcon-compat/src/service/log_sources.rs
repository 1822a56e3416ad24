//! Which tasks' logs remain to be read, and which nodes have failed to answer.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

use rcon_proto::{Bytes, v1};
use rcon_rules::text::printable;
use rcon_types::{Failure, FailureKind, NodeId};

use super::logs::{LogCursor, has_started};

/// How long a node may take to begin its answer.
pub const OPEN_TIMEOUT: Duration = Duration::from_secs(20);
/// How often a follower looks for new tasks and retries nodes.
pub const LISTING_INTERVAL: Duration = Duration::from_millis(500);
/// Logs that are read at once.
const MAX_READERS: usize = 16;
/// Logs that are followed at once. Each costs the manager a connection.
const MAX_FOLLOWERS: usize = 256;
/// A longer line is returned in parts.
const MAX_LINE_BYTES: usize = 1 << 20;

/// The log of one task, and the position in it.
pub struct Reader {
    /// The node that has the log.
    pub node: NodeId,
    /// The task, as it was first listed.
    pub view: v1::TaskView,
    /// The highest slot in that listing, for aligning prefixes.
    pub highest_slot: u64,
    /// What has been read.
    pub cursor: LogCursor,
}

/// The logs of the selected tasks, by task id.
pub struct Sources {
    request: v1::LogsRequest,
    sources: BTreeMap<Bytes, Source>,
    /// The tasks that wait for a free stream.
    queue: VecDeque<Bytes>,
    /// Nodes that have not answered since the last listing; their other tasks are skipped.
    silent_nodes: BTreeSet<String>,
    /// The subjects of all warnings so far, and the warnings that are not printed yet.
    warned: BTreeSet<String>,
    warnings: Vec<String>,
    has_read_any: bool,
    has_failed_any: bool,
}

struct Source {
    name: String,
    node: String,
    /// Absent while it is in use, and once nothing more is to be read.
    reader: Option<Reader>,
    /// Whether the task had finished when its reader was last queued, so that this read is the last.
    is_finished: bool,
}

impl Sources {
    /// `request` is the pattern for each task's request.
    #[must_use]
    pub fn new(request: v1::LogsRequest) -> Self {
        Self {
            request,
            sources: BTreeMap::new(),
            queue: VecDeque::new(),
            silent_nodes: BTreeSet::new(),
            warned: BTreeSet::new(),
            warnings: Vec::new(),
            has_read_any: false,
            has_failed_any: false,
        }
    }

    /// How many logs may be open at once.
    #[must_use]
    pub const fn max_open(&self) -> usize {
        if self.request.follow { MAX_FOLLOWERS } else { MAX_READERS }
    }

    /// Takes in a listing: queues new tasks and those whose stream has ended early, and forgets deleted ones.
    pub fn update(&mut self, listed: &[v1::TaskView]) {
        let mut tasks: Vec<_> =
            listed.iter().filter_map(|view| Some((view, view.task.as_ref().filter(|task| has_started(task))?))).collect();
        // Finished tasks first, since a followed one keeps its place among the readers.
        tasks.sort_by_key(|(_, task)| (!task.state().is_finished(), task.created_ms));
        let highest_slot = listed.iter().flat_map(|view| &view.task).map(|task| task.slot).max().unwrap_or(0);
        let mut known = std::mem::take(&mut self.sources);
        self.queue.clear();
        self.silent_nodes.clear();
        for (view, task) in tasks {
            let Some(node) = task.node() else { continue };
            let mut source = known.remove(&task.id).unwrap_or_else(|| {
                let request = v1::LogsRequest { container: view.container_id.clone(), ..self.request.clone() };
                let reader = Some(Reader { node, view: view.clone(), highest_slot, cursor: LogCursor::new(request, MAX_LINE_BYTES) });
                let node = if view.node_hostname.is_empty() { node.to_string() } else { printable(&view.node_hostname) };
                Source { name: printable(&view.name), node, reader, is_finished: false }
            });
            if source.reader.is_some() {
                source.is_finished = task.state().is_finished();
                if view.node_state() == v1::NodeState::Down || view.node_hostname.is_empty() {
                    self.has_failed_any = true;
                    self.warn_once(&source.node, format!("node {} is down; the logs of its tasks are missing", source.node));
                } else {
                    self.queue.push_back(task.id.clone());
                }
            }
            self.sources.insert(task.id.clone(), source);
        }
        // All lines of a task that starts later are new.
        self.request.tail = None;
    }

    /// The next task to read, and its reader, which goes back to [`Self::finish`].
    pub fn start_next(&mut self) -> Option<(Bytes, Reader)> {
        while let Some(task) = self.queue.pop_front() {
            let source = self.sources.get_mut(&task).filter(|source| !self.silent_nodes.contains(&source.node));
            if let Some(reader) = source.and_then(|source| source.reader.take()) {
                return Some((task, reader));
            }
        }
        None
    }

    /// Records how a read has ended. The reader is kept if there may be more to read.
    pub fn finish(&mut self, task: &Bytes, reader: Reader, outcome: Result<(), Failure>) {
        self.has_read_any |= outcome.is_ok();
        let Some(source) = self.sources.get_mut(task) else { return };
        match outcome {
            // Without a container, the task is about to get one or its node has removed it.
            Err(failure) if failure.kind != FailureKind::NotFound => {
                self.has_failed_any = true;
                let (node, name) = (source.node.clone(), source.name.clone());
                if matches!(failure.kind, FailureKind::Unavailable | FailureKind::DeadlineExceeded) {
                    source.reader = Some(reader);
                    self.warn_once(&node, format!("node {node} does not answer; the logs of its tasks are missing"));
                    self.silent_nodes.insert(node);
                } else {
                    let cause = failure.to_string().lines().map(printable).collect::<Vec<_>>().join("\n");
                    self.warn_once(&cause, format!("could not read the log of {name} on {node}: {cause}"));
                }
            }
            _ => source.reader = (!source.is_finished).then_some(reader),
        }
    }

    /// The number of tasks that have not finished.
    #[must_use]
    pub fn unfinished(&self) -> usize {
        self.sources.values().filter(|source| !source.is_finished).count()
    }

    /// Whether there were logs to read and none could be.
    #[must_use]
    pub const fn have_all_failed(&self) -> bool {
        self.has_failed_any && !self.has_read_any
    }

    /// Adds a warning, unless there was one about `subject`.
    pub fn warn_once(&mut self, subject: &str, warning: String) {
        if self.warned.insert(subject.to_owned()) {
            self.warnings.push(warning);
        }
    }

    /// The warnings since the last call.
    pub fn take_warnings(&mut self) -> Vec<String> {
        std::mem::take(&mut self.warnings)
    }
}

#[cfg(test)]
mod tests {
    use rcon_proto::v1::TaskState;

    use super::*;

    fn task(id: u8, node: u8, state: TaskState) -> v1::TaskView {
        let status = Some(v1::TaskStatus { state: state.into(), ..Default::default() });
        let task = v1::Task { id: vec![id].into(), node_id: vec![node; 16].into(), assigned_ms: 1, status, ..Default::default() };
        v1::TaskView { task: Some(task), node_hostname: format!("h{node}"), ..Default::default() }
    }

    /// Reads all queued tasks one after the other, and returns their ids.
    fn read_all(sources: &mut Sources, failing: &[u8]) -> Vec<u8> {
        let mut read = Vec::new();
        while let Some((id, reader)) = sources.start_next() {
            let outcome = if failing.contains(&id[0]) { Err(Failure::new(FailureKind::Unavailable, "refused")) } else { Ok(()) };
            sources.finish(&id, reader, outcome);
            read.push(id[0]);
        }
        read
    }

    #[test]
    fn a_task_is_read_until_it_has_finished() {
        let mut sources = Sources::new(v1::LogsRequest::default());
        sources.update(&[task(1, 1, TaskState::Running), task(2, 1, TaskState::Failed), task(3, 1, TaskState::Preparing)]);
        assert_eq!(read_all(&mut sources, &[]), [2, 1]);
        let later = [task(1, 1, TaskState::Shutdown), task(2, 1, TaskState::Failed), task(3, 1, TaskState::Running)];
        for expected in [&[1, 3][..], &[3]] {
            sources.update(&later);
            assert_eq!(read_all(&mut sources, &[]), expected);
        }
    }

    #[test]
    fn a_node_that_does_not_answer_is_named_once_and_tried_again_after_the_next_listing() {
        let mut sources = Sources::new(v1::LogsRequest::default());
        let tasks = [task(1, 2, TaskState::Complete), task(2, 2, TaskState::Complete), task(3, 1, TaskState::Complete)];
        for expected in [&[1, 3][..], &[1]] {
            sources.update(&tasks);
            assert_eq!(read_all(&mut sources, &[1]), expected);
        }
        assert_eq!(sources.take_warnings(), ["node h2 does not answer; the logs of its tasks are missing"]);
        assert!(!sources.have_all_failed());
        sources.update(&tasks);
        assert_eq!(read_all(&mut sources, &[]), [1, 2]);
    }
}
