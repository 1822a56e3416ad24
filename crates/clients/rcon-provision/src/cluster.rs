//! The cluster as one of its managers sees it.

use rcon_types::{NodeId, Role};

use crate::OverlayPorts;

/// A node's place in Raft.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    /// A worker, or a manager that has not joined Raft yet.
    None,
    /// A manager without a vote.
    Learner,
    /// A voter that does not answer.
    Unreachable,
    /// A voter that answers.
    Reachable,
    /// The leader.
    Leader,
}

/// A node of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    /// Its id.
    pub id: NodeId,
    /// Its hostname.
    pub hostname: String,
    /// The role that it has or is about to get.
    pub role: Role,
    /// Its place in Raft.
    pub rank: Rank,
    /// Whether it is `Ready`.
    pub is_ready: bool,
    /// The version of `rcond` that it has last reported.
    pub version: String,
}

/// What a manager with a quorum has answered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cluster {
    /// All nodes, also those that the command does not name.
    pub nodes: Vec<Node>,
    /// The ports of its overlays.
    pub ports: OverlayPorts,
}

impl Cluster {
    /// The node with this id.
    #[must_use]
    pub fn node(&self, id: NodeId) -> Option<&Node> {
        self.nodes.iter().find(|node| node.id == id)
    }

    /// The nodes with the role of a manager.
    pub fn managers(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.role == Role::Manager)
    }

    /// Whether new managers still wait for their votes. Raft has an odd number of voters, at most seven; a manager that is down gets none.
    #[must_use]
    pub fn awaits_voters(&self) -> bool {
        let ready = self.managers().filter(|node| node.is_ready).count().min(7);
        self.voters().count() + 2 <= ready
    }

    /// The voters that do not answer, if the cluster has no quorum while `node` restarts. A single voter has no choice.
    pub(crate) fn missing_for_restart_of(&self, node: NodeId) -> Vec<&Node> {
        let answering = self.voters().filter(|voter| voter.id != node && voter.rank != Rank::Unreachable).count();
        let keeps_quorum = answering > self.voters().count() / 2;
        self.voters().filter(|voter| !keeps_quorum && voter.id != node && voter.rank == Rank::Unreachable).collect()
    }

    fn voters(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.rank >= Rank::Unreachable)
    }
}
