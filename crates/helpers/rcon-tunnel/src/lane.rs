//! Lanes keep peers out of each other's way. Pure: who has which, and which queues of a TAP belong to it.
//!
//! A lane is a socket of the [port](crate::port), and one queue for each sending thread on every TAP ([`crate::steering`]). The kernel sorts
//! packets into them before they take any room, and the threads serve them by turns: so a flood, or a slow path, fills its own lane alone.
//! Up to [`PEER_LANES`] peers have one each; more share them evenly.

use crate::limits::PEER_LANES;

/// How many there are: the common one, and those of peers.
pub(crate) const LANES: usize = 1 + PEER_LANES as usize;

/// One of the [`LANES`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Lane(u32);

impl Lane {
    /// Of what is no single peer's data: handshakes, broadcast and multicast.
    pub(crate) const COMMON: Self = Self(0);

    /// In the order of their numbers.
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        (0..=PEER_LANES).map(Self)
    }

    /// That of the peer with this index. Every data message that comes names the index, in the clear.
    pub(crate) const fn of_index(index: u32) -> Self {
        Self(1 + index % PEER_LANES)
    }

    /// The index of a peer in this lane, with all other bits from `random`.
    pub(crate) const fn index(self, random: u32) -> u32 {
        random - random % PEER_LANES + self.0.saturating_sub(1)
    }

    /// From 0, below [`LANES`].
    pub(crate) const fn number(self) -> usize {
        self.0 as usize
    }

    /// Its queues of a TAP that so many threads read.
    pub(crate) const fn queues(self, threads: usize) -> std::ops::Range<usize> {
        self.number() * threads..(self.number() + 1) * threads
    }
}

/// A lane for each peer: the one it has, so that its packets keep their order, else the first of the emptiest, so that few peers need few queues.
pub(crate) fn assign(before: Vec<Option<Lane>>) -> Vec<Lane> {
    let mut peers = [0_usize; LANES];
    before.iter().flatten().for_each(|lane| peers[lane.number()] += 1);
    let mut emptiest = || {
        let lane = Lane::all().skip(1).min_by_key(|lane| peers[lane.number()]).unwrap_or(Lane(1));
        peers[lane.number()] += 1;
        lane
    };
    before.into_iter().map(|lane| lane.unwrap_or_else(&mut emptiest)).collect()
}

/// Of the lanes that peers had in another process, those that are not shared more than they must be: it may have known no lanes.
pub(crate) fn uncrowded(mut before: Vec<Option<Lane>>) -> Vec<Option<Lane>> {
    let (most, mut peers) = (before.len().div_ceil(PEER_LANES as usize), [0; LANES]);
    for had in &mut before {
        had.take_if(|lane| {
            peers[lane.number()] += 1;
            peers[lane.number()] > most
        });
    }
    before
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peers_keep_their_lanes_and_new_ones_fill_the_gaps() {
        assert_eq!(assign(vec![None, Some(Lane(1)), None, Some(Lane(3))]), [Lane(2), Lane(1), Lane(4), Lane(3)]);
    }

    #[test]
    fn peers_that_a_predecessor_had_in_one_lane_are_parted() {
        assert_eq!(assign(uncrowded(vec![Some(Lane(5)), Some(Lane(5)), Some(Lane(1))])), [Lane(5), Lane(2), Lane(1)]);
    }

    #[test]
    fn many_peers_share_the_lanes_evenly_and_leave_the_common_one_alone() {
        let lanes = assign(vec![None; 100]);
        let peers: Vec<usize> = Lane::all().map(|lane| lanes.iter().filter(|one| **one == lane).count()).collect();
        assert_eq!(peers, [0, 13, 13, 13, 13, 12, 12, 12, 12]);
    }

    #[test]
    fn an_index_tells_its_lane_and_keeps_to_24_bits() {
        for lane in Lane::all().skip(1) {
            for random in [0, 0x12_3456, 0xff_ffff] {
                assert_eq!(Lane::of_index(lane.index(random)), lane);
                assert!(lane.index(random) < 1 << 24);
            }
        }
    }
}
