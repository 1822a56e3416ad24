//! How long it takes from a node's report that a task has failed or runs until all nodes have the revision that stored it.

use std::collections::BTreeMap;

use rcon_proto::v1;
use rcon_types::TaskId;
use tokio::time::Instant;

/// The record of one measurement.
#[derive(Default)]
pub struct Reach {
    /// Reports that the assignments do not show yet.
    reported: BTreeMap<TaskId, (v1::TaskState, Instant)>,
    /// The revision that stored each of the others, and the time of the report.
    stored: Vec<(u64, Instant)>,
    /// When each node got each of its revisions.
    arrivals: BTreeMap<usize, Vec<(u64, Instant)>>,
}

impl Reach {
    pub fn report(&mut self, task: TaskId, state: v1::TaskState) {
        self.reported.insert(task, (state, Instant::now()));
    }

    pub fn arrive(&mut self, node: usize, set: &v1::Assignments) {
        self.arrivals.entry(node).or_default().push((set.revision, Instant::now()));
        for (id, task) in set.tasks.iter().filter_map(|task| Some((TaskId::from_slice(&task.id).ok()?, task))) {
            if let Some((_, time)) = self.reported.get(&id).filter(|(state, _)| *state == task.state()) {
                self.stored.push((task.version, *time));
                self.reported.remove(&id);
            }
        }
    }

    /// The milliseconds of each report; `None` for one that has not reached all of this many nodes.
    pub fn milliseconds(&self, nodes: usize) -> Vec<Option<f64>> {
        let slowest = |(revision, reported): &(u64, Instant)| {
            (0..nodes).try_fold(0.0, |slowest: f64, node| {
                let (_, arrived) = self.arrivals.get(&node)?.iter().find(|(got, _)| got >= revision)?;
                Some(slowest.max((*arrived - *reported).as_secs_f64() * 1e3))
            })
        };
        self.stored.iter().map(slowest).chain(self.reported.values().map(|_| None)).collect()
    }
}
