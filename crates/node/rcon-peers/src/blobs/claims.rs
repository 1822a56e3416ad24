//! Who brings which blob from a registry.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use rcon_image::Digest;
use rcon_types::NodeId;

/// A claim that nobody has asked about for this long is forgotten.
const LIFE: Duration = Duration::from_secs(600);
/// Claims that are remembered; beyond, a blob may be fetched twice, and nothing worse.
const MOST: usize = 4096;

/// The node that is in charge of a digest: the one with the highest hash of both (rendezvous hashing), so that nodes agree without
/// talking, and the charge of few digests moves when a node comes or goes.
pub fn in_charge(digest: &Digest, nodes: impl IntoIterator<Item = NodeId>) -> Option<NodeId> {
    nodes.into_iter().max_by_key(|node| Digest::of(format!("{digest} {node}").as_bytes()))
}

/// What this node has said about the digests that it is in charge of.
#[derive(Debug, Default)]
pub struct Claims(HashMap<Digest, (NodeId, Instant)>);

impl Claims {
    /// Who brings a blob: whoever was named first, unless that one is known not to.
    pub fn claim(&mut self, digest: Digest, by: NodeId, instead_of: Option<NodeId>, now: Instant) -> NodeId {
        if self.0.len() >= MOST {
            self.0.retain(|_, (_, asked)| now.duration_since(*asked) < LIFE);
        }
        let known = self.0.get(&digest).filter(|(node, asked)| Some(*node) != instead_of && now.duration_since(*asked) < LIFE);
        let holder = known.map_or(by, |(node, _)| *node);
        if self.0.len() < MOST || self.0.contains_key(&digest) {
            self.0.insert(digest, (holder, now));
        }
        holder
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(number: u8) -> NodeId {
        NodeId::from_bytes([number; 16])
    }

    #[test]
    fn the_first_who_asks_brings_a_blob_until_it_is_known_not_to() {
        let (mut claims, now, blob) = (Claims::default(), Instant::now(), Digest::of(b"x"));
        assert_eq!(claims.claim(blob, node(1), None, now), node(1));
        assert_eq!(claims.claim(blob, node(2), None, now), node(1));
        assert_eq!(claims.claim(blob, node(2), Some(node(1)), now), node(2));
        assert_eq!(claims.claim(blob, node(3), Some(node(1)), now), node(2), "another one took it over already");
        assert_eq!(claims.claim(blob, node(3), None, now + LIFE), node(3));
    }

    #[test]
    fn nodes_agree_on_who_is_in_charge_in_whatever_order_they_know_each_other() {
        let mut charges = HashMap::new();
        for number in 0..200u8 {
            let digest = Digest::of(&[number]);
            let one = in_charge(&digest, (1..=4).map(node)).unwrap();
            assert_eq!(Some(one), in_charge(&digest, (1..=4).rev().map(node)));
            *charges.entry(one).or_insert(0) += 1;
        }
        assert!(charges.len() == 4 && charges.values().all(|count| *count > 20), "{charges:?}");
    }
}
