//! Chooses the nodes that are asked for an image or a blob, so that a pull does not contact the whole cluster.

use std::{cmp::Reverse, collections::VecDeque};

use rcon_image::Digest;
use rcon_types::NodeId;

/// Nodes that are chosen by rendezvous hash. In a cluster with no more peers than this, all are asked.
const BY_HASH: usize = 8;
/// Recent sources that are remembered.
const SOURCES: usize = 16;

/// The nodes that recently reported an image. They have its blobs, wherever the hash points.
#[derive(Debug, Default)]
pub struct Sources(VecDeque<NodeId>);

impl Sources {
    /// Remembers a node, and forgets the oldest one beyond the limit.
    pub fn add(&mut self, node: NodeId) {
        self.0.retain(|known| *known != node);
        self.0.push_front(node);
        self.0.truncate(SOURCES);
    }

    /// The nodes, newest first.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.0.iter().copied()
    }
}

/// Sorts nodes by their rendezvous hash with `key`, highest first.
pub fn rank<T>(key: &str, nodes: &mut [T], id: impl Fn(&T) -> NodeId) {
    nodes.sort_by_cached_key(|node| Reverse(Digest::of(format!("{key} {}", id(node)).as_bytes())));
}

/// Splits nodes into those that are asked first for `key` and the rest. The first are a few by hash, and the `preferred` ones.
pub fn split<T>(key: &str, mut nodes: Vec<T>, preferred: &[NodeId], id: impl Fn(&T) -> NodeId) -> (Vec<T>, Vec<T>) {
    rank(key, &mut nodes, &id);
    let others = nodes.split_off(BY_HASH.min(nodes.len()));
    let (more, rest): (Vec<T>, Vec<T>) = others.into_iter().partition(|node| preferred.contains(&id(node)));
    nodes.extend(more);
    (nodes, rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(count: u8) -> Vec<NodeId> {
        (0..count).map(|number| NodeId::from_bytes([number; 16])).collect()
    }

    #[test]
    fn a_few_nodes_and_the_preferred_ones_are_asked_first_and_none_is_lost() {
        let (by_hash, others) = split("web", nodes(200), &[], |node| *node);
        assert_eq!((by_hash.len(), others.len()), (BY_HASH, 200 - BY_HASH));
        let (first, rest) = split("web", nodes(200), &[others[7], by_hash[0]], |node| *node);
        assert_eq!(first, [&by_hash[..], &[others[7]]].concat());
        assert_eq!(first.len() + rest.len(), 200);
    }

    #[test]
    fn the_choice_depends_on_the_key_and_not_on_the_order() {
        let first = |key, nodes| split(key, nodes, &[], |node| *node).0;
        assert_eq!(first("web", nodes(200)), first("web", nodes(200).into_iter().rev().collect()));
        assert_ne!(first("web", nodes(200)), first("db", nodes(200)));
    }

    #[test]
    fn a_small_cluster_is_asked_whole() {
        assert!(split("web", nodes(8), &[], |node| *node).1.is_empty());
    }

    #[test]
    fn only_the_latest_sources_are_kept() {
        let mut sources = Sources::default();
        nodes(40).into_iter().chain(nodes(1)).for_each(|node| sources.add(node));
        assert_eq!((sources.nodes().count(), sources.nodes().next()), (SOURCES, Some(nodes(1)[0])));
    }
}
