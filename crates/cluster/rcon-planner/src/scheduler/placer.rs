//! Chooses nodes for the tasks of one template.

use std::cmp::Reverse;

use rcon_proto::v1;
use rcon_state::State;
use rcon_types::{NodeId, ServiceId, TemplateId};

use super::{
    Tables, filter,
    ranking::{Ranking, Score},
    rankings::Kept,
};
use crate::{batch::Batch, constraint::Label, timers::Timers};

pub(crate) struct Placer<'a> {
    state: &'a State,
    template: &'a v1::Template,
    ranking: Ranking,
    /// The nodes that were found to have no room.
    closed: Vec<NodeId>,
}

/// Filters and scores nodes for one template.
struct Scorer<'a> {
    state: &'a State,
    tables: &'a Tables,
    template: &'a v1::Template,
    labels: Vec<Label<'a>>,
    /// How many tasks of the service a node has.
    tasks_on: &'a dyn Fn(NodeId) -> u64,
    now_ms: u64,
}

impl<'a> Scorer<'a> {
    fn new(batch: &'a Batch<'_>, template: &'a v1::Template, tasks_on: &'a dyn Fn(NodeId) -> u64, now_ms: u64) -> Self {
        let spread = template.task.iter().flat_map(|task| &task.placement).flat_map(|placement| &placement.spread);
        let labels = spread.filter_map(|text| Label::parse(text)).collect();
        Self { state: batch.state, tables: &*batch.tables, template, labels, tasks_on, now_ms }
    }

    /// A node's score, and whether it is open. Notes when the score changes by itself.
    fn score(&self, id: NodeId, node: &v1::Node, recoveries: &mut Timers<NodeId>) -> (Score, bool) {
        let failing_until_ms =
            TemplateId::from_slice(&self.template.id).ok().and_then(|template| self.tables.failing_until_ms(template, id));
        let failing_until_ms = failing_until_ms.filter(|time_ms| *time_ms > self.now_ms);
        recoveries.set(id, failing_until_ms);
        let score =
            Score { failing: failing_until_ms.is_some(), service_tasks: (self.tasks_on)(id), all_tasks: self.tables.task_count(id) };
        (score, filter::check_node(self.state, self.template, node).is_ok())
    }

    fn rank_all(&self, recoveries: &mut Timers<NodeId>) -> Ranking {
        *recoveries = Timers::default();
        let mut ranking = Ranking::new();
        for (id, node) in self.state.nodes() {
            let (score, open) = self.score(id, node, recoveries);
            ranking.insert(id, self.labels.iter().map(|label| label.value(node)), score, open);
        }
        ranking
    }

    /// Takes a kept ranking and brings it up to date. `None` if the tree has another shape now, or the clock was set back.
    fn refresh(&self, kept: &mut Kept) -> Option<Ranking> {
        let mut stale = std::mem::take(&mut kept.stale);
        let mut ranking = kept.ranking.take().filter(|_| kept.used_ms <= self.now_ms)?;
        stale.extend(std::iter::from_fn(|| kept.recoveries.pop_due(self.now_ms)));
        for id in stale {
            let node = self.state.node(id).filter(|node| ranking.has_below(id, self.labels.iter().map(|label| label.value(node))))?;
            let scored = self.score(id, node, &mut kept.recoveries);
            ranking.update(id, |score, open| (*score, *open) = scored);
        }
        // So every test that places a task is a test of this, too.
        debug_assert!(ranking == self.rank_all(&mut Timers::default()), "a kept ranking has missed a change");
        Some(ranking)
    }
}

impl<'a> Placer<'a> {
    /// Filters and ranks all nodes. Whether one has room is checked only when it is the best.
    pub fn new<'b: 'a>(batch: &Batch<'b>, template: &'a v1::Template, tasks_on: &dyn Fn(NodeId) -> u64, now_ms: u64) -> Self {
        let ranking = Scorer::new(batch, template, tasks_on, now_ms).rank_all(&mut Timers::default());
        Self { state: batch.state, template, ranking, closed: Vec::new() }
    }

    /// The same from the template's kept ranking, at the cost of the nodes that have changed. Call [`Placer::keep`] afterwards.
    pub fn resume<'b: 'a>(batch: &mut Batch<'b>, template: &'a v1::Template, tasks_on: &dyn Fn(NodeId) -> u64, now_ms: u64) -> Self {
        let (Ok(id), Ok(service)) = (TemplateId::from_slice(&template.id), ServiceId::from_slice(&template.service_id)) else {
            return Self::new(batch, template, tasks_on, now_ms);
        };
        let mut kept = batch.tables.rankings.take(id, service);
        let ranking = {
            let scorer = Scorer::new(batch, template, tasks_on, now_ms);
            scorer.refresh(&mut kept).unwrap_or_else(|| scorer.rank_all(&mut kept.recoveries))
        };
        kept.used_ms = now_ms;
        // From here on the entry hears of the nodes that get tasks.
        batch.tables.rankings.insert(id, kept);
        Self { state: batch.state, template, ranking, closed: Vec::new() }
    }

    /// Keeps the ranking for the next [`Placer::resume`].
    pub fn keep(self, template: TemplateId, tables: &mut Tables) {
        tables.rankings.give_back(template, self.ranking, self.closed);
    }

    /// The best node that has room.
    pub fn best(&mut self, tables: &Tables) -> Option<NodeId> {
        loop {
            let id = self.ranking.best()?;
            if filter::check_load(self.state, self.template, self.state.node(id)?, &tables.load_without(id, self.template, &[])).is_ok() {
                return Some(id);
            }
            self.ranking.update(id, |_, open| *open = false);
            self.closed.push(id);
        }
    }

    /// The best node that has room, among those that are allowed.
    pub fn best_where(&mut self, tables: &Tables, is_allowed: &dyn Fn(NodeId) -> bool) -> Option<NodeId> {
        let mut passed_over = Vec::new();
        let best = loop {
            match self.best(tables) {
                Some(id) if !is_allowed(id) => {
                    self.ranking.update(id, |_, open| *open = false);
                    passed_over.push(id);
                }
                best => break best,
            }
        };
        passed_over.into_iter().for_each(|id| self.ranking.update(id, |_, open| *open = true));
        best
    }

    /// Counts a task that was assigned to a node.
    pub fn placed(&mut self, tables: &Tables, node: NodeId) {
        self.ranking.update(node, |score, _| {
            score.service_tasks += 1;
            score.all_tasks = tables.task_count(node);
        });
    }

    /// The nodes that have tasks of the service, from the fullest node of the fullest branch on.
    pub fn fullest_nodes(&self) -> Vec<NodeId> {
        let counted = self.ranking.nodes().map(|node| (Reverse(self.ranking.task_counts(node)), node));
        let mut nodes: Vec<_> = counted.filter(|(Reverse(counts), _)| counts.last() != Some(&0)).collect();
        nodes.sort_unstable();
        nodes.into_iter().map(|(_, node)| node).collect()
    }

    /// A node where a task of `source` would make the spread more even. If there is one, the task no longer counts for `source`.
    pub fn move_from(&mut self, tables: &Tables, source: NodeId, is_allowed: &dyn Fn(NodeId) -> bool) -> Option<NodeId> {
        self.ranking.update(source, |score, _| score.service_tasks -= 1);
        let target =
            self.best_where(tables, is_allowed).filter(|target| self.ranking.task_counts(*target) < self.ranking.task_counts(source));
        if target.is_none() {
            self.ranking.update(source, |score, _| score.service_tasks += 1);
        }
        target
    }
}
