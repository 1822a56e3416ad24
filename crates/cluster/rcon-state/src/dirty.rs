//! Who is interested in a change.

use std::collections::{BTreeMap, BTreeSet};

use rcon_types::NodeId;

use crate::ObjectKey;

/// What an entry changed, and which nodes' assignments may differ because of it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Dirty {
    /// Every node is interested: the cluster object, the list of managers, the smallest underlay MTU or its longest header changed.
    pub everyone: bool,
    /// The interested nodes, where it is not everyone. May name a node that was just removed, so that its session ends.
    pub nodes: BTreeSet<NodeId>,
    /// The objects that were written or removed.
    pub keys: BTreeSet<ObjectKey>,
    /// Those of `keys` that have an audience of their own instead of `nodes`. So a batch of 500 tasks costs each node only its own.
    pub addressed: BTreeMap<ObjectKey, Audience>,
}

/// The nodes that one object concerns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Audience {
    /// Only the leader.
    Nobody,
    /// One node.
    Node(NodeId),
    /// All nodes.
    Everyone,
}

impl Dirty {
    /// Whether `node` must look again.
    #[must_use]
    pub fn interests(&self, node: NodeId) -> bool {
        let includes = |audience: &Audience| [Audience::Everyone, Audience::Node(node)].contains(audience);
        self.everyone || self.nodes.contains(&node) || self.addressed.values().any(includes)
    }

    /// The keys that concern `nodes`, or everyone.
    pub fn unaddressed(&self) -> impl Iterator<Item = ObjectKey> + '_ {
        self.keys.iter().copied().filter(|key| !self.addressed.contains_key(key))
    }

    /// Notes a changed object with its audience. The wider of two audiences holds; an object never concerns two single nodes.
    pub(crate) fn address(&mut self, key: ObjectKey, audience: Audience) {
        self.keys.insert(key);
        let known = self.addressed.entry(key).or_insert(audience);
        *known = audience.max(*known);
    }

    /// Whether nothing changed.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }
}
