//! Chooses nodes for the tasks of one template.

use std::{cmp::Reverse, collections::BTreeMap};

use rcon_proto::v1;
use rcon_state::State;
use rcon_types::{NodeId, TemplateId};

use super::{
    Tables, filter,
    ranking::{Ranking, Score},
};
use crate::{batch::Batch, constraint::Label};

pub(crate) struct Placer<'a> {
    state: &'a State,
    template: &'a v1::Template,
    ranking: Ranking<'a>,
}

impl<'a> Placer<'a> {
    /// Filters and ranks all nodes. Whether one has room is checked only when it is the best.
    pub fn new<'b: 'a>(batch: &Batch<'b>, template: &'a v1::Template, tasks_per_node: &BTreeMap<NodeId, u64>, now_ms: u64) -> Self {
        let spread = template.task.iter().flat_map(|task| &task.placement).flat_map(|placement| &placement.spread);
        let labels: Vec<Label<'_>> = spread.filter_map(|text| Label::parse(text)).collect();
        let template_id = TemplateId::from_slice(&template.id).ok();
        let mut ranking = Ranking::new();
        for (id, node) in batch.state.nodes() {
            let score = Score {
                failing: template_id.is_some_and(|template| batch.tables.keeps_failing(template, id, now_ms)),
                service_tasks: tasks_per_node.get(&id).copied().unwrap_or(0),
                all_tasks: batch.tables.task_count(id),
            };
            ranking.insert(id, labels.iter().map(|label| label.value(node)), score, filter::check_node(template, node).is_ok());
        }
        Self { state: batch.state, template, ranking }
    }

    /// The best node that has room.
    pub fn best(&mut self, tables: &Tables) -> Option<NodeId> {
        loop {
            let id = self.ranking.best()?;
            if filter::check_load(self.template, self.state.node(id)?, &tables.load_without(id, self.template, &[])).is_ok() {
                return Some(id);
            }
            self.ranking.update(id, |_, open| *open = false);
        }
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
    pub fn move_from(&mut self, tables: &Tables, source: NodeId) -> Option<NodeId> {
        self.ranking.update(source, |score, _| score.service_tasks -= 1);
        let target = self.best(tables).filter(|target| self.ranking.task_counts(*target) < self.ranking.task_counts(source));
        if target.is_none() {
            self.ranking.update(source, |score, _| score.service_tasks += 1);
        }
        target
    }
}
