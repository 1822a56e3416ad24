//! What a slot's volumes ask of its node.

use std::collections::{BTreeMap, BTreeSet};

use rcon_types::NodeId;

/// Where one volume lets its slot run.
#[derive(Debug, Clone)]
pub(crate) enum Place {
    /// On the node of the copy that it has claimed.
    Claimed(NodeId),
    /// On one of the nodes that have data in it. With more of them than `most`, the operator has to choose.
    Among { nodes: BTreeSet<NodeId>, most: usize },
    /// On one of the nodes on which it is an external volume, or that have a path which ties nothing.
    External(BTreeSet<NodeId>),
    /// The node creates it, or has an empty one if it is among `preferred`.
    New { excluded: BTreeSet<NodeId>, preferred: BTreeSet<NodeId> },
}

#[derive(Debug, Clone)]
pub(crate) struct Need {
    pub name: String,
    pub place: Place,
    pub effect: Effect,
}

/// Whose decisions about the same volume an assignment changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Effect {
    /// Nobody's: the slot has its claim already, follows another replica, or needs none.
    Nobody,
    OtherServices,
    AllSlots,
}

/// Why a slot can run on no node, whatever the nodes offer.
#[derive(Debug, Clone)]
pub(crate) enum Obstacle {
    Moving {
        name: String,
        from: NodeId,
        to: NodeId,
    },
    /// Its replication lets no task start on that node; `why` continues a sentence about the volume, and is empty during a switch.
    Replication {
        name: String,
        node: NodeId,
        why: String,
    },
    /// The node of its copy does not have it any more.
    Missing {
        name: String,
        node: NodeId,
    },
    /// It has to exist before the first start, and no node has it.
    Absent {
        name: String,
    },
    /// The mount has another name on that node than it had.
    Renamed {
        name: String,
        node: NodeId,
    },
    /// A deploy has replaced this volume of a relative directory, and the slot's last task has changed it.
    LeftBehind {
        name: String,
        node: NodeId,
    },
    /// These nodes may have it.
    Unreported {
        name: String,
        nodes: Vec<NodeId>,
    },
    /// The cluster was restored, and these nodes may have a copy that has replaced the one on `claimed`.
    Unconfirmed {
        name: String,
        claimed: NodeId,
        nodes: Vec<NodeId>,
    },
    /// The cluster was restored, and after its backup the slot has run on `later`. Its claim is on `claimed`, or waits for a new volume.
    Outdated {
        name: String,
        claimed: Option<NodeId>,
        later: NodeId,
    },
    /// Any of these nodes may have the right data.
    Ambiguous {
        name: String,
        nodes: BTreeSet<NodeId>,
    },
    /// An earlier task of the slot may still be using it on another node.
    InUse {
        name: String,
        node: NodeId,
    },
    /// It is shared, and the service's only replica may still be writing to it on a node that is down.
    LostWriter {
        name: String,
        node: NodeId,
    },
}

impl Place {
    /// The only nodes that it allows, if there is such a list.
    pub fn nodes(&self) -> Option<BTreeSet<NodeId>> {
        match self {
            Self::Claimed(node) => Some([*node].into()),
            Self::Among { nodes, .. } | Self::External(nodes) => Some(nodes.clone()),
            Self::New { .. } => None,
        }
    }

    pub fn allows(&self, node: NodeId) -> bool {
        match self {
            Self::Claimed(claimed) => *claimed == node,
            Self::Among { nodes, .. } | Self::External(nodes) => nodes.contains(&node),
            Self::New { excluded, .. } => !excluded.contains(&node),
        }
    }
}

/// The needs of all volumes of a slot.
#[derive(Debug, Clone, Default)]
pub(crate) struct Needs {
    pub volumes: Vec<Need>,
}

impl Needs {
    pub fn allows(&self, node: NodeId) -> bool {
        self.volumes.iter().all(|need| need.place.allows(node))
    }

    pub fn is_unrestricted(&self) -> bool {
        self.volumes.iter().all(|need| matches!(&need.place, Place::New { excluded, .. } if excluded.is_empty()))
    }

    /// The node of the first copy that the slot has claimed.
    pub fn only_node(&self) -> Option<NodeId> {
        self.claimed_nodes().next()
    }

    pub fn claimed_nodes(&self) -> impl Iterator<Item = NodeId> {
        self.volumes.iter().filter_map(|need| if let Place::Claimed(node) = need.place { Some(node) } else { None })
    }

    pub fn is_bound(&self) -> bool {
        self.only_node().is_some()
    }

    /// Whether the slot's assignment makes a claim that other slots may have to follow.
    pub fn decides_for_others(&self) -> bool {
        !self.is_bound() && self.volumes.iter().any(|need| need.effect != Effect::Nobody)
    }

    pub fn has_preference(&self) -> bool {
        self.preferences().next().is_some()
    }

    pub fn prefers(&self, node: NodeId) -> bool {
        self.allows(node) && self.preferences().any(|preferred| preferred.contains(&node))
    }

    fn preferences(&self) -> impl Iterator<Item = &BTreeSet<NodeId>> {
        self.volumes.iter().filter_map(|need| match &need.place {
            Place::New { preferred, .. } if !preferred.is_empty() => Some(preferred),
            _ => None,
        })
    }
}

/// The claims that the assignments of one plan will make. The state does not show them yet, so the slots that they concern wait for the
/// next plan.
#[derive(Default)]
pub(crate) struct NewClaims(BTreeMap<String, (String, Effect)>);

impl NewClaims {
    pub fn add(&mut self, service: &str, needs: &Needs) {
        for need in needs.volumes.iter().filter(|need| need.effect != Effect::Nobody) {
            self.0.insert(need.name.clone(), (service.to_owned(), need.effect));
        }
    }

    pub fn contains(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    /// Whether these needs were worked out without a claim that they depend on.
    pub fn outdate(&self, service: &str, needs: &Needs) -> bool {
        let mut open = needs.volumes.iter().filter(|need| need.effect != Effect::Nobody);
        open.any(|need| self.0.get(&need.name).is_some_and(|(other, effect)| other != service || *effect == Effect::AllSlots))
    }
}
