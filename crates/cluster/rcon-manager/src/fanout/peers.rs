//! The nodes of a state as encoded peers, and what changed of those with which one node shares an overlay. Pure.

use std::{iter::successors, sync::OnceLock};

use rcon_proto::{Message, assignments::parts::List, services::INGRESS_NETWORK};
use rcon_state::State;
use rcon_types::{NetworkId, NodeId};

use super::{diff::Diff, view::View};
use crate::assignments::peer;

const WORD_BITS: usize = u64::BITS as usize;

/// All nodes of a state.
pub(super) struct NodeTable {
    /// In order.
    pub(super) ids: Vec<NodeId>,
    peers: Vec<OnceLock<Vec<u8>>>,
}

/// One bit for each node of a [`NodeTable`].
pub(super) struct NodeSet(Vec<u64>);

impl NodeTable {
    pub(super) fn of(state: &State) -> Self {
        Self { ids: state.nodes().map(|(id, _)| id).collect(), peers: vec![OnceLock::new(); state.node_count()] }
    }

    /// Unknown nodes are left out.
    pub(super) fn set_of(&self, nodes: impl IntoIterator<Item = NodeId>) -> NodeSet {
        let mut words = vec![0; self.ids.len().div_ceil(WORD_BITS)];
        for index in nodes.into_iter().filter_map(|id| self.ids.binary_search(&id).ok()) {
            words[index / WORD_BITS] |= 1 << (index % WORD_BITS);
        }
        NodeSet(words)
    }

    /// The encoded peer at an index of `ids`.
    pub(super) fn encoded(&self, state: &State, index: usize) -> &[u8] {
        self.peers[index].get_or_init(|| state.node(self.ids[index]).map(peer).unwrap_or_default().encode_to_vec())
    }
}

/// Appends the changes of `peers` to a part, given each state with the node's networks in it.
pub(super) fn add_changes(node: NodeId, sides: [(&View, &[NetworkId]); 2], diff: &Diff, part: &mut Vec<u8>) {
    let [mut old, new] = sides.map(|(view, networks)| neighbours(view, node, networks));
    let [(before, _), (after, _)] = sides;
    let table = after.node_table();
    if !diff.added_or_removed.is_empty() {
        // The two tables number their nodes differently.
        let ids: Vec<NodeId> = indexes(old.0.into_iter()).map(|index| before.node_table().ids[index]).collect();
        for id in diff.added_or_removed.iter().filter(|id| ids.binary_search(id).is_ok()) {
            List::RemovedPeers.push(part, &id.to_bytes());
        }
        old = table.set_of(ids);
    }
    let changed = table.set_of(diff.peers.iter().copied());
    for index in indexes(old.0.iter().zip(&new.0).zip(changed.0).map(|((old, new), changed)| new & (!old | changed))) {
        List::Peers.push(part, table.encoded(after, index));
    }
    for index in indexes(old.0.iter().zip(&new.0).map(|(old, new)| old & !new)) {
        List::RemovedPeers.push(part, &table.ids[index].to_bytes());
    }
}

/// As [`State::neighbours`].
fn neighbours(view: &View, node: NodeId, networks: &[NetworkId]) -> NodeSet {
    let mut all = view.node_table().set_of([node]);
    for id in networks.iter().filter(|id| **id != INGRESS_NETWORK) {
        all.0.iter_mut().zip(&view.members(*id).0).for_each(|(word, members)| *word |= members);
    }
    all
}

/// The positions of the set bits, in order.
fn indexes(words: impl Iterator<Item = u64>) -> impl Iterator<Item = usize> {
    words.enumerate().flat_map(|(number, word)| {
        let rests = successors(Some(word), |rest| Some(rest & rest.wrapping_sub(1))).take_while(|rest| *rest != 0);
        rests.map(move |rest| number * WORD_BITS + rest.trailing_zeros() as usize)
    })
}
