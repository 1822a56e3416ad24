//! The peers for whose handshakes a command has just waited in vain. A container on many networks waits for each of them only once.

use std::{collections::BTreeMap, sync::Mutex, time::Duration};

use rcon_types::{MutexExt, NodeId};
use tokio::time::Instant;

/// For this long, commands warn of such a peer at once.
const REMEMBERED: Duration = Duration::from_secs(5);

/// Each peer with the end of the last wait for it.
#[derive(Default)]
pub(super) struct SilentPeers(Mutex<BTreeMap<NodeId, Instant>>);

impl SilentPeers {
    /// Whether to go on waiting for the peers that have no session yet.
    pub(super) fn should_wait(&self, mut peers: impl Iterator<Item = NodeId>, now: Instant, deadline: Instant) -> bool {
        let mut silent = self.0.locked();
        silent.retain(|_, since| now < *since + REMEMBERED);
        if now < deadline {
            return peers.any(|peer| !silent.contains_key(&peer));
        }
        silent.extend(peers.map(|peer| (peer, now)));
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_that_missed_a_deadline_is_not_awaited_again_for_a_while() {
        let (silent, start) = (SilentPeers::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let waits = |peers: &[u8], now, deadline| {
            silent.should_wait(peers.iter().map(|peer| NodeId::from_bytes([*peer; 16])), at(now), at(deadline))
        };
        assert_eq!([waits(&[], 0, 1), waits(&[1], 0, 1), waits(&[1], 1, 1)], [false, true, false]);
        assert_eq!([waits(&[1], 2, 3), waits(&[1, 2], 2, 3), waits(&[1], 6, 7)], [false, true, true]);
    }
}
