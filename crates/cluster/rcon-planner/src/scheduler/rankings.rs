//! Keeps the rankings of the templates that were placed last, so that replacing one task does not rank all nodes again.

use std::collections::{BTreeMap, BTreeSet};

use rcon_types::{NodeId, ServiceId, TemplateId};

use super::ranking::Ranking;
use crate::timers::Timers;

/// The most rankings that are kept. One takes about 200 bytes a node.
const CAPACITY: usize = 32;

#[derive(Default)]
pub(crate) struct Rankings {
    kept: BTreeMap<TemplateId, Kept>,
    uses: u64,
}

/// A ranking, and what has to be looked at again before it is used.
pub(super) struct Kept {
    service: ServiceId,
    /// `None` while a placer has it.
    pub ranking: Option<Ranking>,
    /// The nodes whose score may have changed, or whether they are open.
    pub stale: BTreeSet<NodeId>,
    /// When the nodes on which the template keeps failing stop ranking last.
    pub recoveries: Timers<NodeId>,
    /// The time of the last use.
    pub used_ms: u64,
    /// The number of the last use, among those of all rankings.
    last_use: u64,
}

impl Rankings {
    /// A node, its tasks or its share of a service have changed.
    pub fn node_changed(&mut self, node: NodeId) {
        for kept in self.kept.values_mut() {
            kept.stale.insert(node);
        }
    }

    /// Drops the rankings of a service whose slots are counted anew.
    pub fn forget(&mut self, service: ServiceId) {
        self.kept.retain(|_, kept| kept.service != service);
    }

    /// Takes a template's entry out, or makes an empty one.
    pub(super) fn take(&mut self, template: TemplateId, service: ServiceId) -> Kept {
        let empty = || Kept { service, ranking: None, stale: BTreeSet::new(), recoveries: Timers::default(), used_ms: 0, last_use: 0 };
        self.kept.remove(&template).unwrap_or_else(empty)
    }

    /// Adds an entry, in place of the least recently used one if need be.
    pub(super) fn insert(&mut self, template: TemplateId, kept: Kept) {
        if self.kept.len() >= CAPACITY
            && let Some(oldest) = self.kept.iter().min_by_key(|(_, kept)| kept.last_use).map(|(id, _)| *id)
        {
            self.kept.remove(&oldest);
        }
        self.uses += 1;
        self.kept.insert(template, Kept { last_use: self.uses, ..kept });
    }

    /// Returns a ranking to its entry. `closed` are the nodes that were found full: they get another chance with the next use.
    pub(super) fn give_back(&mut self, template: TemplateId, ranking: Ranking, closed: Vec<NodeId>) {
        if let Some(kept) = self.kept.get_mut(&template) {
            kept.ranking = Some(ranking);
            kept.stale.extend(closed);
        }
    }
}
