//! Orders nodes for one service: a tree with a level for each spread preference, and the nodes as its leaves.
//!
//! The best node is found by descending into the branch with the fewest tasks of the service, level by level. Each branch keeps
//! its children sorted, so both that and a change of one node take O(levels × log nodes).

use std::collections::{BTreeMap, BTreeSet};

use rcon_types::NodeId;

const ROOT: usize = 0;

/// Lower is better, field by field.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Score {
    /// The template's tasks keep failing there.
    pub failing: bool,
    pub service_tasks: u64,
    pub all_tasks: u64,
}

#[derive(Default, PartialEq)]
struct Vertex {
    parent: usize,
    /// The sum of all leaves below. `failing` and `all_tasks` are those of the best open one.
    score: Score,
    /// Whether it is, or leads to, a node that can take a task.
    open: bool,
    open_children: BTreeSet<(Score, usize)>,
    node: Option<NodeId>,
}

#[derive(PartialEq)]
pub(super) struct Ranking {
    vertices: Vec<Vertex>,
    branches: BTreeMap<(usize, String), usize>,
    leaves: BTreeMap<NodeId, usize>,
}

impl Ranking {
    pub fn new() -> Self {
        Self { vertices: vec![Vertex::default()], branches: BTreeMap::new(), leaves: BTreeMap::new() }
    }

    /// Adds a node below the values of its spread labels. The tasks of one that is not open still count for its branches.
    pub fn insert<'a>(&mut self, node: NodeId, labels: impl Iterator<Item = &'a str>, score: Score, open: bool) {
        let mut parent = ROOT;
        for value in labels {
            parent = *self.branches.entry((parent, value.to_owned())).or_insert_with(|| {
                self.vertices.push(Vertex { parent, ..Vertex::default() });
                self.vertices.len() - 1
            });
        }
        self.leaves.insert(node, self.vertices.len());
        self.vertices.push(Vertex { parent, node: Some(node), ..Vertex::default() });
        self.update(node, |leaf, is_open| (*leaf, *is_open) = (score, open));
    }

    /// Whether a node is in the tree, below these values of its spread labels.
    pub fn has_below<'a>(&self, node: NodeId, mut labels: impl Iterator<Item = &'a str>) -> bool {
        let parent = labels.try_fold(ROOT, |parent, value| self.branches.get(&(parent, value.to_owned())).copied());
        self.leaves.get(&node).is_some_and(|leaf| Some(self.vertices[*leaf].parent) == parent)
    }

    pub fn best(&self) -> Option<NodeId> {
        let mut vertex = &self.vertices[ROOT];
        while let Some((_, child)) = vertex.open_children.first() {
            vertex = &self.vertices[*child];
        }
        vertex.node
    }

    /// Changes a node's score, or whether it is open.
    pub fn update(&mut self, node: NodeId, change: impl FnOnce(&mut Score, &mut bool)) {
        let Some(mut index) = self.leaves.get(&node).copied() else { return };
        let (mut score, mut open) = (self.vertices[index].score, self.vertices[index].open);
        change(&mut score, &mut open);
        while index != ROOT {
            let vertex = &mut self.vertices[index];
            let (old, parent_index) = (vertex.score, vertex.parent);
            (vertex.score, vertex.open) = (score, open);
            let parent = &mut self.vertices[parent_index];
            parent.open_children.remove(&(old, index));
            if open {
                parent.open_children.insert((score, index));
            }
            let best = parent.open_children.first().map(|(score, _)| *score);
            let service_tasks = parent.score.service_tasks + score.service_tasks - old.service_tasks;
            (score, open, index) = (Score { service_tasks, ..best.unwrap_or_default() }, best.is_some(), parent_index);
        }
        self.vertices[ROOT].score = score;
    }

    /// The service's tasks in each branch above a node, outermost first, and last on the node itself.
    pub fn task_counts(&self, node: NodeId) -> Vec<u64> {
        let leaf = self.leaves.get(&node).copied();
        let path = std::iter::successors(leaf, |index| Some(self.vertices[*index].parent).filter(|parent| *parent != ROOT));
        let mut counts: Vec<u64> = path.map(|index| self.vertices[index].score.service_tasks).collect();
        counts.reverse();
        counts
    }

    pub fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.leaves.keys().copied()
    }
}
